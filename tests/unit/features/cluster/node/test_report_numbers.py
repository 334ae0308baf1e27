"""Reports have numbers, so that a late one never overwrites a newer one, also after a restart."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from girginosvm.core.action import Command
from girginosvm.core.backup.destination_jobs import MeasuredDestination
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import PreconditionFailed
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.network_types import PinViolation
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.messages import Message
from girginosvm.daemon.agent.reporter import Reporter
from girginosvm.features.access.center.commands import ReportCenter
from girginosvm.features.access.portal.commands import ReportPortal
from girginosvm.features.backup.destination.commands import RemoveDestination, StoreDestination
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.reports import ReportContact, ReportDestination
from girginosvm.features.cluster.node.commands import ReportNode, ReportRelease
from girginosvm.features.cluster.processor.commands import ReportProcessor
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.network.arpguard.commands import PinGateway, ReportViolations
from girginosvm.features.network.firewall.commands import FirewallReport, ReportFirewalls, SetPreset
from girginosvm.features.network.network.commands import ReportNetwork
from girginosvm.features.registry import REGISTRY
from girginosvm.features.replication.replica.reports import ReportReplica
from girginosvm.features.storage.image.commands import ReportImage
from girginosvm.features.storage.image.iso_files import ReportIsoFile
from girginosvm.features.storage.pool.commands import RemovePool, ReportPool
from girginosvm.features.storage.shared_pool.reports import PoolFigures, ReportSharedPool
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.reports import ReportUnmanagedVms, ReportVm
from girginosvm.hypervisor.fake.processors import PROCESSOR
from tests.support.feature_engine import FACTS, NODE, Engine
from tests.support.recorded_devices import report_gpu
from tests.support.shared_pools import pool_command

# Not numbered: trust only grows, the leader repeats its reports on reachability, and disks are measured and deleted
# once.
# Migrations and orders have a number of their own.
UNNUMBERED = {
    "ReportTask",  # names the log index of its request
    "ReportReplicationAddress",  # is repeated until the database has it
    "ReportBusyLevel",  # is repeated until the database has it
    "ReportEncryption",  # names its generation, and is repeated until the database has it
    "ReportRestoredDisks",  # names the log index of its request
    "ReportDiskCopied",  # names the log index of its request
    "ReportStandbySnapshot",  # names the log index of its request
    "ReportDiskChange",  # names its change and its step
    "ReportVmBackup",  # names its backup
    "ReportVmBackupDeletion",  # is sent by the only node that deletes the backup
    "ReportBackupCheck",  # names its operation
    "ReportCenterBackup",  # names its backup and the state that it ends
    "ReportMissingArchives",  # only removes rows, and an archive that is copied again has another ID
    "ReportLostBackups",  # never makes a backup intact, and makes the check due that corrects it
    "ReportVmRecords",  # each record has its own time, and one that is wrongly missing is only written again
    "ReportBackupCopy",  # names its operation, and is ignored while that holds another backup
    "ReportLocalArchives",  # is repeated until the database has it
    "ReportNodeUpdate",  # names its check or its turn
    "ReportHostStep",  # names the log index of its step
    "ReportDiskWork",  # names its operation, and only the first one counts
    "ReportDigests",  # names the log index of its comparison
    "ReportSelftestStep",  # a result is never replaced by the beginning of its step
    "ReportScan",  # names the log index of its request
    *("ReportFence", "ReportClientsEnded"),  # the state of a client never goes back
    "ReportLunClaimed",  # names its revision, and only the first one counts
    "ReportLunFence",  # names its admissions, whose state never goes back
    "ReportVolumesEnded",  # names the log index of each row
    "ReportLunPaths",  # is repeated until the database has it
    "ReportPoolEncryption",  # is repeated until the database has it
    "ReportUnlock",  # names its request, and only the first one counts
    "ReportSharedPart",  # has an epoch, and is repeated until the database agrees
    "ReportProtected",  # has an epoch
    "ReportUnprotected",  # is always safe
    "ReportHaSettings",  # is repeated until the database has it
    "ReportNetworkOpen",  # only the first one counts
    "ReportDeadAfter",  # is repeated until the database has it
    "ReportNetworkGap",  # the longest one counts
    "ReportQuorumLoss",  # only the first one counts
    "ReportAbsence",  # only adds a time of which nothing is known
    "ReportGuestProbe",  # is repeated until the database has it
    "ReportUefiVariables",  # has a generation, and is repeated until the database has it
    "ReportTpm",  # has a generation, and is repeated until the database has it
    "ReportImport",  # names the log index of its request, and its pass
    "ReportDrill",  # names the log index of its request
    "ReportAnnouncement",  # names the request that it answers
    "ReportPoolSurvey",  # is repeated until the database has it
    "ReportUnusedDisks",  # is repeated until the database has it
    "ReportAcceptance",  # names the log index of its request
    "ReportAdoptedVm",  # is sent once
    "ReportStartWait",  # is only shown, names its generation, and the node keeps the wait by itself
    "ReportStartWithoutQuorum",  # only the first one counts
    "ReportOldGuest",  # only the first one counts
    "ReportKeptCopy",  # only the first one counts
    "ReportCauses",  # names the log index that it is based on
    "ReportAlertDelivery",  # names its delivery, and is ignored after the end of that
    "ReportAlertChannel",  # the next attempt corrects it
    "ReportMail",  # names its attempt
    "ReportFindings",  # is repeated until the database has it
    "ReportStorageHealth",  # is repeated until the database has it
    "ReportPackages",  # is repeated until the database has it
    "ReportLostUplinks",  # is repeated until the database has it
    "ReportTraffic",  # adds to a sum, so the order does not matter
    "ReportVoters",  # is repeated until the database has it
    "ReportMigrationStep",
    "ReportTargetReady",
    "ReportLeftover",
    "ReportChallengePort",
    "ReportAcmeFailure",
    "ReportInstallation",
    "ReportCopyEnded",
    "ReportTrust",
    "ReportAway",
    "ReportDisk",
    "ReportDiskSizes",
    "ReportReplicaRemoved",
}


@pytest.fixture
def vm(engine: Engine) -> str:
    image = engine.furnish()
    ids = {noun: engine.rows(f"SELECT id FROM {noun}")[0]["id"] for noun in ("network", "pool")}
    return str(engine.run(CreateVm(name="web", image=image, **ids))["vm"])


def pool(engine: Engine) -> str:
    return str(engine.rows("SELECT id FROM pool")[0]["id"])


def domain(name: str) -> ObservedDomain:
    return ObservedDomain(id=name, name=name, managed=False, power=PowerState.RUNNING)


Says = Callable[[Engine, str, int, int], Command]
SUBJECTS: dict[str, tuple[Says, str]] = {
    "ReportVm": (
        lambda engine, vm, value, n: ReportVm(vm=vm, node=NODE, state="running", reboots=value, sequence=n),
        "SELECT reboots AS value FROM vm_found",
    ),
    "ReportPool": (
        lambda engine, vm, value, n: ReportPool(
            pool=pool(engine), node=NODE, capacity_bytes=9, free_bytes=value, allocated_bytes=0, sequence=n
        ),
        "SELECT free_bytes AS value FROM pool_found",
    ),
    "ReportPortal": (
        lambda engine, vm, value, n: ReportPortal(node=NODE, state="serving", bind=f"192.0.2.1:{value}", sequence=n),
        "SELECT CAST(substr(bind, 11) AS INTEGER) AS value FROM portal_found",
    ),
    "ReportCenter": (
        lambda engine, vm, value, n: ReportCenter(node=NODE, bind=f"192.0.2.1:{value}", sequence=n),
        "SELECT CAST(substr(bind, 11) AS INTEGER) AS value FROM center_found",
    ),
    "ReportNode": (
        lambda engine, vm, value, n: ReportNode(node=NODE, name="h1", facts=FACTS, reserve_bytes=value, sequence=n),
        "SELECT reserve_bytes AS value FROM node",
    ),
    "ReportRelease": (
        lambda engine, vm, value, n: ReportRelease(node=NODE, release="0", level=value, sequence=n),
        "SELECT level AS value FROM node_release",
    ),
    "ReportHostDevices": (
        lambda engine, vm, value, n: report_gpu(str(value), n),
        "SELECT CAST(address AS INTEGER) AS value FROM host_device",
    ),
    "ReportProcessor": (
        lambda engine, vm, value, n: ReportProcessor(
            node=NODE, processor=replace(PROCESSOR, vendor=str(value)), sequence=n
        ),
        "SELECT CAST(processor ->> 'vendor' AS INTEGER) AS value FROM node_processor",
    ),
    "ReportNetwork": (
        lambda engine, vm, value, n: ReportNetwork(
            network=engine.rows("SELECT id FROM network")[0]["id"], node=NODE, problem=str(value), sequence=n
        ),
        "SELECT CAST(problem AS INTEGER) AS value FROM network_problem",
    ),
    "ReportForeign": (
        lambda engine, vm, value, n: ReportUnmanagedVms(
            node=NODE, domains=tuple(domain(str(one)) for one in range(value)), sequence=n
        ),
        "SELECT count(*) AS value FROM vm_foreign",
    ),
    "ReportIsoFile": (
        lambda engine, vm, value, n: ReportIsoFile(node=NODE, file="a.iso", problem=str(value), sequence=n),
        "SELECT CAST(problem AS INTEGER) AS value FROM iso_file",
    ),
    "ReportImage": (
        lambda engine, vm, value, n: ReportImage(
            image=engine.rows("SELECT id FROM image")[0]["id"],
            node=NODE,
            state="failed",
            problem_code="x",
            problem=str(value),
            sequence=n,
        ),
        "SELECT CAST(problem AS INTEGER) AS value FROM image_copy",
    ),
}


def report_replica(engine: Engine, vm: str, value: int, number: int) -> Command:
    """A report on a VM's replicated disks, which are created first."""
    if not engine.rows("SELECT 1 FROM replica"):
        engine.run(ReportNode(node="n2", name="h2", facts=FACTS), node="n2")
        space = {"capacity_bytes": 100 * GIB, "free_bytes": 100 * GIB, "allocated_bytes": 0}
        engine.run(ReportPool(pool=pool(engine), node="n2", **space), node="n2")
        engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
        engine.run(CreateReplicas(vm=vm, secret="sealed:1:x"))
    state = {"is_primary": True, "disk": "up-to-date", "connection": "connected"}
    return ReportReplica(vm=vm, node=NODE, synced_percent=value, sequence=number, **state)


