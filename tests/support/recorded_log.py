"""Runs every command of every feature, with refusals, repeats and expiry. Its log is the golden log of a release.

Every command must occur here. ``make golden`` records the log.
"""

from __future__ import annotations

from typing import Any

import msgspec

from girginosvm import __version__
from girginosvm.core.access import Actor, Role
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.core.host.host_types import DiskSpec, ObservedDomain, ObservedNic, PowerState
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.messages import message
from girginosvm.features.access.auth import commands as auth
from girginosvm.features.access.auth import sessions as auth_sessions
from girginosvm.features.access.auth import token_commands as auth_tokens
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.administration.batch.commands import MigrateVms
from girginosvm.features.administration.cluster.backfills import ContinueBackfill
from girginosvm.features.administration.cluster.commands import InitCluster, RaiseFeatureLevel, StoreKeyFingerprint
from girginosvm.features.administration.event.commands import PruneHistory, SetRetention
from girginosvm.features.cluster.node.commands import (
    BeginMaintenance,
    CordonNode,
    EndMaintenance,
    ReportNode,
    ReportReachability,
    ReportRelease,
    SetFailureDomain,
    UncordonNode,
)
from girginosvm.features.cluster.operation.commands import FailOperation
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork, ReportNetwork
from girginosvm.features.storage.image.commands import PullImage, RecordImage, RemoveImage, ReportImage
from girginosvm.features.storage.pool.acceptance import AcceptPool, ReportAcceptance
from girginosvm.features.storage.pool.commands import (
    AddPool,
    DeleteDisk,
    ForgetDisk,
    ImportDisk,
    RemovePool,
    ReportDisk,
    ReportPool,
)
from girginosvm.features.vm.migration.commands import CancelMigration, MigrateVm
from girginosvm.features.vm.migration.evacuation import BringVmBack, MoveVmAway
from girginosvm.features.vm.migration.reports import (
    CompleteMigration,
    EndMigration,
    ReportLeftover,
    ReportMigrationStep,
    ReportTargetReady,
)
from girginosvm.features.vm.vm.adopted_disks import AdoptedDisk, ReportAdoptedVm
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.desired_state import REQUEST_TIMEOUT_MS
from girginosvm.features.vm.vm.options import VmOptions
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.features.vm.vm.queries import ShowVm
from girginosvm.features.vm.vm.reports import ExpireRequest, ReportDiskSizes, ReportUnmanagedVms, ReportVm
from tests.support.feature_engine import ADMIN, FACTS, NODE, Engine
from tests.support.log_recorder import ADA, HASH, LogRecorder
from tests.support.recorded_alert_channels import record_alert_channels
from tests.support.recorded_alerts import record_alerts
from tests.support.recorded_backup_policies import record_backup_policies, record_expired_backups
from tests.support.recorded_center_backups import record_center_backups
from tests.support.recorded_customers import record_customers
from tests.support.recorded_disk_owners import record_disk_owners
from tests.support.recorded_exports import record_exports
from tests.support.recorded_guest_probes import record_guest_probes
from tests.support.recorded_imports import record_imports
from tests.support.recorded_membership import record_centers, record_members, record_recovery
from tests.support.recorded_networks import record_hosting_networks
from tests.support.recorded_offers import record_offers
from tests.support.recorded_plans import record_plans
from tests.support.recorded_portal import record_portal
from tests.support.recorded_processors import record_processors
from tests.support.recorded_quorum_losses import record_quorum_losses
from tests.support.recorded_racks import record_racks
from tests.support.recorded_recovery_keys import record_recovery_keys
from tests.support.recorded_replicas import record_replicas
from tests.support.recorded_restore import record_cluster_restore
from tests.support.recorded_scripts import record_scripts
from tests.support.recorded_sign_ins import record_sign_ins
from tests.support.recorded_sizes import record_sizes
from tests.support.recorded_storage_health import record_storage_health
from tests.support.recorded_tenants import record_tenants
from tests.support.recorded_updates import record_updates
from tests.support.recorded_usage import record_usage
from tests.support.recorded_vm_backups import record_vm_backups
from tests.support.recorded_vm_changes import record_vm_changes

TAGS = tuple("abcdefgh")
DAY_MS = 24 * 3600 * 1000
BOB = Actor("session", "bob", "bob@example.org", Role.ADMIN, "192.0.2.9")


