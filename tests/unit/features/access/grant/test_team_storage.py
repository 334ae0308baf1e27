"""What a team stores without a quota has a limit: events, the number of its changes, exports and deleted backups."""

from __future__ import annotations

import contextlib
import hashlib
import json
from collections.abc import Iterator
from typing import Any

import pytest

from girginosvm.core.errors import Unavailable
from girginosvm.daemon.api.project_rights import change_limit
from girginosvm.features.administration.batch.commands import StopVms
from girginosvm.features.backup.deleted.commands import SetDeletionRules
from girginosvm.features.backup.vm_backup.commands import RemoveVmBackup, RunVmBackup
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.tenants.confinement import stored_limits
from girginosvm.features.transfer.vm_export.commands import ExportVm, RemoveExport
from girginosvm.features.transfer.vm_export.queries import DownloadExport
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.repair.access import AddSshKeys
from girginosvm.features.vm.vm.queries import ShowVm
from girginosvm.http.portal.admission import Rate
from tests.support.feature_engine import ADMIN
from tests.support.team_cluster import TeamCluster

LONG = "x" * 4000
HASH = hashlib.sha256(LONG.encode()).hexdigest()


@pytest.fixture
def cluster() -> Iterator[TeamCluster]:
    cluster = TeamCluster()
    with contextlib.closing(cluster.engine):
        yield cluster


def fields_of(cluster: TeamCluster, kind: str) -> list[dict[str, Any]]:
    rows = cluster.engine.rows("SELECT fields FROM event WHERE kind = ? ORDER BY log_index", kind)
    return [json.loads(row["fields"]) for row in rows]


def export(cluster: TeamCluster, vm: str, size_bytes: int = 1, **options: Any) -> str:
    made = cluster.run(ExportVm(vm=vm), **options)
    cluster.complete_task(vm, size_bytes=size_bytes, consistency="frozen")
    return str(made["export"])


def test_events_of_a_team_keep_the_hash_of_a_long_value_from_level_5_on() -> None:
    cluster = TeamCluster(level=4)
    with contextlib.closing(cluster.engine):
        vm = cluster.add_vm("web", "shop")
        cluster.run(ChangeVm(vm=vm, notes=LONG), actor=cluster.team)
        cluster.engine.raise_level(5)
        for actor in (ADMIN, cluster.team):
            cluster.run(ChangeVm(vm=vm, notes=LONG, name="web"), actor=actor)
        assert fields_of(cluster, "vm.changed") == [
            {"notes": LONG},
            {"name": "web", "notes": LONG},
            {"name": "web", "notes_sha256": HASH},
        ]
        assert cluster.row(vm)["notes"] == LONG


def test_event_that_the_node_writes_for_a_team_keeps_the_hash_of_many_keys(cluster: TeamCluster) -> None:
    vm = cluster.add_vm("web", "shop")
    cluster.report(vm, "running", agent=True)
    for actor, keys in ((ADMIN, LONG), (cluster.team, "short"), (cluster.team, LONG)):
        cluster.run(AddSshKeys(vm=vm, keys=keys), actor=actor)
        cluster.complete_task(vm)
    assert fields_of(cluster, "vm.ssh-keys-added") == [{"keys": LONG}, {"keys": "short"}, {"keys_sha256": HASH}]


def test_vm_of_a_team_has_one_export_more_than_disks(cluster: TeamCluster) -> None:
    vm = cluster.add_vm("web", "shop")
    first, _ = (export(cluster, vm, actor=cluster.team) for _ in range(2))
    cluster.expect_refusal("quota-exceeded", ExportVm(vm=vm), actor=cluster.team)
    cluster.run(RemoveExport(export=first), actor=cluster.team)
    export(cluster, vm, actor=cluster.team)
    export(cluster, vm)
    cluster.run(SetSafeguard(safeguard="team-limits", enabled=False))
    export(cluster, vm, actor=cluster.team)
    assert len(cluster.engine.rows("SELECT id FROM vm_export")) == 4


def test_exports_of_a_project_stop_at_the_size_of_its_disks(cluster: TeamCluster) -> None:
    shrunk, other, stranger = (
        cluster.add_vm(*each, disk_gb=1) for each in (("a", "shop"), ("b", "shop"), ("c", "lab"))
    )
    export(cluster, stranger, 5 << 30)
    export(cluster, shrunk, 3 << 30, actor=cluster.team)  # as with a disk that was deleted afterwards
    cluster.expect_refusal("quota-exceeded", ExportVm(vm=other), actor=cluster.team)


def test_deleted_backups_count_until_their_files_are_due(cluster: TeamCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored_limits, "DELETED_BACKUPS_PER_VM", 2)
    cluster.run(SetDeletionRules(keep="7d"))
    vm = cluster.add_vm("web", "shop")
    for _ in range(2):
        cluster.run(RemoveVmBackup(backup=cluster.back_up(vm, actor=cluster.team)), actor=cluster.team)
    cluster.expect_refusal("quota-exceeded", RunVmBackup(vm=vm, destination=cluster.destination), actor=cluster.team)
    cluster.back_up(vm)
    cluster.advance_time(8 * 86_400_000)
    cluster.back_up(vm, actor=cluster.team)


async def test_changes_of_a_team_are_limited_by_their_cost(
    cluster: TeamCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(change_limit, "TEAM_COST", Rate(1, 8))
    vms = tuple(cluster.add_vm(name, "shop") for name in ("web", "db"))
    download, note = DownloadExport(export=export(cluster, vms[0])), ChangeVm(vm="web", notes="short")
    other = cluster.add_token("other", shop="operator")
    with cluster.executor() as executor:
        await executor.execute(ChangeVm(vm="web", notes="x" * 3100), cluster.team, idempotency_key="first")  # 4
        await executor.execute(StopVms(vms=vms), cluster.team)  # 3
        await executor.authorize_and_resolve(download, cluster.team)  # 1
        with pytest.raises(Unavailable) as caught:
            await executor.execute(note, cluster.team)
        assert (caught.value.code, caught.value.retry_after_s) == ("too-many", 1)
        assert cluster.row(vms[0])["notes"] != "short"

        repeated = await executor.execute(ChangeVm(vm="web", notes="x" * 3100), cluster.team, idempotency_key="first")
        assert repeated.replayed
        await executor.query(ShowVm(vm="web"), cluster.team)
        for actor in (other, *[ADMIN] * 9):
            await executor.execute(note, actor)
        cluster.advance_time(1000)
        await executor.execute(note, cluster.team)
        cluster.run(SetSafeguard(safeguard="team-limits", enabled=False))
        await executor.execute(note, cluster.team)
