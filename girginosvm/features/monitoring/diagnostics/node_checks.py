"""Checks of this node itself: journal, database, disks, certificates, VMs, pools, networks and settings."""

from __future__ import annotations

from typing import Final

from girginosvm.core.parsing.units import GIB, MIB, format_size
from girginosvm.core.texts.stored_messages import decode_value
from girginosvm.features.cluster.operation.service import running_operations
from girginosvm.features.monitoring.diagnostics.facts import (
    AppArmor,
    Certificate,
    Facts,
    FileSystem,
    OrphanDomain,
    Situation,
)
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check, State
from girginosvm.features.network.firewall.size_limit import oversized_firewalls
from girginosvm.features.network.network.records import all_networks
from girginosvm.features.network.network.service import network_problems
from girginosvm.features.replication.replica.service import names_of_separated_vms, names_of_vms_with_copy
from girginosvm.features.storage.pool.service import PoolReport, reported_pools
from girginosvm.features.storage.pool_encryption.records import key_states

SLOW_FLUSH_MS: Final = 500
STALLED_FLUSH_MS: Final = 3_000  # by then a leader steps down
MAX_JOURNAL_BYTES: Final = 2 * GIB
MAX_WAL_BYTES: Final = 512 * MIB
MIN_FREE_INODES: Final = 100
CA_EXPIRY_DAYS: Final = 60
SERVER_EXPIRY_DAYS: Final = 25  # it is renewed 30 days before its end
OPERATION_LATE_MINUTES: Final = 15
FULL_TABLE_PERCENT: Final = 80
_MAX_LISTED_ORPHANS: Final = 5


def check_agent(facts: Facts) -> list[Check]:
    """The agent answers. Only reported if it does not."""
    return [check_result("agent", "fail", "agent.away", "agent", why=facts.agent_error)] if facts.agent_error else []


def check_journal(facts: Facts) -> list[Check]:
    """The disk of the Raft log accepts writes, and fast enough."""
    journal = facts.journal
    if journal is None:
        return []
    if journal.error:
        return [check_result("journal", "fail", "journal.trouble", "journal.trouble", why=journal.error)]
    if journal.current_flush_ms >= STALLED_FLUSH_MS:
        seconds = round(journal.current_flush_ms / 1000)
        return [check_result("journal", "fail", "journal.hung", "journal.slow", seconds=seconds)]
    if journal.slowest_flush_ms >= SLOW_FLUSH_MS:
        return [check_result("journal", "warn", "journal.slow", "journal.slow", ms=journal.slowest_flush_ms)]
    if journal.disk_bytes > MAX_JOURNAL_BYTES:
        return [check_result("journal", "warn", "journal.large", "journal.large", size=format_size(journal.disk_bytes))]
    results = []
    if journal.truncated_bytes:
        results.append(check_result("journal", "ok", "journal.cut", bytes=journal.truncated_bytes))
    size, ms = format_size(journal.used_bytes), journal.slowest_flush_ms
    return [*results, check_result("journal", "ok", "journal.ok", size=size, files=journal.segments, ms=ms)]


def check_database(facts: Facts) -> list[Check]:
    """The database is intact, and so is the hash chain of the event log."""
    database = facts.database
    if database is None:
        return []
    size = format_size(database.size_bytes + database.wal_bytes)
    if database.error:
        result = check_result("database", "fail", "database.fault", "database.damaged", why=database.error)
    elif database.wal_bytes > MAX_WAL_BYTES:
        wal_size = format_size(database.wal_bytes)
        result = check_result("database", "warn", "database.wal", "database.wal", size=wal_size)
    elif database.incomplete_reason:
        result = check_result("database", "ok", "database.unfinished", size=size, why=database.incomplete_reason)
    else:
        result = check_result("database", "ok", "database.ok", size=size)
    if database.event_log_error:
        return [result, check_result("history", "fail", "history.broken", "history", why=database.event_log_error)]
    if database.event_count:
        return [result, check_result("history", "ok", "history.ok", count=database.event_count)]
    return [result]


