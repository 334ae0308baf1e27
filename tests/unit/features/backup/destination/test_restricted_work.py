"""What backups, policies, checks and updates do at a read-only and at an append-only destination."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import AsyncMock, patch

import pytest
from msgspec.structs import replace

from girginosvm.core.backup.check_jobs import WHOLE
from girginosvm.core.backup.destinations import RecoveryKey
from girginosvm.core.errors import Conflict, NoQuorum, Problem
from girginosvm.features.backup.center_backup.commands import BackUpCenter, RemoveCenterBackup
from girginosvm.features.backup.center_backup.reconciler import CenterBackupReconciler
from girginosvm.features.backup.check.commands import VerifyVmBackup
from girginosvm.features.backup.check.generations import repository_for
from girginosvm.features.backup.check.records import WEEK_MS
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.vm_backup.commands import RemoveVmBackup, RunVmBackup
from girginosvm.features.backup.vm_backup.records import find_run
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import run_round
from tests.support.member_records import SECOND, add_member
from tests.support.policy_cluster import DAY_MS, PolicyCluster
from tests.support.update_records import START
from tests.unit.features.backup.check.test_backup_checks import Cluster


@pytest.fixture
def cluster(engine: Engine) -> PolicyCluster:
    engine.furnish()
    return PolicyCluster(engine)


def restrict(engine: Engine, mode: str) -> None:
    row = get_destination(engine.reader, "nas")
    engine.run(StoreDestination(id=row.id, name=row.name, settings=replace(row.settings, **{mode: True})))


def test_read_only_destination_refuses_each_change_at_once_and_is_no_default(cluster: PolicyCluster) -> None:
    engine, vm, nas = cluster.engine, cluster.create_vm("web"), cluster.destination
    cluster.set(all_vms=True, center=True)
    cluster.run_window()
    restrict(engine, "read_only")
    for command in (
        RunVmBackup(vm=vm),
        RemoveVmBackup(backup=cluster.value("SELECT id FROM vm_backup")),
        BackUpCenter(destination=nas),
        RemoveCenterBackup(name=cluster.value("SELECT name FROM center_backup")),
        replace(START, backup_to=nas),
    ):
        with pytest.raises(Conflict, match="nas is read-only"):
            engine.run(command)
    with pytest.raises(Conflict, match="nas is read-only"):
        cluster.set("second", center=True)
    own = cluster.add_destination("own")
    engine.run(RunVmBackup(vm=vm))
    assert cluster.column("SELECT destination FROM backup_run") == [own]


def test_policy_whose_destination_has_become_read_only_fails_and_deletes_nothing(cluster: PolicyCluster) -> None:
    cluster.create_vm("web")
    gone = cluster.create_vm("gone")
    cluster.set(all_vms=True, center=True, keep_last=1, keep_deleted="1d")
    cluster.run_window()
    cluster.delete_vm(gone)
    restrict(cluster.engine, "read_only")
    cluster.wait(2 * DAY_MS)
    cluster.send_steps()
    cluster.run_window()
    assert cluster.column("SELECT vm_name FROM vm_backup ORDER BY vm_name") == ["gone", "web"]
    assert cluster.column("SELECT state FROM center_backup") == ["ready"]
    assert cluster.column("SELECT operation FROM backup_attempt") == ["", ""]


async def test_archive_is_cancelled_at_an_append_only_destination(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    restrict(cluster.engine, "append_only")
    cluster.run(RemoveCenterBackup(name=cluster.run(BackUpCenter(destination=cluster.destination))["name"]))
    await run_round(CenterBackupReconciler(cluster.context))
    assert cluster.row("SELECT state FROM operation WHERE kind = 'backup.rm'") == {"state": "done"}


async def test_archive_is_not_deleted_before_an_entry_of_its_node(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    add_member(cluster.engine, SECOND, "second")
    cluster.run(RemoveCenterBackup(name=cluster.run(BackUpCenter(destination=cluster.destination))["name"]))
    no_quorum = AsyncMock(side_effect=NoQuorum("no-leader", "no contact with a leader"))
    with (
        patch.object(cluster.context, "propose", no_quorum),
        patch.object(cluster.context.workers, "run") as run_job,
        pytest.raises(Problem),
    ):
        await run_round(CenterBackupReconciler(cluster.context))
    assert (no_quorum.called, run_job.called) == (True, False)


@pytest.mark.parametrize("mode", ["append_only", "read_only"])
async def test_check_neither_prunes_nor_repairs(tmp_path: Path, mode: str) -> None:
    cluster = Cluster(tmp_path)
    first, second = cluster.back_up(), cluster.back_up()
    restrict(cluster.engine, mode)
    assert (await cluster.work(WEEK_MS), cluster.outcome()) == ([1], "done")
    cluster.damaged = {first}
    cluster.run(VerifyVmBackup(backup=second))
    assert (await cluster.work(), cluster.states()) == ([WHOLE], ["damaged", "verified"])


async def test_backup_after_damage_that_stays_begins_a_new_repository(tmp_path: Path) -> None:
    def next_repository() -> str:
        reader = cluster.engine.reader
        return repository_for(reader, "c", find_run(reader, cluster.vm), RecoveryKey("k", "key"))

    cluster = Cluster(tmp_path)
    cluster.damaged = {backup := cluster.back_up()}
    cluster.change("UPDATE vm_backup SET repository = ?", path := f"c/vm/{cluster.vm}")
    restrict(cluster.engine, "append_only")
    cluster.run(RunVmBackup(vm=cluster.vm))
    assert next_repository() == path
    cluster.run(VerifyVmBackup(backup=backup))
    await cluster.work()
    assert next_repository() == f"{path}.n2"