def record_log(engine: Engine) -> None:
    """Run all commands, in a fixed order."""
    log = LogRecorder(engine)
    sections = (
        record_cluster,
        record_storage,
        record_networks,
        record_images,
        record_hosting_networks,
        record_vms,
        record_nodes,
        record_racks,
        record_sizes,
        record_migrations,
        record_unmanaged_vms,
        record_disk_owners,
        record_vm_changes,
        record_guest_probes,
        record_scripts,
        record_offers,
        record_usage,
        record_storage_health,
        record_alerts,
        record_backup_policies,
        record_vm_backups,
        record_exports,
        record_imports,
        record_plans,
        record_customers,
        record_processors,
        record_users,
        record_sign_ins,
        record_members,
        record_centers,
        record_portal,
        record_tenants,
        record_recovery,
        record_center_backups,
        record_updates,
        record_recovery_keys,
        record_alert_channels,
        record_quorum_losses,
        record_expiry,
        record_expired_backups,
        record_cluster_restore,
    )
    for record_section in sections:
        record_section(log)


def record_cluster(log: LogRecorder) -> None:
    log.expect_refusal("image-missing", _create_vm(log))
    log.run(InitCluster(pool_path="/var/lib/girginosvm/storage"))
    log.expect_refusal("founded", InitCluster(pool_path="/elsewhere"))
    log.run(StoreKeyFingerprint(mark="a" * 64))
    log.run(StoreKeyFingerprint(mark="a" * 64))
    log.expect_refusal("cluster-key-damaged", StoreKeyFingerprint(mark="b" * 64))
    log.run(ReportNode(node=NODE, name="h1", facts=FACTS))
    log.run(ReportNode(node="n2", name="h2", facts=FACTS, reserve_bytes=GIB), node="n2")
    log.expect_refusal("not-your-row", ReportNode(node="n2", name="h2", facts=FACTS))
    log.run(ReportNode(node=NODE, name="h1", facts=FACTS, has_lost_kvm=True))
    log.run(ReportNode(node=NODE, name="h1", facts=FACTS, reserve_bytes=2 * GIB))
    log.expect_refusal("node-name-taken", ReportNode(node="n3", name="h1", facts=FACTS), node="n3")
    for release in ("0.0.9", __version__):
        log.run(ReportRelease(node=NODE, release=release, level=HIGHEST_SUPPORTED))
    log.expect_refusal(
        "not-your-row", ReportRelease(node=NODE, release=__version__, level=HIGHEST_SUPPORTED + 1), node="n2"
    )
    log.expect_refusal(
        "level-passed", RaiseFeatureLevel(level=HIGHEST_SUPPORTED, voters=(NODE,), reached=(NODE,), steps=())
    )
    log.expect_refusal(
        "level-held", RaiseFeatureLevel(level=HIGHEST_SUPPORTED + 1, voters=(NODE,), reached=(NODE,), steps=())
    )
    assert log.run(ContinueBackfill()) == {"step": ""}


def record_storage(log: LogRecorder) -> None:
    log.run(AddPool(name="fast", path="/srv/fast", reserve_percent=10), actor=ADA, key="pool-1")
    log.run(AddPool(name="fast", path="/srv/fast", reserve_percent=10), actor=ADA, key="pool-1")
    log.expect_refusal("pool-exists", AddPool(name="fast", path="/srv/other"))
    log.expect_refusal("path-odd", AddPool(name="odd", path="/srv/../etc"))
    log.expect_refusal("path-reserved", AddPool(name="odd", path="/etc/ssh"))
    log.expect_refusal("pool-location", AddPool(name="odd"))
    log.run(AddPool(name="thin", volume_group="vg0", thin_pool="tp0"))
    log.run(AddPool(name="shared", path="/srv/fast"))
    log.run(AddPool(name="spare", path="/srv/spare"))
    for name, problem in (("default", ""), ("fast", "read-only file system"), ("fast", ""), ("thin", "")):
        log.run(_report_pool(log, name, problem=problem))
    log.expect_refusal("not-your-row", _report_pool(log, "fast"), node="n2")
    accept = AcceptPool(pool=log.id("pool", "spare"), node=NODE)
    log.expect_refusal("pool-healthy", accept)
    log.run(_report_pool(log, "spare", problem="/srv/spare is not mounted", problem_code="pool-unavailable"))
    log.run(accept, actor=ADA)
    request = log.engine.rows("SELECT created_index FROM pool_acceptance")[0]["created_index"]
    log.run(ReportAcceptance(pool=accept.pool, node=NODE, request=request))
    log.run(accept)
    log.run(RemovePool(pool=log.id("pool", "spare")), actor=ADA)
    log.expect_refusal("pool-missing", RemovePool(pool="none"))


