"""The real restic accepts a copy, restores it alone, and prunes the two repositories separately."""

from __future__ import annotations

import random

import pytest

from girginosvm.backup.restic import program
from tests.support.repositories import PASSWORD, directory_store, open_repository, restic

pytestmark = pytest.mark.host


def test_copies_stay_complete_when_either_repository_is_pruned(tmp_path):
    stores = [directory_store(tmp_path / name) for name in ("first", "second")]
    source, target = map(open_repository, stores)
    shared, generator = b"text " * (1 << 20), random.Random(1)
    copies = {}
    for pruned in (source, target, source):
        data = shared + generator.randbytes(4 << 20)
        snapshot = source.write_snapshot({}, {"disk": data}).snapshot_id
        copies[target.copy_snapshot(source, snapshot).snapshot_id] = data
        pruned.forget(each.id for each in pruned.snapshots()[:-1])
        program.prune(pruned.documents.store, PASSWORD)
    restic(stores[1], "check", "--read-data")
    kept = [each.id for each in target.snapshots()]
    assert [restic(stores[1], "dump", snapshot, "/disk") == copies[snapshot] for snapshot in kept] == [True, True]
