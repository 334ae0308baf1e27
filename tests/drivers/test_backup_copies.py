"""The real restic accepts a copy, restores it alone, and prunes the two repositories separately."""

from __future__ import annotations

import random

import pytest

from girginosvm.backup.restic import program
from girginosvm.backup.stores import open_destination
from girginosvm.core.errors import HostError
from tests.drivers.test_append_only_destinations import policy_with
from tests.support.backup_servers import MinIo, run_server
from tests.support.repositories import PASSWORD, WatchedStore, directory_store, open_repository, restic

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


@pytest.mark.soak
@pytest.mark.parametrize("kinds", [("sftp", "minio"), ("minio", "rest-appending"), ("rest", "webdav")], ids="-to-".join)
def test_copy_between_servers_continues_after_the_second_one_was_away(tmp_path, kinds):
    data = random.Random(2).randbytes(40 << 20)
    with run_server(kinds[0]) as first, run_server(kinds[1]) as second, open_destination(first.spec()) as from_place:
        for server in (first, second):
            if isinstance(server, MinIo):
                server.allow(policy_with())
        source = open_repository(from_place.repository("repository"))
        snapshot = source.write_snapshot({}, {"disk": data}).snapshot_id

        def stop_server(kind):
            if kind == "index":
                second.stop()

        with open_destination(second.spec(), retry_s=0) as to_place, pytest.raises(HostError) as failure:
            open_repository(WatchedStore(to_place.repository("repository"), stop_server)).copy_snapshot(
                source, snapshot
            )
        assert failure.value.code == "destination-failed"
        second.start()
        with open_destination(second.spec()) as to_place:
            target = open_repository(to_place.repository("repository"))
            copy = target.copy_snapshot(source, snapshot).snapshot_id
            back = directory_store(tmp_path)
            restored = open_repository(back).copy_snapshot(target, copy).snapshot_id
    restic(back, "check", "--read-data")
    assert restic(back, "dump", restored, "/disk") == data
