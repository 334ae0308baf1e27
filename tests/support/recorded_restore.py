"""The part of the recorded log in which the center is restored, and two hosts bring the same VM. It comes last."""

from __future__ import annotations

from msgspec.structs import replace

from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.features.administration.batch.restores import ContinueRestores, RestoreVms
from girginosvm.features.administration.join.returning_settings import ReturningGroup, ReturnSettings
from girginosvm.features.backup.center_backup.commands import BackUpCenter
from girginosvm.features.backup.center_backup.reports import ReportCenterBackup, ReportMissingArchives
from girginosvm.features.backup.cluster_restore.arrival import Return
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.cluster_restore.confirmation import ConfirmRestore
from girginosvm.features.backup.cluster_restore.copies import ReportCopyEnded, ReturnCopy
from girginosvm.features.backup.cluster_restore.origin import KeepArchivedRows, KeepArchivedSettings, RecordOrigin
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.second_site.commands import RemoveSecondSite, SetSecondSite
from girginosvm.features.backup.second_site.steps import ContinueSecondSite
from girginosvm.features.network.firewall.rules import FirewallRule
from girginosvm.features.replication.replica.returning_copies import CopiedDisk, ReturningCopy
from girginosvm.features.vm.expected_vm.lost_rows import to_rows
from tests.support.center_archives import archive_facts
from tests.support.log_recorder import ADA, LogRecorder
from tests.support.member_records import VM_ID, add_member, import_vm

_FIRST, _SECOND = (f"{digit * 8}-2222-7333-8444-666666666666" for digit in "89")


def record_cluster_restore(log: LogRecorder) -> None:
    if log.engine.reader.level < 3:
        return
    log.expect_refusal("restore-not-pending", ConfirmRestore(confirm=True))
    first = RestoreCluster(member=_FIRST, name="r1", restore=_FIRST, backup="center", backup_at_ms=1, backup_index=9)
    log.run(first, node=_FIRST)
    for generation, (node, name) in enumerate(((_FIRST, "r1"), (_SECOND, "r2")), start=4):
        add_member(log.engine, node, name)
        group = ReturningGroup("returned", (FirewallRule(protocol="tcp", ports=str(generation)),))
        log.run(ReturnSettings(node=node, name=name, groups=(group,)), node=node)
        found = Return(generation=generation, has_guest=False, may_resume=True)
        log.run(replace(import_vm(node), generation=generation, returns=found), node=node)
    disks = (CopiedDisk(0, 1000, "/srv/shop-0.raw", 1),)
    copy = ReturningCopy(vm=VM_ID, port=7789, number=1, detached=False, is_incomplete=False, disks=disks)
    log.run(ReturnCopy(node=_FIRST, copy=copy), node=_FIRST)
    log.run(ReportCopyEnded(node=_FIRST, vm=VM_ID), node=_FIRST)
    assert log.run(ConfirmRestore(confirm=True), actor=ADA)["vms_started"] == 1
    if log.engine.reader.level >= 4:
        _record_rehearsal(log)


def _record_rehearsal(log: LogRecorder) -> None:
    settings = DestinationSettings(kind="local", path="/mnt/first-site", shared=True)
    destination = log.run(StoreDestination(name="first-site", settings=settings), node=_FIRST)["destination"]
    name = log.run(BackUpCenter(destination=destination), node=_FIRST)["name"]
    archive = log.id("center_backup", name)
    log.run(ReportCenterBackup(backup=archive, state="running", archive=archive_facts(name)), node=_FIRST)
    log.run(ReportMissingArchives(node=_FIRST, backups=(archive,)), node=_FIRST)
    settings = DestinationSettings(kind="local", path="/mnt/first-site", shared=True, read_only=True)
    log.run(StoreDestination(id=destination, name="first-site", settings=settings), node=_FIRST)
    site = SetSecondSite(destination=destination, networks=("public=default",), max_age="8h")
    log.run(site, actor=ADA)
    log.run(RecordOrigin(line_s=0, rehearsal=True), node=_FIRST)
    log.run(KeepArchivedSettings(settings={_SECOND: {"api_access": [{}]}}), node=_FIRST)
    if log.engine.reader.level >= 5:
        log.run(KeepArchivedRows(rows=tuple(to_rows(_SECOND, "vm", [{"name": "db", "project": "shop"}]))), node=_FIRST)
    log.expect_refusal("cluster-rehearsal", site)
    log.run(ContinueSecondSite(destination=destination, node=_FIRST), node=_FIRST)
    batch = log.run(RestoreVms(), actor=ADA)["operation"]
    log.run(ContinueRestores(batch=batch, node=_FIRST), node=_FIRST)
    log.run(RemoveSecondSite(destination=destination), actor=ADA)
