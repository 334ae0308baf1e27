"""What the database says about this node, for `doctor`."""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec

from girginosvm.core.errors import Problem
from girginosvm.core.host.vm_types import HostView
from girginosvm.core.ids import is_uuid
from girginosvm.core.texts.messages import Message
from girginosvm.daemon.api import settings_token
from girginosvm.daemon.diagnostics.shared_pool_facts import shared_pool_facts
from girginosvm.features.access.auth import service as auth
from girginosvm.features.access.center import certificates as center_certificates
from girginosvm.features.access.center import service as centers
from girginosvm.features.access.portal import acme as portal_acme
from girginosvm.features.access.portal import service as portal
from girginosvm.features.administration.cluster import verdicts
from girginosvm.features.administration.dcim.shared_risks import SharedRisk, find_shared_risks
from girginosvm.features.backup.check import records as backup_checks
from girginosvm.features.backup.cluster_restore.queries import count_missing
from girginosvm.features.backup.destination.records import confirms_first, current_key, waiting_key
from girginosvm.features.backup.policy.status import (
    LatePolicy,
    failing_policy_destinations,
    late_policies,
    own_disk_policies,
)
from girginosvm.features.backup.restore_test import records as restore_tests
from girginosvm.features.backup.second_site.queries import unready_sites
from girginosvm.features.cluster.membership import service as members
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.ha.failover.queries import all_protections
from girginosvm.features.monitoring.alert_channel.records import ChannelHealth, channel_health
from girginosvm.features.monitoring.diagnostics import facts
from girginosvm.features.network.firewall.size_limit import oversized_firewalls
from girginosvm.features.network.host_network.service import (
    leased_cluster_address,
    nested_vlans,
    own_devices,
    wanted_replication_address,
)
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.records import all_networks
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.replication.protection.service import is_without_copies
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.restore_pause import is_paused, is_rehearsal
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.vm.user_data import names_over_limit
from girginosvm.hypervisor import host_stats
from girginosvm.state.reader import Reader

_OLD_TOKEN_MS: Final = 180 * 86_400_000
_DAY_MS: Final = 86_400_000
_OVERDUE_INTERVALS: Final = 3  # a restart at the wrong moment lets a node miss one comparison


class DatabaseFacts(msgspec.Struct, frozen=True, kw_only=True):
    """What the tables say about this node. The defaults mean that they could not be read."""

    pools: tuple[facts.PoolReport, ...] = ()
    shared_pools: tuple[facts.SharedPool, ...] = ()
    pool_directories: tuple[str, ...] = ()
    comparison: facts.Comparison | None = None
    replication: facts.Replication | None = None
    replication_network: facts.ReplicationNetwork | None = None
    failover: facts.Failover | None = None
    shared_risks: tuple[SharedRisk, ...] | None = None
    vms_missing_since_restore: int | None = None
    is_rehearsal: bool = False
    vms_with_damaged_backups: tuple[str, ...] = ()
    vms_with_failed_backup_checks: tuple[str, ...] = ()
    vms_with_failed_restore_tests: tuple[str, ...] = ()
    vms_with_postponed_restore_tests: tuple[str, ...] = ()
    failed_networks: tuple[facts.Network, ...] | None = None
    networks_without_dns: tuple[str, ...] = ()
    oversized_firewalls: tuple[tuple[str, int], ...] = ()
    oversized_user_data: tuple[str, ...] = ()
    image_count: int | None = None
    missing_images: tuple[str, ...] = ()
    unknown_images: tuple[str, ...] = ()
    running_operations: tuple[facts.RunningOperation, ...] | None = None
    unreachable_nodes: tuple[str, ...] | None = None
    tokens_without_expiry: tuple[str, ...] | None = None
    late_policies: tuple[LatePolicy, ...] | None = None
    own_disk_policies: tuple[tuple[str, str], ...] = ()
    failing_destinations: tuple[tuple[Message, str], ...] = ()
    unready_sites: tuple[str, ...] = ()
    alert_channels: tuple[ChannelHealth, ...] | None = None
    token_weakness: str = ""
    center_bind: str = ""
    portal_bind: str = ""
    center_certificate: facts.CenterCertificate | None = None
    portal_certificate: facts.PortalCertificate | None = None
    recovery_key: facts.RecoveryKey | None = None
    old_keys: members.OldKeys = members.OldKeys()


