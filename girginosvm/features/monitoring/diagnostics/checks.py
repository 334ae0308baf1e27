"""The doctor's checks. Each one turns facts, or rows of the database, into results with a state and advice."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from girginosvm.features.monitoring.diagnostics import cluster_checks as cluster
from girginosvm.features.monitoring.diagnostics import node_checks as node
from girginosvm.features.monitoring.diagnostics.alert_channel_checks import check_alert_channels
from girginosvm.features.monitoring.diagnostics.backup_policy_checks import check_backup_policies
from girginosvm.features.monitoring.diagnostics.center_backup_checks import check_center_backup
from girginosvm.features.monitoring.diagnostics.comparison_checks import check_comparison
from girginosvm.features.monitoring.diagnostics.facts import Facts, Situation
from girginosvm.features.monitoring.diagnostics.file_checks import check_files
from girginosvm.features.monitoring.diagnostics.messages import for_platform
from girginosvm.features.monitoring.diagnostics.physical_disk_checks import check_physical_disks
from girginosvm.features.monitoring.diagnostics.pool_checks import (
    check_encrypted_pools,
    check_guest_storage,
    check_shared_pools,
)
from girginosvm.features.monitoring.diagnostics.probe_checks import check_probes
from girginosvm.features.monitoring.diagnostics.rack_checks import check_racks
from girginosvm.features.monitoring.diagnostics.recovery_key_checks import check_recovery_key
from girginosvm.features.monitoring.diagnostics.replication_network_checks import (
    check_encryption,
    check_replication_network,
)
from girginosvm.features.monitoring.diagnostics.responses import Check, State
from girginosvm.features.monitoring.diagnostics.restore_checks import check_restore, check_second_sites
from girginosvm.features.monitoring.diagnostics.verification_checks import check_verification
from girginosvm.features.monitoring.diagnostics.vm_checks import check_vms


class Stored(NamedTuple):
    """A check that reads the database."""

    run: Callable[[Situation], list[Check]]
    is_routine: bool = True  # False: too slow for every minute, or an alert rule has the same subject
    judges_reports: bool = False  # while no report of a node can be stored, "ok" says nothing about the present
    otherwise: Callable[[Facts], list[Check]] = lambda _: []  # runs if the database cannot be read


CHECKS: Final[tuple[Callable[[Facts], list[Check]] | Stored, ...]] = (
    node.check_agent,
    cluster.check_raft,
    check_vms,
    cluster.check_lag,
    node.check_journal,
    node.check_database,
    Stored(check_comparison, is_routine=False),
    node.check_user_data,
    node.check_disk,
    check_physical_disks,
    node.check_certificates,
    Stored(cluster.check_center_certificate),
    Stored(cluster.check_portal_certificate),
    Stored(cluster.check_cluster_key, otherwise=cluster.check_key_age),
    check_center_backup,
    Stored(check_recovery_key),
    cluster.check_clock,
    node.check_hypervisor,
    node.check_selinux,
    node.check_apparmor,
    check_files,
    node.check_shutdown,
    node.check_orphan_domains,
    Stored(node.check_pools, judges_reports=True),
    Stored(check_encrypted_pools, is_routine=False, judges_reports=True),
    Stored(check_shared_pools, is_routine=False, judges_reports=True),
    check_guest_storage,
    Stored(node.check_replication),
    Stored(check_replication_network),
    check_encryption,
    Stored(cluster.check_failover, judges_reports=True),
    Stored(check_racks, is_routine=False),
    check_probes,
    Stored(node.check_networks, judges_reports=True),
    node.check_kernel_tables,
    node.check_images,
    node.check_ports,
    Stored(node.check_host_firewall, is_routine=False),
    Stored(node.check_operations, is_routine=False, judges_reports=True),
    Stored(check_restore, is_routine=False),
    Stored(check_second_sites, is_routine=False),
    Stored(check_verification, is_routine=False),
    Stored(cluster.check_nodes, judges_reports=True),
    cluster.check_releases,
    Stored(cluster.check_tokens),
    Stored(check_backup_policies, is_routine=False, judges_reports=True),
    Stored(check_alert_channels, is_routine=False, judges_reports=True),
    node.check_reconcilers,
    node.check_settings,
)
_SEVERITY: Final[dict[State, int]] = {"fail": 0, "warn": 1, "ok": 2}


def run_checks(found: Situation | Facts) -> list[Check]:
    """Return the results of all checks, the worst first, otherwise in the order of ``CHECKS``.

    Pass only the facts if the database cannot be read. The check of the database then reports the reason.
    """
    facts = found if isinstance(found, Facts) else found.facts
    results: list[Check] = []
    unknown = []
    for check in CHECKS:
        if not isinstance(check, Stored):
            results += check(facts)
        elif isinstance(found, Facts):
            results += check.otherwise(facts)
        elif check.is_routine or not found.is_routine:
            for result in check.run(found):
                if result.state == "ok" and facts.host is not None and check.judges_reports:
                    unknown.append(result.name)
                else:
                    results.append(result)
    if unknown:
        results.append(cluster.unknown_results(unknown))
    results = [for_platform(result, facts.platform) for result in results]
    return sorted(results, key=lambda result: _SEVERITY[result.state])


def worst_state(results: Iterable[Check]) -> State:
    """The state of the worst result; ok if there is none."""
    return min((result.state for result in results), key=lambda state: _SEVERITY[state], default="ok")
