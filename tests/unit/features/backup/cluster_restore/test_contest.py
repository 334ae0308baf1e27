"""Which of two hosts keeps a VM."""

import pytest

from girginosvm.features.backup.cluster_restore.contest import Claim, newcomer_wins


@pytest.mark.parametrize(
    ("present", "newcomer", "wins"),
    [
        pytest.param((5, True, False), (6, False), True, id="higher generation, even against a guest"),
        pytest.param((6, False, False), (5, True), False, id="lower generation, even with a guest"),
        pytest.param((5, False, False), (5, True), True, id="equal, and only the newcomer runs"),
        pytest.param((5, True, False), (5, True), False, id="equal in all"),
        pytest.param((5, True, True), (6, True), False, id="in service"),
        pytest.param((5, False, True), (6, False), False, id="was in service, and both are off"),
        pytest.param((5, False, True), (6, True), True, id="was in service, but only the newer one runs"),
    ],
)
def test_newer_vm_wins_unless_the_other_one_is_in_service(present, newcomer, wins):
    first = Claim(generation=present[0], has_guest=present[1], is_used=present[2])
    assert newcomer_wins(first, Claim(generation=newcomer[0], has_guest=newcomer[1])) is wins
