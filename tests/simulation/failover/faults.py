"""What can go wrong in the simulated cluster, and its repair."""

from __future__ import annotations

from girginosvm.features.ha.failover.commands import RecoverReplicas
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.hypervisor.fake.replica_link import _are_split
from tests.simulation.failover.disk_faults import break_disk, fill_pool, lose_all_power, repair_disk
from tests.support.member_records import FIRST, SECOND

BETWEEN_NODES = ("drbd", "lease", "migration")
_NEEDS_USER = """SELECT 1 FROM replica_found JOIN replica USING (vm, node)
  WHERE problem_code = 'replica-detached' AND disk = 'missing' AND (NOT attach_requested OR ?)"""


def isolate(node):
    node.cluster.set_cuts({*node.cluster.cuts, node.id, *BETWEEN_NODES})


def lose_main_card(node):
    """Take the link from the card for the cluster and the guests. DRBD, leases and probes have a second network."""
    node.state.section("lost_uplinks").update(dict.fromkeys(("eth0", *node.state.section("bridges")), True))
    node.cluster.set_cuts({*node.cluster.cuts, node.id, "migration"})


def _cut(*links):
    return lambda cluster: cluster.set_cuts({*cluster.cuts, *links})


def _delay_entries(cluster):
    cluster.commit_delay_s = lambda command: cluster.random.choice((0.5, 2, 10, 30))


def _kill_qemu(node):
    for vm, record in list(node.state.section("domains").items()):
        if record.get("live"):
            node.domains.kill(vm, reason="crashed")


def _on(node, fault):
    return lambda cluster: fault(getattr(cluster, node))


NODE_FAULTS = {
    "power": lambda node: node.lose_power(),
    "isolated": isolate,
    "main-card": lose_main_card,
    "raft-link": lambda node: _cut(node.id)(node.cluster),
    "agent-killed": lambda node: node.kill("agent"),
    "agent-hangs": lambda node: setattr(node, "agent_hangs", True),
    "qemu-killed": _kill_qemu,
    "guard-killed": lambda node: node.kill("guard"),
    "libvirt-dead": lambda node: setattr(node.state, "broken", ("domains.", "migrations.", "warm_standbys.")),
    # What one-way loss, a full disk below the log, a damaged log and an entry of a newer release mean for a node.
    "proposals-lost": lambda node: _cut(f"{node.id} proposals")(node.cluster),
    "log-stalled": lambda node: _cut(f"{node.id} log")(node.cluster),
    "drbd-programs-fail": lambda node: setattr(node.state, "broken", ("replicas.",)),
    "disk-error": break_disk,
    "pool-full": fill_pool,
    "clock-jumps": lambda node: setattr(node, "wall_offset_ms", 3_600_000),
}
FAULTS = {
    **{f"{node}-{name}": _on(node, fault) for node in ("first", "second") for name, fault in NODE_FAULTS.items()},
    "drbd-link": _cut("drbd"),
    "lease-link": _cut("lease"),
    "pair-link": _cut(*BETWEEN_NODES),
    "no-leader": _cut(FIRST, SECOND),
    "all-links": _cut(FIRST, SECOND, *BETWEEN_NODES),
    "witness-power": lambda cluster: setattr(cluster, "witness_is_on", False),
    "both-power": lose_all_power,
    "late-entries": _delay_entries,
}


def repair_node(node):
    node.agent_hangs, node.state.broken, node.wall_offset_ms = False, (), 0
    node.state.section("lost_uplinks").clear()
    repair_disk(node)
    node.start()


def repair(cluster):
    cluster.set_cuts(())
    cluster.witness_is_on, cluster.commit_delay_s, cluster.on_step = True, lambda command: 0.01, lambda: None
    for node in cluster.nodes:
        repair_node(node)


def add_routed_network(cluster):
    command = AddNetwork(name="public", bridge="br-public", kind="routed", cidr="203.0.113.0/26", firewall="open")
    return cluster.run(command)["network"]


def _turned_away_copy(cluster, vm):
    """Return the node whose copy a primary without a disk has refused."""
    return next((node for node, copy in cluster.links[vm].read().copies.items() if copy.was_turned_away), None)