def record_networks(log: LogRecorder) -> None:
    log.run(AddNetwork(name="office", bridge="br-office", cidr="192.0.2.0/29", gateway="192.0.2.1", dns=("192.0.2.1",)))
    log.run(AddNetwork(name="plain", bridge="br-plain", mtu=9000))
    log.expect_refusal("network-exists", AddNetwork(name="office", bridge="br-new"))
    inside = {"cidr": "198.51.100.0/255.255.255.0", "gateway": "198.51.100.9"}
    lab = log.run(AddNetwork(name="lab", kind="nat", bridge="br-lab", **inside))["network"]
    log.expect_refusal("network-taken", AddNetwork(name="lab2", kind="nat", bridge="br-lab2", **inside))
    for problem in ("198.51.100.0/24 overlaps 198.51.0.0/16, which the host reaches through eth0", ""):
        log.run(ReportNetwork(network=lab, node=NODE, problem=problem))
    log.expect_refusal("not-your-row", ReportNetwork(network=lab, node="n2"))
    log.expect_refusal("network-invalid", AddNetwork(name="bad", bridge="br-bad", cidr="192.0.2.0/33"))
    log.run(RemoveNetwork(network=log.id("network", "plain")))
    log.expect_refusal("network-missing", RemoveNetwork(network="none"))


def record_images(log: LogRecorder) -> None:
    log.run(_record_image("tiny", state="ready"))
    log.expect_refusal("image-exists", _record_image("tiny"))
    log.expect_refusal("not-looked-up", PullImage(name="debian-12"))
    pulled = log.run(_record_image("debian", signed=True, source="https://mirror.example"))["image"]
    log.expect_refusal("image-pulling", _create_vm(log, image=pulled))
    log.run(ReportImage(image=pulled, node=NODE, state="ready", virtual_bytes=3 * GIB))
    broken = log.run(_record_image("broken"))["image"]
    log.run(ReportImage(image=broken, node=NODE, state="failed", problem_code="digest", problem="it is another file"))
    log.run(_record_image("broken"))
    replaced = log.id("image", "broken")
    log.run(RemoveImage(image=replaced))
    log.run(ReportImage(image=replaced, node=NODE, state="gone"))
    log.expect_refusal("not-your-row", ReportImage(image=replaced, node="n2", state="gone"))


def record_vms(log: LogRecorder) -> None:
    create_web = _create_vm(log, disk_gb=10, ssh_keys=("ssh-ed25519 AAAA ada",), tags=TAGS)
    web = log.run(create_web, actor=ADA, key="web")["vm"]
    assert log.run(create_web, actor=ADA, key="web")
    log.expect_refusal("name-taken", _create_vm(log))
    log.expect_refusal("disk-too-small", _create_vm(log, name="small", image=log.id("image", "debian"), disk_gb=1))
    log.expect_refusal("memory-short", _create_vm(log, name="huge", memory_mb=1024 * 1024))
    log.expect_refusal("pool-full", _create_vm(log, name="wide", disk_gb=60000))
    log.expect_refusal(
        "address-outside", _create_vm(log, name="far", network=log.id("network", "office"), address="198.51.100.1")
    )
    for n in range(5):
        log.run(_create_vm(log, name=f"office{n}", network=log.id("network", "office"), full_copy=n == 4))
    log.expect_refusal("addresses-exhausted", _create_vm(log, name="office5", network=log.id("network", "office")))
    log.report_vm(web, "stopped", step="building its disk")
    log.report_vm(web, "stopped", step="bridge br0 is not ready", step_message=message("step.bridge", bridge="br0"))
    log.report_vm(web, "running", reason="booted", observed_generation=1, acceleration="tcg")
    log.report_vm(web, "running", reason="booted", observed_generation=1, acceleration="tcg", agent=True)
    versions = tuple(log.engine.reader.row_version(table, column, web) for table, column in ShowVm.etag_rows)
    log.expect_refusal("report-late", ReportVm(vm=web, node=NODE, state="stopped", sequence=1))
    log.run(RebootVm(vm=web), actor=ADA, seen=versions)
    log.expect_refusal("etag-mismatch", RebootVm(vm=web), actor=ADA, seen=versions)
    log.report_vm(web, "running", observed_generation=2, reboots=1)
    log.run(StopVm(vm=web, force=True, after_s=30))
    operation = log.run(StartVm(vm=web))["operation"]
    log.run(FailOperation(operation=operation), actor=ADA)
    log.report_vm(web, "crashed", problem_code="qemu-died", problem="QEMU was killed", failed_generation=4)
    log.expect_refusal("vm-running", DestroyVm(vm=web))
    log.run(StopVm(vm=web, graceful=True))
    log.expect_refusal("vm-off", RebootVm(vm=web))
    log.expect_refusal("image-in-use", RemoveImage(image=log.id("image", "tiny")))
    _record_vm_removal(log, web)


