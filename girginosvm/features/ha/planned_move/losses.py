"""Finds the VMs that have lost their disk or uplink on their node, and would have both on their standby node."""

from __future__ import annotations

from typing import Final

from girginosvm.features.ha.failover.facts import load_vm
from girginosvm.features.ha.planned_move import lost_devices_legacy
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.replication.protection.service import ALL_NODES, NODES, PROTECTIONS, REPORTS
from girginosvm.features.vm.pause.records import RUNS_OR_RESTS
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_BRIDGES: Final = 4096  # in one report
_LOST_BRIDGE: Final = """(SELECT min(u.bridge) FROM vm_nic n JOIN network ON network.id = n.network
  JOIN lost_uplink u ON u.bridge = network.bridge WHERE n.vm = vm.id AND u.node = {node})"""
_LOSSES: Final = f"""SELECT * FROM (
  SELECT vm.id, vm.generation, ifnull({_LOST_BRIDGE.format(node="vm.node")}, '') AS bridge,
    c.disk = 'missing' AND EXISTS (SELECT 1 FROM replica WHERE vm = vm.id AND node = vm.node AND detached)
      AS has_lost_disk, ifnull(h.priority, 0) AS priority
  FROM {ALL_NODES} own JOIN vm ON vm.id = own.vm AND vm.node = own.node JOIN vm_found f ON f.vm = vm.id
  JOIN {REPORTS} c ON c.vm = vm.id AND c.node = vm.node LEFT JOIN ha_vm h ON h.vm = vm.id
  JOIN {NODES} other ON other.vm = vm.id AND other.node <> vm.node
  WHERE own.node = ?1 AND ?2 IN ('', vm.id) AND {RUNS_OR_RESTS}
    AND {_LOST_BRIDGE.format(node="other.node")} IS NULL
) WHERE has_lost_disk OR bridge <> '' ORDER BY priority DESC, id"""


class Loss(Record, frozen=True, kw_only=True):
    """A running VM that has lost its uplink on ``bridge``, or else the copy of its disks on its own node."""

    id: str
    generation: int
    bridge: str


@since(level=3, before=lost_devices_legacy.nothing)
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


@since(level=3, before=lost_devices_legacy.no_bridges)
def watched_bridges(reader: Reader, node: str) -> dict[str, str]:
    """Return the kind of network of each bridge whose uplink a node watches, also for VMs that may come to it.

    There can be thousands of VPCs, so they count only for prepared VMs that are on the node, or would come to it.
    """
    return reader.mapping(
        "SELECT bridge, kind FROM (SELECT bridge, kind, "
        f"id IN (SELECT n.network FROM {NODES} r JOIN vm_nic n USING (vm) WHERE r.node = ?) AS is_used FROM network) "
        "WHERE is_used OR kind <> 'vpc' ORDER BY is_used DESC, bridge LIMIT ?",
        (node, MAX_BRIDGES),
    )


def protected_bridges(reader: Reader, node: str) -> dict[str, set[str]]:
    """Return, by ID, the bridges of each protected VM of a node that is to run."""
    bridges: dict[str, set[str]] = {}
    for row in reader.all(
        f"SELECT vm.id, ifnull(network.bridge, '') AS bridge FROM vm JOIN {PROTECTIONS} s ON s.vm = vm.id "
        "LEFT JOIN vm_nic n ON n.vm = vm.id LEFT JOIN network ON network.id = n.network "
        "WHERE vm.node = ? AND s.protected AND vm.power = 'on' ORDER BY vm.id, n.n",
        (node,),
    ):
        bridges.setdefault(row["id"], set()).add(row["bridge"])
    return bridges


def lost_uplinks(db: Reader | Tx, node: str) -> tuple[str, ...]:
    """Return the bridges that a node has reported to be without a carrier, in order."""
    return tuple(db.column("SELECT bridge FROM lost_uplink WHERE node = ? ORDER BY bridge", (node,)))