def check_user_data(facts: Facts) -> list[Check]:
    """No VM has user-data from an earlier release that would be refused today."""
    if not facts.oversized_user_data:
        return []
    names = {"names": ", ".join(facts.oversized_user_data), "name": facts.oversized_user_data[0]}
    return [check_result("database", "warn", "database.large-user-data", "database.large-user-data", **names)]


def check_disk(facts: Facts) -> list[Check]:
    """Each file system that the node writes to has free space."""
    return [_check_file_system(file_system) for file_system in facts.file_systems]


def _check_file_system(file_system: FileSystem) -> Check:
    where, directory = _join_directories(file_system.directories), file_system.directories[0]
    inodes = file_system.free_inodes
    if inodes is not None and inodes < MIN_FREE_INODES:
        return check_result("disk", "fail", "disk.inodes", "disk", count=inodes, where=where, place=directory)
    state: State = "ok"
    if file_system.free_bytes < 64 * MIB:
        state = "fail"
    elif file_system.free_bytes < GIB or file_system.free_bytes * 20 < file_system.capacity_bytes:
        state = "warn"
    values: dict[str, str | int] = {
        "free": format_size(file_system.free_bytes),
        "all": format_size(file_system.capacity_bytes),
        "where": where,
        "place": directory,
    }
    return check_result("disk", state, "disk.room", "" if state == "ok" else "disk", **values)


def _join_directories(directories: tuple[str, ...]) -> str:
    """``/a/b, /a/c`` as ``/a (b, c)``."""
    parents = sorted({directory.rpartition("/")[0] for directory in directories})
    if len(parents) > 1:
        return ", ".join(directories)
    return f"{parents[0]} ({', '.join(directory.rpartition('/')[2] for directory in directories)})"


def check_certificates(facts: Facts) -> list[Check]:
    """The certificates are readable and do not end soon."""
    return [_check_certificate(certificate) for certificate in facts.certificates]


def _check_certificate(certificate: Certificate) -> Check:
    kind, days_left = certificate.kind, certificate.days_left
    advice = f"certificate.{kind}"
    if certificate.problem:
        code = f"certificate.{kind}-unreadable"
        return check_result(
            "certificate", "fail", code, "certificate.file", why=certificate.problem, path=certificate.path
        )
    if days_left <= 0:
        return check_result("certificate", "fail", f"certificate.{kind}-ended", advice, days=-days_left)
    if days_left <= (CA_EXPIRY_DAYS if kind == "ca" else SERVER_EXPIRY_DAYS):
        return check_result("certificate", "warn", f"certificate.{kind}-ends", advice, days=days_left)
    return check_result("certificate", "ok", f"certificate.{kind}-ok", age=certificate.age_days, days=days_left)


def check_hypervisor(facts: Facts) -> list[Check]:
    """libvirt and QEMU work, and guests have hardware acceleration."""
    hypervisor = facts.hypervisor
    if hypervisor is None:
        return []
    if hypervisor.problem:
        return [check_result("libvirt", "fail", "libvirt.problem", "libvirt", why=hypervisor.problem)]
    if not hypervisor.libvirt:
        return [check_result("libvirt", "fail", "libvirt.away", "libvirt")]
    if not hypervisor.qemu:
        return [check_result("libvirt", "fail", "libvirt.qemu", "libvirt.qemu")]
    versions = {"libvirt": hypervisor.libvirt, "qemu": hypervisor.qemu}
    reason = decode_value(hypervisor.acceleration_reason, "acceleration")
    if hypervisor.lacks_kvm:
        state: State = "fail" if hypervisor.has_lost_kvm else "warn"
        return [check_result("libvirt", state, "libvirt.kvm-lost", "libvirt.kvm-lost", why=reason)]
    if hypervisor.acceleration != "kvm":
        return [check_result("libvirt", "warn", "libvirt.tcg", "libvirt.tcg", **versions, why=reason)]
    return [check_result("libvirt", "ok", "libvirt.ok", **versions)]