def report_firewall(engine: Engine, vm: str, value: int, number: int) -> Command:
    engine.run(SetPreset(vm=vm, name="web"))
    return ReportFirewalls(node=NODE, firewalls=(FirewallReport(vm, value),), sequence=number)


def report_violation(engine: Engine, vm: str, value: int, number: int) -> Command:
    network = engine.rows("SELECT id FROM network")[0]["id"]
    if not engine.rows("SELECT 1 FROM pin"):
        engine.run(PinGateway(bridge=network, ip="192.168.196.1", macs=("02:00:00:00:00:01",)))
    violation = PinViolation(engine.rows("SELECT id FROM pin")[0]["id"], str(value), "02:00:00:00:00:02")
    return ReportViolations(node=NODE, violations=(violation,), sequence=number)


def report_destination(engine: Engine, vm: str, value: int, number: int) -> Command:
    if not engine.rows("SELECT 1 FROM destination"):
        engine.run(StoreDestination(name="nas", settings=DestinationSettings(kind="local", path="/srv/nas")))
    row, space = get_destination(engine.reader, "nas"), MeasuredDestination(value, None)
    return ReportDestination(id=row.id, node=NODE, revision=row.revision, space=space, sequence=number)


def report_contact(engine: Engine, vm: str, value: int, number: int) -> Command:
    known = report_destination(engine, vm, value, number)
    values = {"fault": "full", "problem": Message(str(value)), "sequence": number}
    return ReportContact(id=known.id, node=NODE, revision=known.revision, **values)