def stored_facts(tables: DatabaseFacts) -> facts.Facts:
    """Return the facts for which the tables alone are enough."""
    return facts.Facts(
        comparison=tables.comparison,
        center_certificate=tables.center_certificate,
        portal_certificate=tables.portal_certificate,
        pools=tables.pools,
        shared_pools=tables.shared_pools,
        replication_network=tables.replication_network,
        failover=tables.failover,
        vms_missing_since_restore=tables.vms_missing_since_restore,
        is_rehearsal=tables.is_rehearsal,
        vms_with_damaged_backups=tables.vms_with_damaged_backups,
        vms_with_failed_backup_checks=tables.vms_with_failed_backup_checks,
        vms_with_failed_restore_tests=tables.vms_with_failed_restore_tests,
        vms_with_postponed_restore_tests=tables.vms_with_postponed_restore_tests,
        failed_networks=tables.failed_networks,
        networks_without_dns=tables.networks_without_dns,
        oversized_firewalls=tables.oversized_firewalls,
        oversized_user_data=tables.oversized_user_data,
        image_count=tables.image_count,
        missing_images=tables.missing_images,
        unknown_images=tables.unknown_images,
        running_operations=tables.running_operations,
        recovery_key=tables.recovery_key,
        old_keys=tables.old_keys.removed,
        old_keys_wait=tables.old_keys.waits,
        shared_risks=tables.shared_risks,
        late_policies=tables.late_policies,
        own_disk_policies=tables.own_disk_policies,
        failing_destinations=tables.failing_destinations,
        unready_sites=tables.unready_sites,
        alert_channels=tables.alert_channels,
        tokens_without_expiry=tables.tokens_without_expiry,
        token_weakness=tables.token_weakness,
    )


async def read_tables(context: NodeContext, *, is_routine: bool = False) -> DatabaseFacts:
    """Read them. Without a database, the defaults are returned: its own check reports the reason.

    A routine check leaves out what can only be a warning, and takes long to find among many VMs.
    """
    node, config = context.node, context.settings
    weakness = settings_token.find_weakness(config)

    def fetch(reader: Reader) -> DatabaseFacts:
        now_ms = context.log_clock.now_ms(reader.log_time_ms)
        files = images.local_images(reader, node)
        known = images.known_images(reader, node)
        portal_report = portal.get_report(reader, node)
        return DatabaseFacts(
            pools=tuple(
                facts.PoolReport(*msgspec.structs.astuple(pool)) for pool in storage.reported_pools(reader, node)
            ),
            pool_directories=storage.pool_directories(reader, node),
            replication=_replication_facts(reader, node),
            replication_network=replication_network_facts(reader, node, wanted_replication_address(context)),
            failover=_nested_node_facts(reader, host_stats.system_uuid()),
            failed_networks=tuple(facts.Network(name, why) for name, why in networks.network_problems(reader, node)),
            networks_without_dns=_networks_without_dns(reader, context),
            image_count=None if config.witness else len(files),
            missing_images=tuple(name for name, file in files if not context.image_path(file).exists()),
            unknown_images=tuple(
                str(file)
                for file in sorted(context.image_path("").glob("*.qcow2"))
                if is_uuid(file.stem) and file.stem not in known
            ),
            unreachable_nodes=nodes.unresponsive_nodes(reader),
            tokens_without_expiry=auth.tokens_without_expiry(reader, now_ms - _OLD_TOKEN_MS),
            token_weakness=weakness.text if weakness and settings_token.is_in_use(reader, config) else "",
            center_bind=centers.get_center(reader, node).bind,
            portal_bind=portal_report.bind if portal_report.state == "serving" else "",
            center_certificate=center_certificate_facts(reader, now_ms),
            portal_certificate=portal_certificate_facts(reader, now_ms),
            recovery_key=_recovery_key_facts(reader),
            old_keys=members.old_keys(reader),
        )

    try:
        if is_routine:
            return await context.read(fetch)
        tables = await context.read(lambda reader: _with_warnings(context, reader, fetch(reader)))
    except Problem:  # the database check reports the reason
        return DatabaseFacts()
    return msgspec.structs.replace(tables, oversized_user_data=await _oversized_user_data(context))