def _record_retained_disks(log: LogRecorder) -> None:
    vm = log.id("vm", "office1")
    log.run(DestroyVm(vm=vm, force=True))
    log.report_vm(vm, "gone", observed_generation=2)
    disk = log.engine.rows("SELECT id FROM disk_kept")[0]["id"]
    for problem in ("volume-failed", ""):
        log.run(DeleteDisk(disk=disk), actor=ADA)
        log.expect_refusal("disk-deleting", ForgetDisk(disk=disk))
        log.run(ReportDisk(disk=disk, node=NODE, problem_code=problem, problem="Input/output error" if problem else ""))
    log.run(ReportDisk(disk=disk, node=NODE))
    kept = ImportDisk(
        node=NODE, path="/srv/fast/old.qcow2", pool="fast", size_bytes=GIB, image="", vm_name="old", at_ms=1
    )
    log.run(kept)
    log.expect_refusal("disk-brought", kept)


def _record_vm_removal(log: LogRecorder, web: str) -> None:
    log.run(DestroyVm(vm=web, force=True))
    log.expect_refusal("vm-doomed", StartVm(vm=web))
    log.report_vm(web, "gone", observed_generation=6)
    log.expect_refusal("vm-missing", StartVm(vm=web))
    kept = log.engine.rows("SELECT id FROM disk_kept")[0]["id"]
    log.run(ForgetDisk(disk=kept), actor=ADA)
    log.expect_refusal("disk-missing", ForgetDisk(disk=kept))
    _record_retained_disks(log)
    purged = log.id("vm", "office0")
    log.run(DestroyVm(vm=purged, purge=True, force=True))
    log.report_vm(purged, "gone", observed_generation=2)
    log.expect_refusal("network-in-use", RemoveNetwork(network=log.id("network", "office")))
    log.expect_refusal("pool-in-use", RemovePool(pool=log.id("pool", "default")))