def report_shared_pool(engine: Engine, vm: str, value: int, number: int) -> Command:
    (row,) = engine.rows("SELECT pool FROM shared_pool") or [engine.run(pool_command())]
    figures = PoolFigures(capacity_bytes=9, free_bytes=value)
    return ReportSharedPool(pool=row["pool"], node=NODE, revision=1, figures=figures, sequence=number)


SUBJECTS["ReportSharedPool"] = (report_shared_pool, "SELECT free_bytes AS value FROM shared_pool")
SUBJECTS["ReportDestination"] = (report_destination, "SELECT used_bytes AS value FROM destination_space")
SUBJECTS["ReportContact"] = (report_contact, "SELECT CAST(problem ->> 'code' AS INT) AS value FROM destination_contact")
SUBJECTS["ReportFirewalls"] = (report_firewall, "SELECT revision AS value FROM firewall_found")
SUBJECTS["ReportViolations"] = (report_violation, "SELECT CAST(port AS INTEGER) AS value FROM pin_violation")
SUBJECTS["ReportReplica"] = (report_replica, "SELECT synced_percent AS value FROM replica_found")


@pytest.mark.parametrize("report", SUBJECTS)
def test_late_report_does_not_overwrite_newer_one(engine: Engine, vm: str, report: str) -> None:
    says, sql = SUBJECTS[report]
    for value, number in ((1, 7), (2, 9)):
        engine.run(says(engine, vm, value, number))
    for late in (8, 9):
        with pytest.raises(PreconditionFailed) as caught:
            engine.run(says(engine, vm, 3, late))
        assert caught.value.code == "report-late"
    assert engine.rows(sql)[0]["value"] == 2
    engine.run(says(engine, vm, 4, 10))
    assert engine.rows(sql)[0]["value"] == 4