def _with_warnings(context: NodeContext, reader: Reader, tables: DatabaseFacts) -> DatabaseFacts:
    now_ms = context.log_clock.now_ms(reader.log_time_ms)
    return msgspec.structs.replace(
        tables,
        comparison=comparison_facts(reader, context.node, now_ms),
        vms_missing_since_restore=count_missing(reader) if is_paused(reader) else None,
        is_rehearsal=is_rehearsal(reader),
        vms_with_damaged_backups=backup_checks.vms_with_damage(reader),
        vms_with_failed_backup_checks=backup_checks.vms_with_failed_checks(reader),
        vms_with_failed_restore_tests=restore_tests.vms_with_failed_tests(reader),
        vms_with_postponed_restore_tests=restore_tests.vms_with_postponed_tests(reader),
        oversized_firewalls=oversized_firewalls(reader),
        shared_pools=shared_pool_facts(reader, context.node),  # they have alert rules of their own
        shared_risks=find_shared_risks(reader),
        late_policies=late_policies(reader),
        own_disk_policies=own_disk_policies(reader),
        failing_destinations=tuple((each.said, each.command) for each in failing_policy_destinations(reader)),
        unready_sites=unready_sites(reader, now_ms),
        alert_channels=channel_health(reader, now_ms),
        running_operations=tuple(
            facts.RunningOperation(
                operation.id,
                operation.kind,
                operation.subject,
                operation.step,
                max(0, now_ms - operation.since_ms) // 60_000,
            )
            for operation in operations.running_operations(reader, context.node)
            if operation.kind != "vm.drill"  # a comparison takes hours, and nothing waits for it
        ),
        failover=failover_facts(reader, host_stats.system_uuid()),
    )


async def with_host_network(found: facts.Facts, context: NodeContext) -> facts.Facts:
    """Add what the network devices of this host show."""
    try:
        without_card = (await own_devices(context)).without_card
        return msgspec.structs.replace(
            found,
            networks_without_card=tuple((each.network, each.bridge) for each in without_card),
            nested_vlans=await nested_vlans(context),
            leased_address=await leased_cluster_address(context),
        )
    except Problem:  # the check of the database or of the reconcilers reports the reason
        return found


def comparison_facts(reader: Reader, node: str, now_ms: int) -> facts.Comparison | None:
    """Return the last comparison of this node's database; None if the cluster has no other copy."""
    joined_ms = reader.mapping("SELECT id, at_ms FROM member WHERE state = 'member'")
    if len(joined_ms) < 2:
        return None
    all_verdicts = verdicts.load_verdicts(reader, now_ms)
    own = all_verdicts.get(node)
    if own is None:
        # From this time on, the node has had a partner.
        since_ms = max(joined_ms.get(node, now_ms), sorted(joined_ms.values())[1])
        sql = "SELECT 1 FROM comparison WHERE at_ms BETWEEN ? AND ?"
        is_overdue = reader.one(sql, (since_ms, now_ms - verdicts.REPORT_WAIT_MS)) is not None
    else:
        is_overdue = now_ms - own.at_ms > _OVERDUE_INTERVALS * verdicts.interval_ms(reader)
    return facts.Comparison(
        verdict=own,
        age_minutes=max(0, now_ms - own.at_ms) // 60_000 if own else 0,
        is_overdue=is_overdue,
        member_count=len(joined_ms),
        differing=tuple(sorted(verdict.name for verdict in all_verdicts.values() if verdict.state != "equal")),
    )


async def _oversized_user_data(context: NodeContext) -> tuple[str, ...]:
    """Return the VMs on this node whose user-data is over the limit. It is parsed outside the read of the database."""
    sql = "SELECT name, user_data FROM vm WHERE node = ? AND user_data <> '' ORDER BY name, id"
    try:
        rows = await context.read(lambda reader: reader.all(sql, (context.node,)))
        stored = [(row["name"], row["user_data"]) for row in rows]
        return await asyncio.to_thread(names_over_limit, stored, context.decrypt) if stored else ()
    except Problem:  # other checks report a database or a key that cannot be read
        return ()


def _recovery_key_facts(reader: Reader) -> facts.RecoveryKey | None:
    if (key := current_key(reader)) is None:
        return None
    known_to, is_rotating = members.removed_since(reader, key.created_index), waiting_key(reader) is not None
    return facts.RecoveryKey(bool(key.confirmed_at_ms), known_to, is_rotating, confirms_first(reader))


def _replication_facts(reader: Reader, node: str) -> facts.Replication | None:
    copies = replicas.names_of_vms_with_copy(reader, node)
    return facts.Replication(len(copies), replicas.names_of_separated_vms(reader, node)) if copies else None