def record_nodes(log: LogRecorder) -> None:
    """Placement on two nodes, and what administrators set on nodes."""
    log.run(_report_pool(log, "default", node="n2"), node="n2")
    log.run(SetFailureDomain(node="n2", domain="rack2"), actor=ADA)
    log.run(SetFailureDomain(node=NODE, domain="rack1"))
    log.run(SetFailureDomain(node=NODE, domain=""))
    first = log.run(_create_vm(log, name="db1", anti_affinity="db"))["node"]
    assert {first, log.run(_create_vm(log, name="db2", anti_affinity="db"))["node"]} == {NODE, "n2"}
    log.expect_refusal("group-apart", _create_vm(log, name="db3", anti_affinity="db"))
    log.run(CordonNode(node=NODE), actor=ADA)
    log.run(BeginMaintenance(node="n2"), actor=ADA)
    log.expect_refusal("node-cordoned", _create_vm(log, name="db3"))
    log.run(EndMaintenance(node="n2"))
    assert log.run(_create_vm(log, name="pinned", node="n2"))["node"] == "n2"
    tiny = log.id("image", "tiny")
    failure = {"problem_code": "node-unreachable", "problem": "h1 is not reached", "state": "failed"}
    log.run(ReportImage(image=tiny, node="n2", sequence=1, **failure), node="n2")
    log.run(ReportImage(image=tiny, node="n2", state="ready", sequence=2), node="n2")
    log.expect_refusal("report-late", ReportImage(image=tiny, node="n2", sequence=1, **failure), node="n2")
    log.expect_refusal("node-cordoned", _create_vm(log, name="db3", node=NODE))
    log.run(UncordonNode(node=NODE))
    log.expect_refusal("node-missing", CordonNode(node="n9"))
    log.run(ReportReachability(node="n2", away=True))
    log.expect_refusal("node-unheard", _create_vm(log, name="lost", node="n2"))
    log.run(ReportReachability(node="n2", away=False), node="n2")
    log.advance_time(200_000)
    log.expect_refusal("node-unheard", _create_vm(log, name="late", node="n2"))
    old_facts = msgspec.structs.replace(FACTS, firmwares=("bios",))
    log.run(ReportNode(node=NODE, name="h1", facts=old_facts, reserve_bytes=2 * GIB))
    log.expect_refusal("firmware-missing", _create_vm(log, name="late", firmware="uefi", node=NODE))
    vm = log.engine.rows("SELECT id FROM vm WHERE name IN ('db1', 'db2') AND node = ?", NODE)[0]["id"]
    log.run(StopVm(vm=vm))
    for _ in range(2):
        log.run(ExpireRequest(vm=vm, node=NODE, generation=2))
        log.advance_time(REQUEST_TIMEOUT_MS)
    assert log.engine.rows("SELECT power, generation FROM vm WHERE id = ?", vm) == [{"power": "on", "generation": 3}]


def record_migrations(log: LogRecorder) -> None:
    """One that fails, and one that is completed."""
    log.run(ReportNode(node="n2", name="h2", facts=FACTS), node="n2")
    vm = log.run(_create_vm(log, name="mover", node=NODE))["vm"]
    log.expect_refusal("vm-off", MigrateVm(vm=vm))
    log.report_vm(vm, "running", observed_generation=1)
    log.expect_refusal("same-node", MigrateVm(vm=vm, target=NODE))
    log.run(MigrateVm(vm=vm), actor=ADA)
    log.expect_refusal("vm-migrating", StopVm(vm=vm))
    log.run(CancelMigration(vm=vm), actor=ADA)
    log.run(
        EndMigration(
            vm=vm, node=NODE, generation=1, problem_code="migration-cancelled", problem="the migration was cancelled"
        )
    )
    log.expect_refusal("migration-missing", CancelMigration(vm=vm))
    log.report_vm(vm, "running", observed_generation=2)
    log.expect_refusal("leftover-exists", MigrateVm(vm=vm))
    log.run(ReportLeftover(vm=vm, node="n2", generation=1), node="n2")
    log.run(_report_pool(log, "thin", node="n2"), node="n2")
    log.run(MigrateVm(vm=vm, target="n2", pool=log.id("pool", "thin")))
    log.run(ReportMigrationStep(vm=vm, node="n2", generation=2, step=message("step.bridge", bridge="br0")), node="n2")
    log.run(ReportTargetReady(vm=vm, node="n2", generation=2, port=49152), node="n2")
    log.expect_refusal("not-your-row", CompleteMigration(vm=vm, node=NODE, generation=2), node="n2")
    log.run(CompleteMigration(vm=vm, node=NODE, generation=2))
    log.run(ReportVm(vm=vm, node="n2", state="running", observed_generation=3), node="n2")
    log.run(ReportLeftover(vm=vm, node=NODE, generation=2))
    _record_evacuation(log, vm)


