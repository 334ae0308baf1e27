"""Says what the cluster would lose with a host, besides the guests on it: its quorum, a copy, Ceph, or a pool."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from girginosvm.core.node_control import RaftView
from girginosvm.core.storage.pool_keys import unlock_command
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.membership.service import members
from girginosvm.features.cluster.node.service import node_name, unreachable_nodes
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.features.replication.downtime.quorum import Member, Obstacle, quorum_obstacle
from girginosvm.features.shared.needed_copies import vms_that_need
from girginosvm.features.storage.pool_encryption.records import key_states
from girginosvm.features.storage.shared_pool import redundancy
from girginosvm.state.reader import Reader

_MAX_NAMES: Final = 5
# The VMs of a node whose other copy is catching up. One that is not connected gains nothing from a wait.
_CATCHING_UP: Final = """SELECT vm.name || ' (' || f.synced_percent || ' %)' FROM vm
  JOIN replica other ON other.vm = vm.id AND other.node <> vm.node AND NOT other.removing AND NOT other.detached
  JOIN replica_set s ON s.vm = vm.id JOIN replica_found f ON f.vm = vm.id AND f.node = other.node
  WHERE vm.node = ? AND vm.doomed = '' AND s.port <> 0 AND f.connection = 'connected' AND f.disk = 'inconsistent'
  AND other.node NOT IN (SELECT node FROM node_away) ORDER BY vm.name, vm.id"""


def load_members(reader: Reader, view: RaftView) -> tuple[Member, ...]:
    """Return the members by name. One that is still joining counts once it is a member."""
    absent = unreachable_nodes(reader) | view.absent
    return tuple(
        Member(id=row.id, name=row.name, is_voter=row.id in view.voters, is_reachable=row.id not in absent)
        for row in sorted(members(reader), key=lambda row: row.name)
        if row.state == "member"
    )


def obstacles(reader: Reader, member: str, all_members: Sequence[Member]) -> list[Obstacle]:
    """Answer "may this host go down?" for the member with this ID, with all reasons against that."""
    node = next((each for each in all_members if each.id == member), None)
    node = node or Member(id=member, name=node_name(reader, member))
    found = [*filter(None, [quorum_obstacle(node, all_members)]), *_copy_obstacles(reader, node)]
    is_waived = not is_safeguard_on(reader, "ceph-redundancy")
    ceph = redundancy.reasons_to_stay_up(reader, node.id, node.name)
    return [*found, *(Obstacle(code, why, is_waived) for code, why in ceph), *_key_obstacles(reader, node)]


def _copy_obstacles(reader: Reader, node: Member) -> Iterator[Obstacle]:
    if dependent := [vm.name for vm in vms_that_need(reader, node.id)]:
        why = phrase("these VMs depend on their copy on {node}: {names}", node=node.name, names=_few(dependent))
        yield Obstacle("replica-needed", why)
    if behind := reader.column(_CATCHING_UP, (node.id,)):
        why = phrase(
            "{node} has the only complete copy of these VMs until the other one has caught up: {names}",
            node=node.name,
            names=_few(behind),
        )
        yield Obstacle("replica-behind", why)


def _key_obstacles(reader: Reader, node: Member) -> Iterator[Obstacle]:
    """A pool that is already locked loses nothing, and a boot may bring its TPM back."""
    for state in key_states(reader):
        if (state.node, state.host_key, state.is_locked) == (node.id, "missing", False):
            why = phrase(
                "{node} has no key for storage pool {pool}, so a boot would lock the pool; first run: {command}",
                node=node.name,
                pool=state.name,
                command=unlock_command(state.name, node.name),
            )
            yield Obstacle("pool-key-missing", why)


def _few(names: Sequence[str]) -> str:
    return ", ".join([*names[:_MAX_NAMES], *["..."] * (len(names) > _MAX_NAMES)])
