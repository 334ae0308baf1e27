"""Finds the VMs whose protection can begin or end now, and tells when a refused one is worth another attempt."""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.features.ha.reprotection.lost_copies import busy_nodes
from girginosvm.features.replication.protection.wish_status import has_other_node
from girginosvm.features.replication.protection.wishes import OPEN_WISHES
from girginosvm.features.replication.shared_disks.records import pools_of
from girginosvm.features.shared import activity
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.vm.pause.records import RUNS_OR_RESTS
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx

# A VM is left alone until it has no other work, and its node has carried out all requests and has cleaned up.
_IDLE: Final = f"""SELECT w.vm, vm.name, vm.generation, w.is_wanted, w.code FROM ({OPEN_WISHES}) w
CROSS JOIN vm ON vm.id = w.vm JOIN vm_found f ON f.vm = vm.id
WHERE vm.node = ?1 AND ?2 IN ('', w.vm) AND w.not_before_ms <= ?3 AND vm.doomed = ''
  AND f.generation >= vm.generation AND f.problem_code = '' AND (f.state = 'stopped' OR {RUNS_OR_RESTS})
  AND NOT {activity.has_work("vm.id", *activity.ALL_WORK)}
  AND NOT EXISTS (SELECT 1 FROM vm_leftover l WHERE l.vm = vm.id AND l.node = vm.node)
ORDER BY vm.created_index, vm.id"""
# A copy of disks would hold up the evacuation of a node, and two copies at a time would slow its guests.
_HAS_NO_TIME: Final = f"""SELECT 1 FROM node_cordon WHERE node = ?1 AND holder <> 'person'
UNION ALL SELECT 1 FROM ({activity.vms_with(activity.Work("vm_migration", "source = ?1 AND target = ?1"))})"""
_USABLE_NODES: Final = """SELECT id FROM node
WHERE id NOT IN (SELECT node FROM node_away) AND id NOT IN (SELECT node FROM node_cordon) ORDER BY id"""
_ROOM: Final = """SELECT n.id AS place, n.memory_bytes - ifnull(l.memory_bytes, 0) AS bytes
FROM node n LEFT JOIN node_load l ON l.node = n.id
UNION ALL SELECT f.pool || f.node, f.capacity_bytes - ifnull(l.booked_bytes, 0)
FROM pool_found f LEFT JOIN pool_load l ON l.pool = f.pool AND l.node = f.node"""


class OpenWish(Record, frozen=True, kw_only=True):
    """A VM that is to get or to lose its standby node. ``code`` is that of the last refusal, or empty."""

    vm: str
    name: str
    generation: int
    is_wanted: bool
    code: str


class Room(NamedTuple):
    """What a standby node depends on: the nodes that take VMs, and the free bytes of their memory and their pools."""

    nodes: frozenset[str] = frozenset()
    free_bytes: tuple[tuple[str, int], ...] = ()

    def has_more_space_than(self, earlier: Room) -> bool:
        """Return whether any memory or pool has more free bytes now."""
        before = dict(earlier.free_bytes)
        return any(size > before.get(place, 0) for place, size in self.free_bytes)


def due_wishes(db: Reader | Tx, node: str, now_ms: int, vm: str = "") -> list[OpenWish]:
    """Return the VMs of a node whose wish can be tried now, the oldest first; or only the one with the ID ``vm``."""
    idle = db.load(OpenWish, _IDLE, (node, vm, now_ms))
    if not idle or is_paused(db):
        return []
    if not has_other_node(db, node):
        idle = [wish for wish in idle if not wish.is_wanted]
    may_copy = db.one(_HAS_NO_TIME, (node,)) is None and node not in busy_nodes(db)
    return [wish for wish in idle if may_copy or pools_of(db, wish.vm)]


def measure_room(reader: Reader) -> Room:
    """Return the present room of the cluster."""
    return Room(frozenset(reader.column(_USABLE_NODES)), tuple(reader.mapping(_ROOM).items()))