def _record_evacuation(log: LogRecorder, vm: str) -> None:
    """The VM is on n2, which is evacuated, and returns."""
    log.run(ReportNode(node=NODE, name="h1", facts=FACTS, reserve_bytes=2 * GIB))
    log.expect_refusal("evacuation-over", MoveVmAway(vm=vm, node="n2"), node="n2")
    log.run(BeginMaintenance(node="n2"), actor=ADA)
    log.run(MoveVmAway(vm=vm, node="n2"), node="n2")
    log.run(ReportTargetReady(vm=vm, node=NODE, generation=3, port=49152))
    log.run(CompleteMigration(vm=vm, node="n2", generation=3), node="n2")
    log.report_vm(vm, "running", observed_generation=4)
    log.run(ReportLeftover(vm=vm, node="n2", generation=3), node="n2")
    log.run(EndMaintenance(node="n2"))
    log.run(BringVmBack(vm=vm, node="n2"), node="n2")
    log.run(
        EndMigration(vm=vm, node=NODE, generation=4, problem_code="libvirt-refused", problem="the connection was lost")
    )
    log.run(ReportLeftover(vm=vm, node="n2", generation=4), node="n2")
    log.report_vm(vm, "running", observed_generation=5)
    log.run(MigrateVms(vms=(vm,)))
    log.run(
        EndMigration(vm=vm, node=NODE, generation=5, problem_code="libvirt-refused", problem="the connection was lost")
    )
    log.expect_refusal("evacuation-over", BringVmBack(vm=vm, node="n2"), node="n2")
    log.run(ReportLeftover(vm=vm, node="n2", generation=5), node="n2")
    log.report_vm(vm, "running", observed_generation=6)
    record_replicas(log, vm, log.id("pool", "fast"))


def record_unmanaged_vms(log: LogRecorder) -> None:
    unmanaged = ObservedDomain(
        id="11111111-2222-4333-8444-555555555555",
        name="mail",
        managed=False,
        power=PowerState.RUNNING,
        vcpu=2,
        memory_bytes=GIB,
        disks=(DiskSpec("/srv/mail.qcow2", "qcow2", "vda"),),
        nics=(ObservedNic("52:54:00:aa:bb:cc", "virbr7", "vnet3"),),
    )
    log.run(ReportUnmanagedVms(node=NODE, domains=(unmanaged,)))
    log.run(ReportUnmanagedVms(node="n2", domains=(unmanaged,)), node="n2")
    log.expect_refusal("foreign-missing", AdoptVm(vm="99999999-2222-4333-8444-555555555555"))
    log.expect_refusal("foreign-twice", AdoptVm(vm=unmanaged.id))
    log.run(AdoptVm(vm=unmanaged.id, name="post", node=NODE), actor=ADA)
    log.expect_refusal("vm-exists", AdoptVm(vm=unmanaged.id, name="copy"))
    log.run(ReportDiskSizes(vm=unmanaged.id, node=NODE, sizes=((0, 5 * GIB),)))
    log.run(ReportUnmanagedVms(node=NODE, domains=()))
    managed = msgspec.structs.replace(
        unmanaged,
        id="22222222-2222-4333-8444-555555555555",
        name="back-22222222",
        managed=True,
        generation=7,
        disks=(DiskSpec("/srv/back.qcow2", "qcow2", "vda"),),
        nics=(),
    )
    log.run(ReportUnmanagedVms(node="n2", domains=(unmanaged, managed)), node="n2")
    log.run(AdoptVm(vm=managed.id, name="back"), actor=ADA)
    disk = AdoptedDisk(number=0, size_bytes=GIB, pool=log.id("pool", "default"), path="/srv/back.qcow2")
    for options in (None, VmOptions(instance=1)):
        log.run(ReportAdoptedVm(vm=managed.id, node="n2", disks=(disk,), options=options), node="n2")
    log.run(ReportUnmanagedVms(node="n2", domains=(unmanaged,)), node="n2")


