"""Runs every command of every feature, with refusals, repeats and expiry. Its log is the golden log of a release.

Every command must occur in one of its parts. ``make golden`` records the log.
"""

from __future__ import annotations

from girginosvm import __version__
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.core.parsing.units import GIB
from girginosvm.features.administration.cluster.backfills import ContinueBackfill
from girginosvm.features.administration.cluster.commands import InitCluster, RaiseFeatureLevel, StoreKeyFingerprint
from girginosvm.features.administration.event.commands import PruneHistory, SetRetention
from girginosvm.features.cluster.node.commands import (
    ReportNode,
    ReportRelease,
)
from girginosvm.features.storage.pool.commands import (
    AddPool,
)
from girginosvm.features.vm.vm.power import StartVm
from tests.support.feature_engine import FACTS, NODE, Engine
from tests.support.log_recorder import LogRecorder
from tests.support.recorded_alert_channels import record_alert_channels
from tests.support.recorded_alerts import record_alerts
from tests.support.recorded_backup_copies import record_backup_copies, record_final_deletions
from tests.support.recorded_backup_policies import record_backup_policies, record_expired_backups
from tests.support.recorded_balancing import record_balancing
from tests.support.recorded_center_backups import record_center_backups
from tests.support.recorded_checklist import record_checklist
from tests.support.recorded_customers import record_customers
from tests.support.recorded_devices import record_devices
from tests.support.recorded_disk_owners import record_disk_owners
from tests.support.recorded_encryption import record_encryption
from tests.support.recorded_exports import record_exports
from tests.support.recorded_grants import record_grants
from tests.support.recorded_guest_probes import record_guest_probes
from tests.support.recorded_host_packages import record_host_packages
from tests.support.recorded_host_runs import record_host_runs
from tests.support.recorded_imports import record_imports
from tests.support.recorded_lun_access import record_lun_access
from tests.support.recorded_lun_pools import record_lun_pools
from tests.support.recorded_mail import record_mail
from tests.support.recorded_membership import record_centers, record_members, record_recovery
from tests.support.recorded_networks import record_hosting_networks
from tests.support.recorded_offers import record_offers
from tests.support.recorded_orders import record_orders
from tests.support.recorded_passkeys import record_passkeys
from tests.support.recorded_pauses import record_pauses
from tests.support.recorded_placement import record_migrations, record_nodes
from tests.support.recorded_placement_rules import record_placement_rules
from tests.support.recorded_plans import record_plans
from tests.support.recorded_pool_disks import record_pool_disks
from tests.support.recorded_portal import record_portal
from tests.support.recorded_processors import record_processors
from tests.support.recorded_quorum_losses import record_quorum_losses
from tests.support.recorded_racks import record_racks
from tests.support.recorded_recoveries import record_recoveries
from tests.support.recorded_recovery_keys import record_recovery_keys
from tests.support.recorded_resources import record_images, record_networks, record_storage
from tests.support.recorded_restore import record_cluster_restore
from tests.support.recorded_scripts import record_scripts
from tests.support.recorded_shared_pools import record_shared_pools
from tests.support.recorded_sign_ins import record_sign_ins
from tests.support.recorded_sizes import record_sizes
from tests.support.recorded_start_order import record_start_order
from tests.support.recorded_storage_health import record_storage_health
from tests.support.recorded_takeovers import record_takeovers
from tests.support.recorded_tenants import record_tenants
from tests.support.recorded_updates import record_updates
from tests.support.recorded_usage import record_usage
from tests.support.recorded_users import record_users
from tests.support.recorded_vm_backups import record_vm_backups
from tests.support.recorded_vm_changes import record_vm_changes
from tests.support.recorded_vm_defaults import record_vm_defaults
from tests.support.recorded_vms import new_vm, record_unmanaged_vms, record_vms

DAY_MS = 24 * 3600 * 1000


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
        record_encryption,
        record_nodes,
        record_racks,
        record_sizes,
        record_migrations,
        record_balancing,
        record_unmanaged_vms,
        record_disk_owners,
        record_vm_changes,
        record_guest_probes,
        record_devices,
        record_start_order,
        record_placement_rules,
        record_scripts,
        record_offers,
        record_usage,
        record_orders,
        record_storage_health,
        record_host_packages,
        record_alerts,
        record_final_deletions,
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
        record_passkeys,
        record_recovery,
        record_center_backups,
        record_updates,
        record_host_runs,
        record_recovery_keys,
        record_alert_channels,
        record_mail,
        record_quorum_losses,
        record_checklist,
        record_grants,
        record_vm_defaults,
        record_pauses,
        record_shared_pools,
        record_lun_pools,
        record_pool_disks,
        record_expiry,
        record_expired_backups,
        record_backup_copies,
        record_recoveries,
        record_takeovers,
        record_lun_access,
        record_cluster_restore,
    )
    for record_section in sections:
        record_section(log)


def record_cluster(log: LogRecorder) -> None:
    log.expect_refusal("image-missing", new_vm(log))
    log.run(InitCluster(pool_path="/var/lib/girginosvm/storage"))
    log.expect_refusal("founded", InitCluster(pool_path="/elsewhere"))
    log.run(StoreKeyFingerprint(mark="a" * 64))
    log.run(StoreKeyFingerprint(mark="a" * 64))
    log.expect_refusal("cluster-key-damaged", StoreKeyFingerprint(mark="b" * 64))
    log.run(ReportNode(node=NODE, name="h1", facts=FACTS))
    log.run(ReportNode(node="n2", name="h2", facts=FACTS, reserve_bytes=GIB), node="n2")
    log.expect_refusal("not-your-row", ReportNode(node="n2", name="h2", facts=FACTS))
    log.run(ReportNode(node=NODE, name="h1", facts=FACTS, has_lost_kvm=True, drbd_version=9))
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
    assert "availability.1" in list(iter(lambda: log.run(ContinueBackfill())["step"], ""))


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
    for _ in range(2):  # one entry deletes only a limited number
        log.run(PruneHistory(events_before_ms=now_ms))
    assert log.run(PruneHistory(events_before_ms=now_ms))["events"] == 0
    assert log.run(SetRetention(event_days=730)) == {"event_days": 730, "operation_days": 90}
