"""Finds the VMs that have lost their disk or uplink on their node, and would have both on their standby node."""

from __future__ import annotations

from typing import Final

from girginosvm.features.ha.facts import load_vm
from girginosvm.features.lost_devices import legacy
from girginosvm.features.replica.failover_policy import load_policy
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_LOST_BRIDGE: Final = """(SELECT min(u.bridge) FROM vm_nic n JOIN network ON network.id = n.network
  JOIN lost_uplink u ON u.bridge = network.bridge WHERE n.vm = vm.id AND u.node = {node})"""
_LOSSES: Final = f"""SELECT * FROM (
  SELECT vm.id, vm.generation, ifnull({_LOST_BRIDGE.format(node="vm.node")}, '') AS bridge,
    own.detached AND c.disk = 'missing' AS has_lost_disk, ifnull(h.priority, 0) AS priority
  FROM replica own JOIN vm ON vm.id = own.vm AND vm.node = own.node JOIN vm_found f ON f.vm = vm.id
  JOIN replica_found c ON c.vm = vm.id AND c.node = vm.node LEFT JOIN ha_vm h ON h.vm = vm.id
  JOIN replica other ON other.vm = vm.id AND other.node <> vm.node AND other.removing = 0
  WHERE own.node = ?1 AND ?2 IN ('', vm.id) AND f.state = 'running'
    AND {_LOST_BRIDGE.format(node="other.node")} IS NULL
) WHERE has_lost_disk OR bridge <> '' ORDER BY priority DESC, id"""


class Loss(Record, frozen=True, kw_only=True):
    """A running VM that has lost its uplink on ``bridge``, or else the copy of its disks on its own node."""

    id: str
    generation: int
    bridge: str


@since(level=3, before=legacy.nothing)
def losses(db: Reader | Tx, node: str, vm: str = "") -> tuple[Loss, ...]:
    """Return the VMs of a node that may move because of a loss, in order of priority; or only ``vm``."""
    if not load_policy(db).armed:
        return ()
    found = ((loss, load_vm(db, loss.id)) for loss in db.load(Loss, _LOSSES, (node, vm)))
    return tuple(
        loss
        for loss, row in found
        if row.running and not (row.paused or row.migrating) and row.held_until_ms <= db.log_time_ms
    )


@since(level=3, before=legacy.nothing)
def watched_bridges(reader: Reader, node: str) -> tuple[str, ...]:
    """Return the bridges that lead to a network card, of the VMs that have a copy of their disks on a node."""
    sql = (
        "SELECT DISTINCT network.bridge FROM replica JOIN vm_nic n USING (vm) JOIN network ON network.id = n.network "
        "WHERE replica.node = ? AND removing = 0 AND kind = 'bridge' ORDER BY network.bridge"
    )
    return tuple(reader.column(sql, (node,)))


def lost_uplinks(db: Reader | Tx, node: str) -> tuple[str, ...]:
    """Return the bridges that a node has reported to be without a carrier, in order."""
    return tuple(db.column("SELECT bridge FROM lost_uplink WHERE node = ? ORDER BY bridge", (node,)))