def record_users(log: LogRecorder) -> None:
    log.run(auth.CreateFirstAdministrator(email="admin@local", password=HASH))
    log.expect_refusal("administrator-exists", auth.CreateFirstAdministrator(email="b@local", password=HASH))
    bob = log.run(auth.CreateUser(email="Bob@example.org", password=HASH), actor=ADA)["user"]
    log.expect_refusal("user-exists", auth.CreateUser(email="bob@example.org", password=HASH))
    log.run(auth.SetPassword(user=bob, password=HASH + "2", must_change=False))
    for _ in range(2):
        log.run(auth_sessions.RecordSignInAttempt(email="bob@example.org", address="192.0.2.9"))
    checked = digest(HASH + "2")
    session = auth_sessions.OpenSession(user=bob, token_hash="a" * 64, address="192.0.2.9", checked=checked)
    log.run(session)
    log.expect_refusal("sign-in-failed", msgspec.structs.replace(session, checked=digest(HASH)))
    log.expect_refusal("refresh-too-early", auth_sessions.RotateSession(token_hash="a" * 64, new_hash="b" * 64))
    log.advance_time(8 * 3600 * 1000 - 60_000)
    log.run(auth_sessions.RotateSession(token_hash="a" * 64, new_hash="b" * 64))
    _record_lockouts(log, bob)
    replace = auth_sessions.ReplacePassword(
        user=bob, password=HASH, checked=checked, token_hash="e" * 64, address="2001:db8::9"
    )
    log.run(replace)
    log.expect_refusal("password-wrong", replace)
    log.run(auth_sessions.CloseSession(token_hash="e" * 64))
    log.run(auth_tokens.RecordToken(name="bobs", role="admin", token_hash="f" * 64), actor=BOB)
    token_actor = Actor("token", log.id("token", "bobs"), "bobs", Role.ADMIN, "192.0.2.9")
    log.run(auth.DisableUser(user=bob, keep_tokens=True))
    log.expect_refusal("own-account", auth.EnableUser(user=bob), actor=token_actor)
    assert log.run(auth.DisableUser(user=bob))["tokens"] == ["bobs"]
    log.expect_refusal("sign-in-failed", session)
    log.run(auth.EnableUser(user=bob))
    log.expect_refusal(
        "last-administrator", auth.DisableUser(user=log.engine.rows("SELECT id FROM user ORDER BY role")[0]["id"])
    )
    token = log.run(auth_tokens.RecordToken(name="billing", role="operator", token_hash="c" * 64, days=90))["token"]
    log.expect_refusal("name-reserved", auth_tokens.RecordToken(name="root", role="viewer", token_hash="d" * 64))
    log.expect_refusal("token-exists", auth_tokens.RecordToken(name="billing", role="viewer", token_hash="d" * 64))
    log.run(auth_tokens.RevokeToken(token=token), actor=ADMIN)


def _record_lockouts(log: LogRecorder, bob: str) -> None:
    for email in ("bob@example.org", "nobody@example.org"):
        for _ in range(10):
            log.run(auth_sessions.RecordSignInAttempt(email=email, address="2001:db8::9"))
        log.expect_refusal("locked-out", auth_sessions.RecordSignInAttempt(email=email, address="2001:db8::a"))
    log.run(auth.UnlockUser(user=bob))


def record_expiry(log: LogRecorder) -> None:
    """After a day, results of requests are deleted, and older request ids are refused."""
    old_request = log.engine.rows("SELECT request_id FROM request ORDER BY request_id LIMIT 1")[0]["request_id"]
    log.advance_time(DAY_MS + 1)
    log.run(AddPool(name="late", path="/srv/late"))
    log.expect_refusal("stale-request", AddPool(name="later", path="/srv/later"), request_id=old_request)
    log.expect_refusal("request-id-invalid", StartVm(vm="x"), request_id="no id")
    now_ms = log.engine.now_ms
    assert log.run(PruneHistory(events_before_ms=now_ms, operations_before_ms=now_ms)) == {"events": 0, "operations": 0}
    log.advance_time(3 * DAY_MS)
    pruned = log.run(PruneHistory(events_before_ms=now_ms, operations_before_ms=now_ms))
    assert pruned["events"] > 20
    assert pruned["operations"] > 5
    log.run(PruneHistory(events_before_ms=now_ms))  # one entry deletes only a limited number
    assert log.run(PruneHistory(events_before_ms=now_ms))["events"] == 0
    assert log.run(SetRetention(event_days=730)) == {"event_days": 730, "operation_days": 90}


def _report_pool(log: LogRecorder, pool: str, **fields: Any) -> ReportPool:
    size = 200 * GIB
    options = {"node": NODE} | fields
    return ReportPool(pool=log.id("pool", pool), capacity_bytes=size, free_bytes=size, allocated_bytes=0, **options)


def _record_image(name: str, **fields: Any) -> RecordImage:
    options = {"source": "upload", "format": "qcow2", "virtual_bytes": GIB, "size_bytes": 1} | fields
    return RecordImage(name=name, node=NODE, sha256="0" * 64, **options)


def _create_vm(log: LogRecorder, **fields: Any) -> CreateVm:
    options = {"name": "web01"} | fields
    for noun, name in (("image", "tiny"), ("network", "default"), ("pool", "default")):
        rows = log.engine.rows(f"SELECT id FROM {noun} WHERE name = ?", name)
        options.setdefault(noun, rows[0]["id"] if rows else "none")
    return CreateVm(**options)
