"""Reads from the database which part a node has in the protection of VMs, and in their leases."""

from __future__ import annotations

from typing import Final

from girginosvm.core.host.leases import LeaseSpec
from girginosvm.features.network.network.service import routed_addresses
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection.failover_policy import has_enough_nodes, lease_wait_ms, load_policy
from girginosvm.features.replication.protection.plan import DesiredProtection
from girginosvm.features.replication.protection.service import (
    ALL_NODES,
    NODES,
    PROTECTIONS,
    Protection,
    can_migrate_protected,
)
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

_MOVED: Final = 1  # the kind of leftover that the source of a completed migration has
# After a recovery of the cluster, the other node may no longer be a member.
_ADDRESSES: Final = f"SELECT address FROM {NODES} n JOIN member ON member.id = n.node WHERE n.vm = r.vm"
_PARTS: Final = f"""SELECT s.*, r.is_leaving, ifnull(vm.node = r.node, 0) AS has_vm,
  ifnull(vm.power = 'off' OR vm.doomed <> '', 1) AS stops,
  ifnull(vm.doomed = '' AND NOT ifnull(h.paused, 0), 0) AS can_be_protected, m.vm IS NOT NULL AS has_migration,
  EXISTS (SELECT 1 FROM vm_leftover l WHERE l.vm = r.vm AND l.node <> r.node AND l.moved = {_MOVED}
    AND l.generation + 1 = vm.generation) AS has_just_moved,
  o.vm IS NOT NULL AS is_handed_over, ifnull(m.source <> m.target AND o.vm IS NULL, 0) AS moves,
  ifnull((SELECT promoted_at_ms = 0 AND facts ->> 'rule' IS NOT NULL
    AND d.standby = (SELECT name FROM node WHERE id = vm.node) FROM ha_decision d
    WHERE d.vm = r.vm AND action = 'failover' ORDER BY d.number DESC LIMIT 1), 0) AS awaits_promotion,
  ifnull(({_ADDRESSES} AND n.node = r.node), '') AS address,
  ifnull(({_ADDRESSES} AND n.node <> r.node ORDER BY n.number LIMIT 1), '') AS peer_address
FROM {ALL_NODES} r JOIN {PROTECTIONS} s ON s.vm = r.vm LEFT JOIN vm ON vm.id = r.vm
LEFT JOIN vm_migration m ON m.vm = r.vm LEFT JOIN vm_handover o ON o.vm = r.vm LEFT JOIN ha_vm h ON h.vm = r.vm
WHERE r.node = ? AND ? IN ('', r.vm) ORDER BY r.vm"""


class _Part(Protection, frozen=True, kw_only=True):
    """One node's part in the protection of a VM, which may have been deleted."""

    secret: str
    is_leaving: bool
    has_vm: bool
    stops: bool
    can_be_protected: bool
    has_migration: bool
    has_just_moved: bool
    is_handed_over: bool
    moves: bool
    awaits_promotion: bool
    address: str
    peer_address: str


def load_protections(reader: Reader, node: str, vm: str = "") -> dict[str, DesiredProtection]:
    """Return, by ID, the part of a node in the protection of each VM, or of one VM."""
    policy, wait_ms = load_policy(reader), lease_wait_ms(reader)
    is_armed = policy.armed and has_enough_nodes(reader)
    rows = reader.load(_Part, _PARTS, (node, vm))
    moving = {row.vm for row in rows if row.moves and can_migrate_protected(reader, row.vm)}
    return {
        row.vm: DesiredProtection(
            name=row.name,
            lease=_lease(reader, row, wait_ms),
            secret=row.secret,
            has_vm=row.has_vm,
            is_new=not fences.can_fail_over(reader, row.vm),
            is_removed=row.is_leaving,
            wants_protection=is_armed and row.can_be_protected and (row.vm in moving or not row.has_migration),
            is_protected=row.protected,
            epoch=row.epoch,
            is_moving=row.moves,
            moves_protected=row.vm in moving,
            has_arrived=row.has_vm and row.has_just_moved,
            is_handed_over=row.is_handed_over,
            is_stopping=row.stops,
            is_taken_over=row.awaits_promotion and row.has_vm,
            is_taken_away=row.awaits_promotion and not row.has_vm,
            closes_interfaces=_closes_interfaces(reader),
            stale_after_ms=policy.stale_after_s * 1000,
        )
        for row in rows
    }


@since(level=3, before=lambda reader: False)
def _closes_interfaces(reader: Reader) -> bool:
    """An older release would not close them when its VM is taken over."""
    return True


def _lease(reader: Reader, row: _Part, wait_ms: int) -> LeaseSpec:
    return LeaseSpec(
        vm=row.vm,
        role="none",
        address=row.address,
        peer_address=row.peer_address,
        secret="",
        taps=tuple(reader.column("SELECT tap FROM vm_nic WHERE vm = ? ORDER BY n", (row.vm,))),
        routed=routed_addresses(reader, row.vm),
        wait_ms=wait_ms,
    )
