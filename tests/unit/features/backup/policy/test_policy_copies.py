"""A policy copies its backups to a second destination, which has a retention of its own."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from girginosvm.core.errors import InUse, Invalid
from girginosvm.features.backup.copies.commands import CopyBackups
from girginosvm.features.backup.copies.records import Copy, lacking_archives, next_backup
from girginosvm.features.backup.copies.reports import BeginBackupCopy, EndBackupCopy, ReportBackupCopy
from girginosvm.features.backup.destination.commands import RemoveDestination
from girginosvm.features.backup.policy.commands import RunBackupPolicy
from girginosvm.features.backup.policy.queries import ShowBackupPolicy
from girginosvm.features.backup.vm_backup.reports import Failure
from girginosvm.features.monitoring.alert.rules.backups import _NOT_COPIED
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE
from tests.support.policy_cluster import DAY_MS, HOUR_MS, PolicyCluster
from tests.unit.features.backup.policy.test_kept_backups import restore_center, restore_vm


def prepare(cluster: PolicyCluster, **options) -> tuple[str, str]:
    vm, second = cluster.create_vm("web"), cluster.add_destination("cloud")
    cluster.set(all_vms=True, center=True, keep_last=2, restore_test="off", copy_to=second, **options)
    return vm, second


def run_night(cluster: PolicyCluster, *, fails: bool = False) -> int:
    cluster.run_window()
    return make_copies(cluster, fails=fails)


def make_copies(cluster: PolicyCluster, *, fails: bool = False) -> int:
    """Return how many backups and archives were copied."""
    engine, count = cluster.engine, 0
    for copy in engine.reader.load(Copy, "SELECT * FROM backup_copy ORDER BY created_index"):
        ids = {"copy": copy.operation, "node": NODE}
        while not fails and (
            found := next_backup(engine.reader, copy, None) or next(iter(lacking_archives(engine.reader, copy)), None)
        ):
            engine.run(BeginBackupCopy(**ids, backup=found.id))
            engine.run(ReportBackupCopy(**ids, backup=found.id, snapshot="1" * 64))
            count += 1
            assert count < 10
        engine.run(EndBackupCopy(**ids, failure=Failure("destination-full", "it is full") if fails else None))
    return count


def counts(cluster: PolicyCluster, destination: str) -> list[int]:
    tables = ("vm_backup", "center_backup")
    return [cluster.value(f"SELECT count(*) FROM {table} WHERE destination = ?", destination) for table in tables]


@pytest.mark.parametrize(("keep", "kept"), [("same", 2), ("last=1", 1), ("daily=3, monthly=1", 3)])
def test_each_backup_is_copied_once_and_the_copies_have_their_own_retention(cluster: PolicyCluster, keep, kept):
    _, second = prepare(cluster, copy_keep=keep)
    assert [run_night(cluster) for _ in range(4)] == [2] * 4
    assert (counts(cluster, cluster.destination), counts(cluster, second)) == ([2, 2], [kept, kept])
    shown = ShowBackupPolicy(policy="nightly").fetch(cluster.engine.reader)
    assert (shown.copy_to, shown.copy_keep) == ("cloud", keep.replace(" ", ""))


def test_copies_with_a_retention_of_their_own_keep_the_earlier_ones_of_the_day(cluster: PolicyCluster):
    _, second = prepare(cluster, keep_within="24h", copy_keep="daily=7,monthly=12")
    run_night(cluster)
    cluster.wait(8 * HOUR_MS)
    cluster.engine.run(RunBackupPolicy(policy="nightly"))
    cluster.work()
    make_copies(cluster)
    assert counts(cluster, second) == [2, 2]


@pytest.mark.parametrize("late", ["begin", "report"])
def test_late_report_does_not_end_the_hold_on_the_next_backup(cluster: PolicyCluster, late):
    vm, _ = prepare(cluster)
    for _ in range(2):
        cluster.run_window()
    first, second = cluster.column("SELECT id FROM vm_backup ORDER BY created_index")
    ids = {"copy": cluster.value("SELECT operation FROM backup_copy WHERE vm = ?", vm), "node": NODE}
    report = ReportBackupCopy(**ids, backup=first, snapshot="1" * 64)
    begin, begin_next = (
        BeginBackupCopy(**ids, backup=first, sequence=1),
        BeginBackupCopy(**ids, backup=second, sequence=2),
    )
    for command in (begin, report, begin_next, begin if late == "begin" else report):
        cluster.engine.run(command)
    assert cluster.column("SELECT backup FROM backup_use") == [second]
    assert cluster.value("SELECT repository FROM backup_copy WHERE operation = ?", ids["copy"])


def test_failed_copies_are_owed_until_the_next_night_has_made_them(cluster: PolicyCluster):
    prepare(cluster)
    run_night(cluster, fails=True)
    assert [row["name"] for row in cluster.engine.rows(_NOT_COPIED)] == ["", "web"]
    assert (run_night(cluster), cluster.engine.rows(_NOT_COPIED)) == (4, [])


def test_copies_of_a_deleted_vm_expire_with_its_backups(cluster: PolicyCluster):
    vm, _ = prepare(cluster, keep_deleted="1d")
    run_night(cluster)
    cluster.delete_vm(vm)
    for _ in range(2):
        run_night(cluster)
    assert (
        cluster.value("SELECT count(*) FROM vm_backup"),
        cluster.value("SELECT count(*) FROM deleted_backup WHERE vm <> ''"),
    ) == (0, 2)


def test_second_destination_is_another_one_and_is_needed_until_the_copying_ends(cluster: PolicyCluster):
    _, second = prepare(cluster)
    wrong = ({"copy_to": cluster.destination}, {"destination": second}, {"copy": False, "copy_keep": "same"})
    for options in (
        *wrong,
        {"restore_test": "1M"},
        *({"copy_keep": text} for text in ("daily", "daily=0", "daily=401", "last=1,last=2")),
    ):
        with pytest.raises(Invalid):
            cluster.set(**options)
    with pytest.raises(Invalid, match="add --no-copy"):
        cluster.set(destination=second)
    with pytest.raises(InUse):
        cluster.engine.run(RemoveDestination(destination=second))
    cluster.run_window()
    cluster.set(copy=False)
    assert cluster.engine.run(RemoveDestination(destination=second)) == {"destination": second}


def change(cluster: PolicyCluster, sql: str) -> None:
    with patch.object(CopyBackups, "apply", lambda _, tx: tx.execute(sql)):
        cluster.engine.run(CopyBackups(destination="any", to="any"))


def date_ahead(cluster: PolicyCluster) -> None:
    """Let all that is listed be from a clock that was a year ahead."""
    for table in ("vm_backup", "center_backup"):
        change(cluster, f"UPDATE {table} SET taken_at_ms = taken_at_ms + {365 * DAY_MS}")


def test_copy_with_a_future_date_neither_stops_nor_replaces_the_real_ones(cluster: PolicyCluster):
    _, second = prepare(cluster, copy_keep="last=1")
    run_night(cluster)
    date_ahead(cluster)
    for table in ("vm_backup", "center_backup"):  # or the policy takes them for those of each night
        change(cluster, f"DELETE FROM {table} WHERE destination <> '{second}'")
    assert [run_night(cluster) for _ in range(3)] == [2] * 3
    assert counts(cluster, second) == [2, 2]
    for table in ("vm_backup", "center_backup"):
        sql = f"SELECT min(taken_at_ms) FROM {table} WHERE destination = ?"
        assert cluster.now_ms - HOUR_MS < cluster.value(sql, second) <= cluster.now_ms


def test_verified_backup_with_a_future_date_replaces_no_new_one(cluster: PolicyCluster):
    vm = cluster.create_vm("web")
    cluster.set(all_vms=True, keep_last=1, verify=True)
    cluster.run_window()
    cluster.wait_for_window()
    cluster.send_steps()
    change(cluster, f"UPDATE vm_backup SET verified_at_ms = 1, taken_at_ms = taken_at_ms + {365 * DAY_MS}")
    new = cluster.finish(vm)
    cluster.work()
    assert new in cluster.column("SELECT id FROM vm_backup")


def test_copies_of_inherited_backups_are_kept_like_those(cluster: PolicyCluster):
    web, deleted = cluster.create_vm("web"), cluster.create_vm("deleted")
    second = cluster.add_destination("cloud", shared=True)
    cluster.set(all_vms=True, center=True, keep_last=2, keep_deleted="1d", restore_test="off")
    for _ in range(2):
        cluster.run_window()
    cluster.delete_vm(deleted)
    restore_center(cluster)
    restore_vm(cluster, cluster.value("SELECT max(id) FROM vm_backup WHERE vm = ?", web), result={})
    generation = cluster.value("SELECT generation FROM vm")
    cluster.engine.run(ReportVm(vm=web, node=NODE, state="stopped", observed_generation=generation))
    cluster.set(copy_to=second, copy_keep="last=1")
    cluster.engine.run(CopyBackups(destination=cluster.destination, to=second, vm=deleted, node=NODE))
    for _ in range(3):
        run_night(cluster)
    assert counts(cluster, second) == [5, 3]


def test_archive_that_a_later_one_of_its_night_replaces_goes_from_the_copies_too(cluster: PolicyCluster):
    vm, second = prepare(cluster, copy_keep="last=3")
    for nights in (1, 2, 3):
        cluster.wait_for_window()
        cluster.send_steps()
        cluster.finish(vm, fails=True)
        cluster.work()
        assert make_copies(cluster) == 1
        cluster.wait(HOUR_MS // 2)
        cluster.work()
        assert counts(cluster, second)[1] == nights  # until its successor has arrived
        assert (make_copies(cluster), counts(cluster, second)[1]) == (2, nights)