async def separated_on_host(context: NodeContext, host: HostView) -> tuple[str, ...]:
    """Return the VMs whose copy on this node is stored as separated, or is not confirmed by the host as equal."""
    equal = {copy.vm for copy in host.copies or () if (copy.disk, copy.connection) == ("up-to-date", "connected")}

    def fetch(reader: Reader) -> tuple[str, ...]:
        sql = "SELECT vm.id, vm.name FROM replica r JOIN vm ON vm.id = r.vm WHERE r.node = ? ORDER BY vm.id"
        doubted = {
            name
            for vm, name in reader.mapping(sql, (context.node,)).items()
            if vm not in equal and not is_without_copies(reader, vm)
        }
        return tuple(sorted({*doubted, *replicas.names_of_separated_vms(reader, context.node)}))

    return await context.read(fetch)


def replication_network_facts(reader: Reader, node: str, address: str) -> facts.ReplicationNetwork | None:
    """Return how a node can use its setting ``replication_address``; None if that is empty."""
    if not address:
        return None
    others = reader.mapping(
        "SELECT m.name, ifnull(a.address, '') FROM member m LEFT JOIN replication_address a ON a.node = m.id "
        "WHERE witness = 0 AND m.id <> ? ORDER BY m.name",
        (node,),
    )
    outside = tuple(name for name, other in others.items() if not other or (":" in other) != (":" in address))
    return facts.ReplicationNetwork(address, address in nodes.addresses(reader, node), outside)


def failover_facts(reader: Reader, system_uuid: str) -> facts.Failover | None:
    """``system_uuid`` is that of this host. libvirt gives a guest the one of its domain."""
    vms = [vm for vm in all_protections(reader) if vm.state not in ("stopped", "paused")]
    if not vms:
        return None
    unprotected = tuple(vm.vm for vm in vms if vm.state != "protected")
    hosted_by = _hosting_node(reader, system_uuid)
    return facts.Failover(load_policy(reader).armed, len(vms) - len(unprotected), unprotected, hosted_by)


def _nested_node_facts(reader: Reader, system_uuid: str) -> facts.Failover | None:
    """Return the facts about failover only if this node is a VM of its own cluster."""
    return failover_facts(reader, system_uuid) if _hosting_node(reader, system_uuid) else None


def _hosting_node(reader: Reader, system_uuid: str) -> str:
    node = reader.value(
        "SELECT node FROM vm WHERE id = ?1 UNION SELECT node FROM vm_foreign WHERE id = ?1 ORDER BY node",
        (system_uuid,),
    )
    return nodes.node_name(reader, node) if node else ""


def center_certificate_facts(reader: Reader, now_ms: int) -> facts.CenterCertificate | None:
    """The certificate that all centers serve; None if they use those of the cluster's CA."""
    certificate, account = center_certificates.get_certificate(reader), center_certificates.get_account(reader)
    if certificate is None and account is None:
        return None
    problem = account.problem if account else ""
    if certificate is None:
        return facts.CenterCertificate(
            None, ends_soon=False, is_renewed=True, uncovered=(), known_to=(), problem=problem
        )
    hosts = center_certificates.public_hosts(reader)
    return facts.CenterCertificate(
        days_left=(certificate.valid_until_ms - now_ms) // _DAY_MS,
        ends_soon=certificate.ends_soon(now_ms),
        is_renewed=account is not None,
        uncovered=tuple(center_certificates.uncovered_hosts(hosts, certificate.names)),
        # The cluster replaces a certificate that it has ordered itself.
        known_to=members.removed_since(reader, certificate.created_index) if account is None else (),
        problem=problem,
    )


def portal_certificate_facts(reader: Reader, now_ms: int) -> facts.PortalCertificate | None:
    """The certificate of the tenant portal; None unless the cluster orders it."""
    plan = portal_acme.get_order_plan(reader)
    if plan is None:
        return None
    if plan.certificate is None:
        return facts.PortalCertificate(None, ends_soon=False, problem=plan.account.problem)
    days_left = (plan.certificate.valid_until_ms - now_ms) // _DAY_MS
    return facts.PortalCertificate(days_left, plan.certificate.ends_soon(now_ms), plan.account.problem)


def _networks_without_dns(reader: Reader, context: NodeContext) -> tuple[str, ...]:
    """Return the networks with IPv6 only for which neither ``--dns`` nor this host names a server with IPv6."""
    names = tuple(
        network.name
        for network in all_networks(reader)
        if network.gateway6 and not network.cidr and ":" not in network.dns and network.node in ("", context.node)
    )
    if not names or context.settings.witness or any(":" in server for server in context.host.facts.name_servers()):
        return ()
    return names