def test_every_report_of_changing_state_has_a_number() -> None:
    reports = {name for name, kind in REGISTRY.commands.items() if name.startswith("Report")}
    numbered = {name for name in reports if "sequence" in REGISTRY.commands[name].__struct_fields__}
    # It is compared with the number that has begun the last copy of its request; see test_backup_copy_reports.py.
    assert numbered == {*SUBJECTS, "ReportCopyTarget"}
    assert reports - numbered == UNNUMBERED


def test_subjects_are_numbered_independently(engine: Engine, vm: str) -> None:
    engine.run(SUBJECTS["ReportPool"][0](engine, vm, 5, 9))
    engine.run(SUBJECTS["ReportVm"][0](engine, vm, 1, 8))
    assert [engine.rows(SUBJECTS[one][1])[0]["value"] for one in ("ReportPool", "ReportVm")] == [5, 1]


def test_deleted_subject_leaves_no_number(engine: Engine, vm: str) -> None:
    engine.run(SUBJECTS["ReportVm"][0](engine, vm, 0, 1))
    engine.run(SUBJECTS["ReportPool"][0](engine, vm, 5, 2))
    engine.run(DestroyVm(vm=vm, purge=True, force=True))
    engine.run(ReportVm(vm=vm, node=NODE, state="gone", observed_generation=2, sequence=3))
    engine.run(SUBJECTS["ReportVm"][0](engine, vm, 1, 2))  # a late report on a deleted VM
    engine.run(RemovePool(pool=pool(engine)))
    engine.run(report_destination(engine, vm, 1, 4))
    engine.run(RemoveDestination(destination=get_destination(engine.reader, "nas").id))
    assert engine.rows("SELECT * FROM report") == []


async def test_numbers_continue_after_a_restart(engine: Engine, vm: str) -> None:
    said: list[int] = []

    async def say(command: Any) -> object:
        said.append(command.sequence)
        return engine.run(command)

    for _ in range(3):  # three lives of the agent, each after an entry of its own
        engine.run(ReportNode(node=NODE, name="h1", facts=FACTS))
        voice = Reporter(say)
        voice.start(engine.machine.applied_index())
        for value in range(3):
            await voice.report(SUBJECTS["ReportVm"][0](engine, vm, value, 0))
    assert said == sorted(set(said))
    assert len(said) == 9
