"""A report in the name of another node is refused. The refusal is stored as an event, and nothing else of the
request."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from girginosvm.core.action import Command
from girginosvm.core.errors import WrongNode
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center.acme_commands import ReportChallengePort, StartAcmeOrder
from girginosvm.features.access.center.commands import ReportCenter
from girginosvm.features.access.portal.commands import ReportPortal
from girginosvm.features.administration.batch.restores import ContinueRestores
from girginosvm.features.administration.cluster.commands import RecordRecovery
from girginosvm.features.administration.cluster.comparison_commands import RecordNewDatabase, ReportDigests
from girginosvm.features.administration.cluster.quorum_loss import ReportQuorumLoss
from girginosvm.features.administration.cluster_selftest import reports as selftest
from girginosvm.features.administration.cluster_selftest.records import Step
from girginosvm.features.administration.host_packages.commands import ReportPackages
from girginosvm.features.administration.host_packages.records import PackageSummary
from girginosvm.features.administration.host_run.reports import ReportHostStep
from girginosvm.features.administration.join.commands import JoinVm
from girginosvm.features.administration.join.returning_settings import ReturnSettings
from girginosvm.features.administration.update.reports import ReportNodeUpdate
from girginosvm.features.backup.center_backup.reports import ReportLocalArchives, ReportMissingArchives
from girginosvm.features.backup.check.reports import (
    BeginCheckStage,
    ReportBackupCheck,
    StartWeeklyCheck,
    VerifyNewBackup,
)
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.cluster_restore.copies import ReportCopyEnded, ReturnCopy
from girginosvm.features.backup.copies.reports import BeginBackupCopy, EndBackupCopy, ReportBackupCopy
from girginosvm.features.backup.copies.target_report import ReportCopyTarget
from girginosvm.features.backup.deleted.purge import PurgeDeletedBackups
from girginosvm.features.backup.destination.reports import ReportContact, ReportDestination
from girginosvm.features.backup.policy import steps as policy_steps
from girginosvm.features.backup.policy.deleted_vms import ExpireBackups
from girginosvm.features.backup.policy.restore_tests import AttemptRestoreTest
from girginosvm.features.backup.second_site.steps import ContinueSecondSite
from girginosvm.features.backup.stranded_work.commands import TakeOverBackupWork
from girginosvm.features.backup.vm_backup.losses import ReportLostBackups
from girginosvm.features.backup.vm_backup.reports import BeginVmBackup, ReportVmBackup, ReportVmBackupDeletion
from girginosvm.features.backup.vm_backup.scan_commands import ReportScan
from girginosvm.features.backup.vm_deletion.reports import ReportVmRecords
from girginosvm.features.backup.vm_restore.commands import ReportRestoredDisks
from girginosvm.features.backup.vm_restore.older_backups import TakeOlderBackup
from girginosvm.features.backup.vm_restore.replication import ReplicateRestoredVm
from girginosvm.features.cluster.membership.ca_rotation import ReportCaTrust
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.node.commands import ConfirmNode, ReportNode, ReportRelease
from girginosvm.features.cluster.processor.commands import ReportProcessor
from girginosvm.features.ha.drill.commands import BeginComparison, MoveForDrill, ReportDrill
from girginosvm.features.ha.failover.failed_starts import MoveAfterFailedStart
from girginosvm.features.ha.failover.failover import DecideFailover, ReportNetworkOpen
from girginosvm.features.ha.failover.policy_commands import ReportHaSettings
from girginosvm.features.ha.guest_probe.commands import ReportGuestProbe, ResetHungGuest
from girginosvm.features.ha.planned_move.failback_commands import EndFailback, FailBackAutomatically
from girginosvm.features.ha.planned_move.host_shutdown_commands import (
    BeginHostShutdown,
    EndHostShutdown,
    MoveBeforeShutdown,
)
from girginosvm.features.ha.planned_move.lost_devices_commands import MoveAfterLostDevice, ReportLostUplinks
from girginosvm.features.ha.reprotection.commands import GiveUpNewCopy, ReplaceLostCopy
from girginosvm.features.ha.reprotection.wish_commands import FulfilProtection
from girginosvm.features.ha.shared_standby.commands import ReplaceStandby
from girginosvm.features.monitoring.alert.reports import ReportFindings
from girginosvm.features.monitoring.balance.reports import DropBalanceMove, ReportBusyLevel, StartBalanceMove
from girginosvm.features.network.arpguard.commands import ReportViolations
from girginosvm.features.network.encryption.commands import ReportEncryption
from girginosvm.features.network.firewall.commands import ReportFirewalls
from girginosvm.features.network.ipam.announcements import ReportAnnouncement
from girginosvm.features.network.network.commands import ReportNetwork
from girginosvm.features.registry import REGISTRY
from girginosvm.features.replication.firmware.tpm_commands import ReportTpm
from girginosvm.features.replication.firmware.uefi_commands import ReportUefiVariables
from girginosvm.features.replication.liveness.commands import ForgetNetworkGaps, ReportDeadAfter, ReportNetworkGap
from girginosvm.features.replication.lun_access import admission_commands, fence_commands, volume_commands
from girginosvm.features.replication.protection.commands import ReportProtected, ReportUnprotected
from girginosvm.features.replication.protection.failover_policy import Policy
from girginosvm.features.replication.replica.reports import ReportKeptCopy, ReportReplica, ReportReplicaRemoved
from girginosvm.features.replication.replica.returning_copies import ReturningCopy
from girginosvm.features.replication.replication_network.commands import ReportReplicationAddress
from girginosvm.features.replication.shared_disks.commands import RecordClients, ReportClientsEnded, ReportFence
from girginosvm.features.replication.shared_disks.reports import ReportSharedPart
from girginosvm.features.storage.health.commands import ReportStorageHealth
from girginosvm.features.storage.image.commands import RecordImage, ReportImage
from girginosvm.features.storage.image.distribution_commands import RecordDistributionImage
from girginosvm.features.storage.image.iso_files import ReportIsoFile
from girginosvm.features.storage.lun_pool.commands import BeginLunTrial, RecordInitiators, ReportLunPaths
from girginosvm.features.storage.lun_pool.records import LunFigures
from girginosvm.features.storage.pool.acceptance import ReportAcceptance
from girginosvm.features.storage.pool.commands import ImportDisk, ReportDisk, ReportPool
from girginosvm.features.storage.pool.expiry import ExpireDisks
from girginosvm.features.storage.pool_disks.commands import ReportDiskWork
from girginosvm.features.storage.pool_encryption.commands import ReportPoolEncryption, ReportUnlock
from girginosvm.features.storage.shared_pool.reports import ReportPoolSurvey, ReportSharedPool
from girginosvm.features.storage.shared_pool.unused_disks import ReportUnusedDisks
from girginosvm.features.tenants.availability.gaps import ReportAbsence
from girginosvm.features.tenants.customer_end.commands import ContinueCustomerEnd
from girginosvm.features.tenants.usage.commands import AdjustThrottle, ReportTraffic
from girginosvm.features.transfer.adopted_conversion.reports import AdoptedHardware, BookConversion, CommitConversion
from girginosvm.features.transfer.vm_import.reports import ReportImport
from girginosvm.features.vm.boot_wait.reports import ReportStartWithoutQuorum
from girginosvm.features.vm.console.requests import RecordConsole
from girginosvm.features.vm.disk_change.reports import CommitDiskChange, ReportDiskChange
from girginosvm.features.vm.hardware.attachment import ReportDiskCopied
from girginosvm.features.vm.interface.commands import CommitInterfaceChange
from girginosvm.features.vm.migration.automatic.return_end import EndReturn
from girginosvm.features.vm.migration.evacuation import BringVmBack, MoveVmAway
from girginosvm.features.vm.migration.former_host.reports import ReportOldGuest
from girginosvm.features.vm.migration.reports import (
    CompleteMigration,
    EndMigration,
    ReportLeftover,
    ReportMigrationStep,
    ReportTargetReady,
)
from girginosvm.features.vm.repair.guest_command import RecordGuestCommand
from girginosvm.features.vm.schedule.commands import RunSchedule
from girginosvm.features.vm.snapshot.clone_move_commands import AdvanceClone
from girginosvm.features.vm.snapshot.standby import AskStandbyForSnapshot, ReportStandbySnapshot
from girginosvm.features.vm.start_order.commands import ReportStartWait
from girginosvm.features.vm.vm.adopted_disks import ReportAdoptedVm
from girginosvm.features.vm.vm.reports import ExpireRequest, ReportDiskSizes, ReportUnmanagedVms, ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from girginosvm.hypervisor.fake.processors import PROCESSOR
from tests.support.event_chain import first_broken_event
from tests.support.feature_engine import FACTS, NODE, Engine
from tests.support.recorded_devices import report_gpu

# All reports of a node, sent by another one.
HARDWARE = AdoptedHardware(vcpu=1, memory_bytes=2**20, firmware="bios", disks=())
REPORTS: dict[str, Callable[[], Command]] = {
    "ReportNode": lambda: ReportNode(node=NODE, name="h1", facts=FACTS),
    "ReportPool": lambda: ReportPool(pool="p", node=NODE, capacity_bytes=1, free_bytes=1, allocated_bytes=0),
    "ReportVm": lambda: ReportVm(vm="v", node=NODE, state="running"),
    "ReportForeign": lambda: ReportUnmanagedVms(node=NODE, domains=()),
    "ExpireRequest": lambda: ExpireRequest(vm="v", node=NODE, generation=1),
    "ReportTask": lambda: ReportTask(vm="v", node=NODE, task=1),
    "ReportRestoredDisks": lambda: ReportRestoredDisks(vm="v", node=NODE, task=1),
    "TakeOlderBackup": lambda: TakeOlderBackup(vm="v", node=NODE, task=1, damaged="b"),
    "ReplicateRestoredVm": lambda: ReplicateRestoredVm(vm="v", node=NODE, secret="sealed:1:x"),
    "AdvanceClone": lambda: AdvanceClone(vm="v", node=NODE),
    "ReportIsoFile": lambda: ReportIsoFile(node=NODE, file="a.iso"),
    "BookConversion": lambda: BookConversion(vm="v", node=NODE, task=1, hardware=HARDWARE),
    "CommitConversion": lambda: CommitConversion(vm="v", node=NODE, task=1, hardware=HARDWARE),
    "CommitInterfaceChange": lambda: CommitInterfaceChange(vm="v", node=NODE, task=1),
    "ReportDiskCopied": lambda: ReportDiskCopied(vm="v", node=NODE, task=1),
    "AskStandbyForSnapshot": lambda: AskStandbyForSnapshot(vm="v", node=NODE, task=1, snapshot="0" * 36),
    "ReportStandbySnapshot": lambda: ReportStandbySnapshot(vm="v", node=NODE, request=1, is_taken=True),
    "ReportDiskChange": lambda: ReportDiskChange(vm="v", node=NODE, change=1, step="create"),
    "CommitDiskChange": lambda: CommitDiskChange(vm="v", node=NODE, change=1, is_current=True),
    "ReportLocalArchives": lambda: ReportLocalArchives(node=NODE, archives=()),
    "ReportNodeUpdate": lambda: ReportNodeUpdate(node=NODE, request="r", result="done"),
    "BeginVmBackup": lambda: BeginVmBackup(vm="v", node=NODE, backup="b"),
    "ReportVmBackup": lambda: ReportVmBackup(vm="v", node=NODE, backup="b"),
    "ReportVmBackupDeletion": lambda: ReportVmBackupDeletion(backup="b", node=NODE),
    "StartWeeklyCheck": lambda: StartWeeklyCheck(node=NODE, destination="d", repository="r"),
    "BeginCheckStage": lambda: BeginCheckStage(check="c", node=NODE, stage="reading"),
    "ReportBackupCheck": lambda: ReportBackupCheck(check="c", node=NODE),
    "ReportScan": lambda: ReportScan(destination="d", node=NODE, scan=1),
    "VerifyNewBackup": lambda: VerifyNewBackup(node=NODE, backup="b"),
    "BeginBackupCopy": lambda: BeginBackupCopy(copy="c", node=NODE, backup="b"),
    "ReportBackupCopy": lambda: ReportBackupCopy(copy="c", node=NODE, backup="b"),
    "ReportCopyTarget": lambda: ReportCopyTarget(copy="c", node=NODE),
    "EndBackupCopy": lambda: EndBackupCopy(copy="c", node=NODE),
    "TakeOverBackupWork": lambda: TakeOverBackupWork(operation="o", node=NODE),
    "PurgeDeletedBackups": lambda: PurgeDeletedBackups(node=NODE),
    "ReportLostBackups": lambda: ReportLostBackups(destination="d", node=NODE),
    "ReportVmRecords": lambda: ReportVmRecords(destination="d", node=NODE),
    "ReportMissingArchives": lambda: ReportMissingArchives(node=NODE, backups=("b",)),
    "ReportDestination": lambda: ReportDestination(id="d", node=NODE, revision="r"),
    "ReportContact": lambda: ReportContact(id="d", node=NODE, revision="r"),
    "ContinueSecondSite": lambda: ContinueSecondSite(destination="d", node=NODE),
    "ContinueRestores": lambda: ContinueRestores(batch="b", node=NODE),
    "RecordGuestCommand": lambda: RecordGuestCommand(vm="v", node=NODE, user="root", program="true"),
    "RecordConsole": lambda: RecordConsole(vm="v", node=NODE, user="root", kind="serial"),
    "OpenBackupWindow": lambda: policy_steps.OpenBackupWindow(policy="p", node=NODE),
    "CloseBackupWindow": lambda: policy_steps.CloseBackupWindow(policy="p", node=NODE, opened_ms=1, missing_vms=0),
    "ExpireBackups": lambda: ExpireBackups(policy="p", node=NODE),
    "AttemptPolicyBackup": lambda: policy_steps.AttemptPolicyBackup(policy="p", node=NODE, vm="v"),
    "ApplyRetention": lambda: policy_steps.ApplyRetention(policy="p", node=NODE, vm="v"),
    "AttemptRestoreTest": lambda: AttemptRestoreTest(policy="p", node=NODE, vm="v"),
    "RunSchedule": lambda: RunSchedule(schedule="s", node=NODE),
    "ReportDiskSizes": lambda: ReportDiskSizes(vm="v", node=NODE, sizes=((0, 1),)),
    "ReportTargetReady": lambda: ReportTargetReady(vm="v", node=NODE, generation=1, port=49152),
    "CompleteMigration": lambda: CompleteMigration(vm="v", node=NODE, generation=1),
    "EndMigration": lambda: EndMigration(vm="v", node=NODE, generation=1, problem_code="x", problem="x"),
    "ReportLeftover": lambda: ReportLeftover(vm="v", node=NODE, generation=1),
    "ReportMigrationStep": lambda: ReportMigrationStep(vm="v", node=NODE, generation=1),
    "ReportStartWait": lambda: ReportStartWait(vm="v", node=NODE),
    "ReportBusyLevel": lambda: ReportBusyLevel(node=NODE, level=1),
    "StartBalanceMove": lambda: StartBalanceMove(node=NODE, number=1),
    "DropBalanceMove": lambda: DropBalanceMove(node=NODE, number=1, reason=phrase("the shortage has ended")),
    "RecordDistributionImage": lambda: RecordDistributionImage(
        name="x", node=NODE, source="s", checksum="0" * 64, size_bytes=1, version="1", firmware="bios", login="x"
    ),
    "ReportOldGuest": lambda: ReportOldGuest(vm="v", name="v", node=NODE, ended_ago_ms=0),
    "ReportKeptCopy": lambda: ReportKeptCopy(vm="v", node=NODE, is_current=True),
    "MoveAfterFailedStart": lambda: MoveAfterFailedStart(vm="v", node=NODE, generation=1),
    "ReportGuestProbe": lambda: ReportGuestProbe(vm="v", node=NODE, probe="agent", state="hung"),
    "ResetHungGuest": lambda: ResetHungGuest(vm="v", node=NODE, probe="agent", generation=1, seen_at_ms=1),
    "ReportAdoptedVm": lambda: ReportAdoptedVm(vm="v", node=NODE, disks=()),
    "ReportSharedPool": lambda: ReportSharedPool(pool="p", node=NODE, revision=1),
    "ReportPoolSurvey": lambda: ReportPoolSurvey(pool="p", node=NODE),
    "ReportUnusedDisks": lambda: ReportUnusedDisks(pool="p", node=NODE, revision=1),
    "ReportAcceptance": lambda: ReportAcceptance(pool="p", node=NODE, request=1),
    "BeginHostShutdown": lambda: BeginHostShutdown(node=NODE),
    "MoveBeforeShutdown": lambda: MoveBeforeShutdown(vm="v", node=NODE),
    "EndHostShutdown": lambda: EndHostShutdown(node=NODE),
    "FailBackAutomatically": lambda: FailBackAutomatically(vm="v", node=NODE, epoch=0),
    "ReportDigests": lambda: ReportDigests(member=NODE, index=1, tables={}),
    "RecordNewDatabase": lambda: RecordNewDatabase(member=NODE, source="n3"),
    "ReportFindings": lambda: ReportFindings(node=NODE),
    "ReportStorageHealth": lambda: ReportStorageHealth(node=NODE, parts=()),
    "ReportPackages": lambda: ReportPackages(node=NODE, summary=PackageSummary()),
    "ReportTraffic": lambda: ReportTraffic(node=NODE, vms=()),
    "ContinueCustomerEnd": lambda: ContinueCustomerEnd(customer="c", node=NODE),
    "AdjustThrottle": lambda: AdjustThrottle(vm="v", node=NODE),
    "ReportLostUplinks": lambda: ReportLostUplinks(node=NODE, bridges=()),
    "MoveAfterLostDevice": lambda: MoveAfterLostDevice(vm="v", node=NODE, generation=1),
    "MoveVmAway": lambda: MoveVmAway(vm="v", node=NODE),
    "BringVmBack": lambda: BringVmBack(vm="v", node=NODE),
    "EndReturn": lambda: EndReturn(vm="v", node=NODE, why=Message("why")),
    "EndFailback": lambda: EndFailback(vm="v", node=NODE, epoch=0, why=Message("why")),
    "StartAcmeOrder": lambda: StartAcmeOrder(node=NODE),
    "ReportChallengePort": lambda: ReportChallengePort(node=NODE, order=1),
    "ImportDisk": lambda: ImportDisk(node=NODE, path="/p/d", pool="", size_bytes=1, image="", vm_name="v", at_ms=1),
    "ReportStartWithoutQuorum": lambda: ReportStartWithoutQuorum(node=NODE, user="u", requested_ms=0, vms="v"),
    "ConfirmNode": lambda: ConfirmNode(node=NODE),
    "ExpireDisks": lambda: ExpireDisks(node=NODE),
    "ReportDisk": lambda: ReportDisk(disk="d", node=NODE),
    "ReportNetwork": lambda: ReportNetwork(network="n", node=NODE),
    "ReportFirewalls": lambda: ReportFirewalls(node=NODE, firewalls=()),
    "ReportViolations": lambda: ReportViolations(node=NODE, violations=()),
    "ReportAnnouncement": lambda: ReportAnnouncement(vm="v", node=NODE, requested=1),
    "ReportImage": lambda: ReportImage(image="i", node=NODE, state="ready"),
    "RecordImage": lambda: RecordImage(
        name="x", node=NODE, source="upload", sha256="0" * 64, size_bytes=1, virtual_bytes=1, format="qcow2"
    ),
    "BringVm": lambda: JoinVm(
        node=NODE,
        id="33333333-2222-4333-8444-555555555555",
        name="shop",
        project="default",
        generation=1,
        power="on",
        adopted=False,
        vcpu=1,
        memory_bytes=1,
        firmware="bios",
        image="",
        image_name="",
    ),
    "ReportRelease": lambda: ReportRelease(node=NODE, release="0.2.0", level=2),
    "ReportHostDevices": lambda: report_gpu("0000:41:00.0"),
    "ReportProcessor": lambda: ReportProcessor(node=NODE, processor=PROCESSOR),
    "ReportUefiVariables": lambda: ReportUefiVariables(vm="v", node=NODE, generation=1),
    "ReportImport": lambda: ReportImport(vm="v", node=NODE, task=1),
    "ReportTpm": lambda: ReportTpm(vm="v", node=NODE, generation=1),
    "BeginComparison": lambda: BeginComparison(vm="v", node=NODE),
    "MoveForDrill": lambda: MoveForDrill(vm="v", node=NODE, drill=1),
    "ReportDrill": lambda: ReportDrill(vm="v", node=NODE, drill=1, result="passed"),
    "ReportCenter": lambda: ReportCenter(node=NODE),
    "ReportPortal": lambda: ReportPortal(node=NODE),
    "RecordRecovery": lambda: RecordRecovery(
        member=NODE, recovery="r", gone=(), last_index=1, last_term=1, proof="a test"
    ),
    "RestoreCluster": lambda: RestoreCluster(
        member=NODE, name="h1", restore="r", backup="b", backup_at_ms=1, backup_index=1
    ),
    "ReturnSettings": lambda: ReturnSettings(node=NODE, name="h1"),
    "ReturnCopy": lambda: ReturnCopy(
        node=NODE, copy=ReturningCopy(vm="v", port=7789, number=1, detached=False, is_incomplete=False, disks=())
    ),
    "ReportCopyEnded": lambda: ReportCopyEnded(node=NODE, vm="v"),
    "ReportTrust": lambda: ReportCaTrust(member="11111111-2222-7333-8444-555555555555", trusts=1, shows=1),
    "ReportReplica": lambda: ReportReplica(vm="v", node=NODE, is_primary=True, disk="up-to-date", connection=""),
    "ReportReplicaRemoved": lambda: ReportReplicaRemoved(vm="v", node=NODE),
    "ReportEncryption": lambda: ReportEncryption(node=NODE, generation=1),
    "ReportReplicationAddress": lambda: ReportReplicationAddress(node=NODE),
    "BeginLunTrial": lambda: BeginLunTrial(wwid="3", work="w", node=NODE, name="p"),
    "RecordInitiators": lambda: RecordInitiators(pool="p", node=NODE, names=()),
    "ReportLunPaths": lambda: ReportLunPaths(
        pool="p", node=NODE, figures=LunFigures(paths=1, paths_up=1, size_bytes=1, registrations=1)
    ),
    "BeginLunClaim": lambda: admission_commands.BeginLunClaim(node=NODE, pool="p", revision=1),
    "ReportLunClaimed": lambda: admission_commands.ReportLunClaimed(node=NODE, pool="p", revision=1),
    "BeginAdmission": lambda: admission_commands.BeginAdmission(node=NODE, pool="p"),
    "ConfirmAdmission": lambda: admission_commands.ConfirmAdmission(node=NODE, pool="p", admission="a"),
    "BeginLunFence": lambda: fence_commands.BeginLunFence(node=NODE, pool="p"),
    "ReportLunFence": lambda: fence_commands.ReportLunFence(node=NODE, pool="p", admissions=()),
    "RecordVolumes": lambda: volume_commands.RecordVolumes(node=NODE, pool="p", admission="a", paths=()),
    "ReportVolumesEnded": lambda: volume_commands.ReportVolumesEnded(node=NODE, pool="p", volumes=()),
    "TakeTurn": lambda: volume_commands.TakeTurn(node=NODE, pool="p", admission="a"),
    "EndTurn": lambda: volume_commands.EndTurn(node=NODE, pool="p", number=1),
    "ReportUnlock": lambda: ReportUnlock(request="r", node=NODE),
    "ReportPoolEncryption": lambda: ReportPoolEncryption(name="p", node=NODE, host="h", host_key="file"),
    "ReportDiskWork": lambda: ReportDiskWork(operation="o", node=NODE),
    "ReportHostStep": lambda: ReportHostStep(node=NODE, step_index=0, result="done"),
    "RecordClients": lambda: RecordClients(node=NODE),
    "ReportFence": lambda: ReportFence(node=NODE, clients=()),
    "ReportClientsEnded": lambda: ReportClientsEnded(node=NODE),
    "ReportSharedPart": lambda: ReportSharedPart(vm="v", node=NODE, epoch=0),
    "ReplaceStandby": lambda: ReplaceStandby(vm="v", node=NODE),
    "ReplaceLostCopy": lambda: ReplaceLostCopy(vm="v", node=NODE, secret="sealed:1:x"),
    "FulfilProtection": lambda: FulfilProtection(vm="v", node=NODE, secret="sealed:1:x"),
    "GiveUpNewCopy": lambda: GiveUpNewCopy(vm="v", node=NODE, epoch=0, minutes=10),
    "ReportProtected": lambda: ReportProtected(vm="v", node=NODE, epoch=0),
    "ReportUnprotected": lambda: ReportUnprotected(vm="v", node=NODE, connected=False),
    "ReportDeadAfter": lambda: ReportDeadAfter(node=NODE, dead_after_ms=0),
    "ReportNetworkGap": lambda: ReportNetworkGap(node=NODE, silent_node="n2", gap_ms=500),
    "ReportQuorumLoss": lambda: ReportQuorumLoss(node=NODE, since_ms=0, now_ms=60_000, term_began_ms=0),
    "ReportAbsence": lambda: ReportAbsence(node=NODE, since_ms=1),
    "ForgetNetworkGaps": lambda: ForgetNetworkGaps(node=NODE),
    "CreateSelftestVm": lambda: selftest.CreateSelftestVm(run="r", node=NODE, target=NODE, pool="p", network="n"),
    "RestoreSelftestBackup": lambda: selftest.RestoreSelftestBackup(run="r", node=NODE, target=NODE, backup="b"),
    "ReportSelftestStep": lambda: selftest.ReportSelftestStep(
        run="r", node=NODE, number=0, step=Step(kind="node", state="passed")
    ),
    "EndSelftestPart": lambda: selftest.EndSelftestPart(run="r", node=NODE),
    "ReportHaSettings": lambda: ReportHaSettings(node=NODE, policy=Policy(armed=True)),
    "ReportNetworkOpen": lambda: ReportNetworkOpen(vm="v", node=NODE),
    "DecideFailover": lambda: DecideFailover(vm="v", node=NODE, epoch=0, disk="", connected=False, lease_left_ms=0),
    "DescribeMember": lambda: ReportMember(
        member="11111111-2222-7333-8444-555555555555", name="h1", address="192.0.2.10:1995", api="192.0.2.10:1996"
    ),
}


@pytest.mark.parametrize("name", REPORTS)
def test_report_for_another_node_is_refused_and_recorded(engine: Engine, name: str) -> None:
    engine.furnish()
    events = len(engine.rows("SELECT 1 FROM event"))
    tables = [row["name"] for row in engine.rows("SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name")]
    state = {"event", "request", "machine_state"}
    before = {table: engine.rows(f"SELECT * FROM {table}") for table in tables if table not in state}
    with pytest.raises(WrongNode) as caught:
        engine.run(REPORTS[name](), node="n2")
    assert caught.value.code == "not-your-row"
    (event,) = engine.rows("SELECT * FROM event ORDER BY log_index LIMIT -1 OFFSET ?", events)
    assert (event["kind"], event["noun"], event["subject_id"], event["node"]) == ("command.refused", "node", "n2", "n2")
    assert engine.event_texts("command.refused")[-1] == f"a report was rejected: {caught.value.detail}"
    assert event["fields"] == f'{{"command":"{name}"}}'
    assert {table: engine.rows(f"SELECT * FROM {table}") for table in before} == before
    assert first_broken_event(engine.reader_db) is None


def test_every_report_command_is_covered() -> None:
    report_commands = {name for name, kind in REGISTRY.commands.items() if kind.action.permission.endswith(".report")}
    reports = {name for name in report_commands if {"node", "member"} & set(REGISTRY.commands[name].__struct_fields__)}
    # Any node admits a new one with a token, and the leader reports which others it can reach.
    assert reports - {"AdmitMember", "ReportAway"} == set(REPORTS)


def test_other_refusals_leave_no_event(engine: Engine) -> None:
    engine.furnish()
    events = len(engine.rows("SELECT 1 FROM event"))
    with pytest.raises(Exception, match="an image named tiny already exists"):
        engine.run(
            RecordImage(
                name="tiny", node=NODE, source="upload", sha256="0" * 64, size_bytes=1, virtual_bytes=1, format="qcow2"
            )
        )
    assert len(engine.rows("SELECT 1 FROM event")) == events
