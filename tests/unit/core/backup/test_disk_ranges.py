"""A list of changes may grow, but never lose a byte."""

import random

import pytest

from girginosvm.core.backup.disks import coarsened


@pytest.mark.parametrize("limit", [0, 1, 5])
def test_coarsened_ranges_cover_all_within_the_disk(limit):
    choose = random.Random(limit)
    ranges = [(choose.randrange(1100), choose.randrange(1, 9)) for _ in range(30)]
    result = coarsened(iter(ranges), 8, 1001, limit)
    covered = {at for offset, length in result for at in range(offset, offset + length)}
    assert {at for offset, length in ranges for at in range(offset, min(offset + length, 1001))} <= covered
    assert (max(covered) < 1001, len(result) <= (limit or 30)) == (True, True)