def check_replication(situation: Situation) -> list[Check]:
    """DRBD works, also after the next boot, and the copies of disks are equal."""
    db, state = situation.db, situation.facts.replication
    if state is None or not (copies := names_of_vms_with_copy(db, situation.node)):
        return []
    results = []
    if state.problem:
        results.append(check_result("replication", "fail", "replication.problem", "replication", why=state.problem))
    elif state.next_boot_problem:
        why = state.next_boot_problem
        results.append(check_result("replication", "warn", "replication.next-boot", "replication", why=why))
    separated = names_of_separated_vms(db, situation.node) if state.separated is None else state.separated
    if names := ", ".join(separated):
        results.append(check_result("replication", "warn", "replication.separated", "replication", names=names))
    return results or [check_result("replication", "ok", "replication.ok", count=len(copies))]


def check_kernel_tables(facts: Facts) -> list[Check]:
    """The tables of connections and of neighbours are so large that no guest can fill them, and have room."""
    results = []
    for table in facts.kernel_tables:
        name, size, used = table.parameter, table.size, table.used or 0
        if size < table.needed:
            code, wanted = "tables.small", table.needed
        elif used * 100 >= size * FULL_TABLE_PERCENT:
            code, wanted = "tables.full", 2 * size
        else:
            continue
        results.append(
            check_result("network", "warn", code, "tables.raise", name=name, size=size, used=used, wanted=str(wanted))
        )
    return results or ([check_result("network", "ok", "tables.ok")] if facts.kernel_tables else [])


def check_selinux(facts: Facts) -> list[Check]:
    """SELinux lets VMs use their directories."""
    if facts.wrong_labels is None:
        return []
    results = [
        check_result(
            "selinux",
            "fail",
            "selinux.label",
            # The package's policy module knows the directories of a node, but not those of further pools.
            "selinux.fixed" if "/girginosvm/" in label.path else "selinux.pool",
            path=label.path,
            type=label.type,
            expected=label.expected_type,
        )
        for label in facts.wrong_labels
    ]
    return results or [check_result("selinux", "ok", "selinux.ok")]


def check_apparmor(facts: Facts) -> list[Check]:
    """AppArmor confines each guest, and lets it use its own files and sockets."""
    return [] if facts.apparmor is None else judge_apparmor(facts.apparmor)


def judge_apparmor(found: AppArmor) -> list[Check]:
    """Return the results of the check of AppArmor. ``selftest --host`` shows them, too."""
    if not found.is_enabled:
        return [check_result("apparmor", "warn", "apparmor.off", "apparmor.boot")]
    if not found.is_used_by_libvirt:
        return [check_result("apparmor", "warn", "apparmor.unused", "apparmor.libvirt")]
    results = [
        check_result("apparmor", "fail", "apparmor.rules", "apparmor.reinstall", path=path)
        for path in found.missing_rules
    ]
    if found.unconfined:
        names = ", ".join(found.unconfined[:5]) + (", ..." if found.unconfined[5:] else "")
        results.append(check_result("apparmor", "warn", "apparmor.unconfined", "apparmor.restart", names=names))
    if found.denied:
        results.append(check_result("apparmor", "warn", "apparmor.denied", "apparmor.log", denial=found.denied[-1]))
    return results or [check_result("apparmor", "ok", "apparmor.ok")]


def check_shutdown(facts: Facts) -> list[Check]:
    """Guests are shut down with the host, and only girginosvm starts them again."""
    units = facts.shutdown_units
    if units is None:
        return []
    results = [] if units.is_active else [check_result("shutdown", "warn", "shutdown.inactive", "shutdown.start")]
    if units.libvirt_guests is not None:
        on_shutdown, on_boot = units.libvirt_guests
        if on_shutdown != "shutdown" or on_boot == "start":
            values = {"shutdown": on_shutdown, "boot": on_boot}
            results.append(check_result("shutdown", "warn", "shutdown.libvirt-guests", "shutdown.other", **values))
    return results or [check_result("shutdown", "ok", "shutdown.ok")]