def has_split_brain(cluster, vm):
    return _are_split(*cluster.links[vm].read().copies.values())


def _waits_in_split_brain(cluster, vm):
    """Return whether the VM waits after a boot for copies that cannot connect. The kernel's log tells a user why."""
    sql = "SELECT 1 FROM replica_last_write JOIN vm ON vm.id = replica_last_write.vm JOIN replica_found f"
    waits = cluster.value(f"{sql} ON (f.vm, f.node) = (vm.id, vm.node) AND problem_code = 'replica-not-ready'")
    return waits and has_split_brain(cluster, vm)


def _spared_old_copy(cluster, vm):
    """Return the old node of a failover if its copy has split off, and is kept since the VM's own one has failed."""
    sql = "SELECT discards FROM replica_set s JOIN replica r USING (vm) JOIN vm ON vm.id = s.vm AND vm.node = r.node"
    node, copies = cluster.value(f"{sql} WHERE r.detached AND s.vm = ?", vm), cluster.links[vm].read().copies
    return node if node and _are_split(*copies.values()) else None


def _copy_for_user_to_discard(cluster, vm):
    return _turned_away_copy(cluster, vm) or _spared_old_copy(cluster, vm)


def refuses_migration_target(cluster, vm):
    """Return whether a primary without a disk has refused the other copy, because that has been the primary alone."""
    copies = list(cluster.links[vm].read().copies.values())
    return any(
        own.primary and own.disk == "missing" and not own.connects and own.exposed in other.history[:-1]
        for own, other in zip(copies, reversed(copies), strict=True)
    )


async def restart(cluster, vm):
    cluster.run(StopVm(vm=vm, force=True))
    await cluster.wait_until(lambda: cluster.is_idle() and not refuses_migration_target(cluster, vm))
    cluster.run(StartVm(vm=vm))


async def check_recovery(cluster, vm, *, replicated=True):
    """After the repair the VM runs where the log has it, writes, and is protected again, with two equal copies.

    It needs no user, except for a copy that is reported with an error of its disk, and for the split brain that
    such an error can cause or prolong, or the refusal of the other copy, or a split brain that keeps it waiting for
    the last write of a move (see the limits in docs/development/failover.md).
    """

    def has_recovered():
        nonlocal unmoved_s, is_forced
        if cluster.value("SELECT 1 FROM vm_migration WHERE vm = ?", vm):  # it refuses a discard, and delays repairs
            unmoved_s = cluster.now_s
        # A request from before the repair may have met the broken disk.
        if cluster.value(_NEEDS_USER, cluster.now_s - repaired_s > 60):
            cluster.run(RecoverReplicas(vm=vm))
        elif cluster.now_s - unmoved_s > 60 and (old := _copy_for_user_to_discard(cluster, vm)) not in discarded:
            cluster.run(RecoverReplicas(vm=vm, discard=old, force=not cluster.answering(vm)))
            discarded.add(old)
        elif cluster.now_s - unmoved_s > 130 and not is_forced and _waits_in_split_brain(cluster, vm):
            cluster.run(RecoverReplicas(vm=vm, force=True))
            is_forced = True
        running = [node.id for node in cluster.nodes if node.domain(vm)]
        return (
            running == [cluster.value("SELECT node FROM vm WHERE id = ?", vm)]
            and cluster.acknowledged[vm] > before
            and cluster.is_idle()
            and all(node.domain(vm) or not node.answered_addresses() for node in cluster.nodes)
            and (not replicated or cluster.is_protected(vm))
            and all(copy.disk == "up-to-date" for copy in cluster.links[vm].read().copies.values())
            and not any(copy.two_primaries for copy in cluster.links[vm].read().copies.values())
        )

    repair(cluster)
    await cluster.run_for(1)
    before, repaired_s, discarded = cluster.acknowledged[vm], cluster.now_s, {None}
    unmoved_s, is_forced = repaired_s, False

    def needs_restart():
        return cluster.now_s - repaired_s > 60 and refuses_migration_target(cluster, vm)

    await cluster.wait_until(lambda: has_recovered() or needs_restart(), 300)
    if needs_restart():
        await restart(cluster, vm)
        await cluster.wait_until(has_recovered, 300)