def check_orphan_domains(facts: Facts) -> list[Check]:
    """Every domain of the cluster on this host belongs here.

    An orphaned one has no node that manages it, and may run on another host at the same time. It is only reported,
    neither started nor stopped.
    """
    if facts.orphan_domains is None:
        return []
    if not facts.orphan_domains:
        return [check_result("machines", "ok", "machines.ok")]
    results = [_describe_orphan(domain) for domain in facts.orphan_domains[:_MAX_LISTED_ORPHANS]]
    more = len(facts.orphan_domains) - len(results)
    if more:
        results.append(check_result("machines", "warn", "machines.more", "machines.more", count=more))
    return results


def _describe_orphan(orphan: OrphanDomain) -> Check:
    state: State = "fail" if orphan.is_running else "warn"
    if orphan.expected_node:
        code = "machines.twice" if orphan.is_running else "machines.elsewhere"
        return check_result(
            "machines", state, code, code, domain=orphan.domain, id=orphan.id, name=orphan.expected_node
        )
    code = "machines.unknown" if orphan.is_running else "machines.unknown-off"
    return check_result("machines", state, code, code, domain=orphan.domain, id=orphan.id)


def check_pools(situation: Situation) -> list[Check]:
    """Every pool is available and has more free space than its reserve. Another check reports the locked ones."""
    locked = {state.name for state in key_states(situation.db) if state.node == situation.node and state.is_locked}
    return [_check_pool(pool) for pool in reported_pools(situation.db, situation.node) if pool.name not in locked]


def _check_pool(pool: PoolReport) -> Check:
    if pool.problem:
        return check_result("pool", "fail", "pool.problem", "pool", name=pool.name, why=pool.problem)
    values: dict[str, str | int] = {
        "name": pool.name,
        "free": format_size(pool.free_bytes),
        "all": format_size(pool.capacity_bytes),
    }
    if pool.free_bytes * 100 < pool.capacity_bytes:
        return check_result("pool", "fail", "pool.full", "pool", **values)
    if pool.free_bytes * 100 < pool.capacity_bytes * pool.reserve_percent:
        return check_result("pool", "warn", "pool.reserve", "pool", percent=pool.reserve_percent, **values)
    return check_result("pool", "ok", "pool.ok", **values)


def check_networks(situation: Situation) -> list[Check]:
    """Every network is set up and connected here, its guests get a name server, and no firewall is over its limit."""
    db, facts = situation.db, situation.facts
    results = [
        check_result("network", "fail", "network.problem", "network", name=name, why=why)
        for name, why in network_problems(db, situation.node)
    ]
    results += [
        check_result("network", "warn", "network.no-dns", "network.no-dns", name=each.name)
        for each in (all_networks(db) if facts.lacks_ipv6_name_server else ())
        if each.gateway6 and not each.cidr and ":" not in each.dns and each.node in ("", situation.node)
    ]
    results += [
        check_result("network", "warn", "network.no-card", "network.no-card", name=name, bridge=bridge)
        for name, bridge in facts.networks_without_card
    ]
    results += [
        check_result("network", "warn", "network.two-tags", "network.two-tags", name=name, device=device)
        for name, device in facts.nested_vlans
    ]
    if facts.leased_address:
        results.append(check_result("network", "warn", "network.lease", "network.lease", address=facts.leased_address))
    if not situation.is_routine and (oversized := oversized_firewalls(db)):
        largest, size = max(oversized, key=lambda firewall: firewall[1])
        names = ", ".join(name for name, _ in oversized)
        results.append(
            check_result(
                "network",
                "warn",
                "network.large-firewall",
                "network.large-firewall",
                names=names,
                name=largest,
                size=size,
            )
        )
    return results or [check_result("network", "ok", "network.ok")]


def check_images(facts: Facts) -> list[Check]:
    """Every image that this node should have has its file, and no other image files take space.

    Files of unknown images are left from another cluster, or from before the loss of a database. Disks may be linked
    clones of them, so they are never deleted automatically.
    """
    if facts.missing_images:
        names, count = ", ".join(facts.missing_images), len(facts.missing_images)
        if count == 1:
            return [check_result("images", "fail", "images.lost-one", "images", names=names)]
        return [check_result("images", "fail", "images.lost", "images", names=names, count=count)]
    if facts.unknown_images:
        names, count = ", ".join(facts.unknown_images), len(facts.unknown_images)
        return [check_result("images", "warn", "images.unknown", "images.unknown", names=names, count=count)]
    if facts.image_count is None:
        return []
    if not facts.image_count:
        return [check_result("images", "ok", "images.none")]
    return [check_result("images", "ok", "images.ok", count=facts.image_count)]


def check_ports(facts: Facts) -> list[Check]:
    """The node listens on all its ports."""
    closed = [port for port in facts.ports if not port.is_listening]
    names = ", ".join(f"{port.number} ({port.purpose})" for port in closed or facts.ports)
    if closed:
        return [check_result("ports", "fail", "ports.deaf", "ports", ports=names, port=str(closed[0].number))]
    return [check_result("ports", "ok", "ports.ok", ports=names)] if facts.ports else []


def check_host_firewall(situation: Situation) -> list[Check]:
    """No firewall of the host drops the packets of this node or of its VMs, or deletes its rules."""
    firewall = situation.facts.host_firewall
    if firewall is None:
        return []
    results = []
    for table, ranges in firewall.dropped_ports:
        ports = ", ".join(each.text() for each in ranges)
        command = "; ".join(f"ufw allow {each.text(':')}" for each in ranges)
        results.append(
            check_result("ports", "warn", "ports.dropped", "ports.open", table=table, ports=ports, command=command)
        )
    for table in firewall.not_forwarding:
        networks = (each for each in all_networks(situation.db) if each.node in ("", situation.node))
        if names := ", ".join(each.name for each in networks if each.kind != "bridge" and each.gateway + each.gateway6):
            results.append(
                check_result("ports", "warn", "ports.no-forwarding", "ports.forward", table=table, names=names)
            )
    if firewall.is_flushed:
        results.append(check_result("ports", "warn", "ports.flushed", "ports.flushed"))
    return results


def check_operations(situation: Situation) -> list[Check]:
    """No operation has been running for suspiciously long."""
    # A drill that compares disks takes hours, and nothing waits for it.
    running = [each for each in running_operations(situation.db, situation.node) if each.kind != "vm.drill"]
    minutes = {each.id: (situation.now_ms - each.since_ms) // 60_000 for each in running}
    late = [each for each in running if minutes[each.id] >= OPERATION_LATE_MINUTES]
    if not late:
        return [check_result("operations", "ok", "operations.ok", count=len(running))]
    oldest = max(late, key=lambda operation: minutes[operation.id])
    return [
        check_result(
            "operations",
            "warn",
            "operations.late",
            "operations",
            id=oldest.id,
            count=len(late),
            limit=OPERATION_LATE_MINUTES,
            kind=oldest.kind,
            name=oldest.subject,
            minutes=minutes[oldest.id],
            why=decode_value(oldest.step, "step"),
        )
    ]


def check_reconcilers(facts: Facts) -> list[Check]:
    """The node's reconcilers succeed."""
    if facts.reconciler_errors:
        return [check_result("work", "warn", "work.fails", "work", why="; ".join(facts.reconciler_errors))]
    return [] if facts.reconciler_errors is None else [check_result("work", "ok", "work.ok")]


def check_settings(facts: Facts) -> list[Check]:
    """A restart would read the same settings as this process did."""
    if facts.settings_problem:
        return [check_result("settings", "fail", "settings.refused", "settings.refused", why=facts.settings_problem)]
    if facts.changed_settings:
        names = ", ".join(facts.changed_settings)
        return [check_result("settings", "warn", "settings.changed", "settings.changed", names=names)]
    return [] if facts.changed_settings is None else [check_result("settings", "ok", "settings.ok")]
