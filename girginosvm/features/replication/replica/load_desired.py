"""Reads from the database which replicated disks a node has to have."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaNode, ReplicaSpec
from girginosvm.core.parsing.host_port import parse_host_port
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.features.replication.protection.load_desired import load_protections
from girginosvm.features.replication.protection.plan import DesiredProtection
from girginosvm.features.replication.replica.addresses import replication_addresses
from girginosvm.features.replication.replica.disks import changes_volumes, volumes_on
from girginosvm.features.replication.replica.plan import DesiredReplica
from girginosvm.features.replication.replica.records import ObservedCopy, ReplicaSet
from girginosvm.features.replication.replica.service import has_abandoned_guest
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.versions import since

_OTHER_COPY: Final = (
    "SELECT * FROM replica WHERE vm = ?1 AND node <> ?2 "
    "AND NOT (removing AND node IN (SELECT node FROM replica_replaced WHERE vm = ?1))"
)


class _OwnCopy(ReplicaSet, frozen=True, kw_only=True):
    """This node's copy of the disks of a VM. ``vm_node`` is empty if the VM was deleted."""

    removing: bool
    keeps: bool
    created: bool
    detached: bool
    vm_node: str
    is_replaced: bool
    is_restorable: bool
    is_held: bool
    attach_requested: bool | None = None
    undecided: bool = False
    wrote_alone: bool = False


class _OtherCopy(Record, frozen=True, kw_only=True):
    detached: bool
    undecided: bool = False


class _Peer(Record, frozen=True, kw_only=True):
    node: str
    number: int
    address: str
    api: str


class ReplicaRows(msgspec.Struct, frozen=True):
    """What the database has of the copies on a node: what is desired, and the last report on each."""

    desired: tuple[DesiredReplica, ...] = ()
    reports: dict[str, ObservedCopy] = {}


def load_replicas(reader: Reader, context: NodeContext, vm: str = "") -> ReplicaRows:
    """Return all copies on the context's node in order of VM, or that of one VM.

    Secrets are still encrypted, and addresses may be names.
    """
    rows = reader.load(
        _OwnCopy,
        "SELECT r.*, s.*, ifnull(vm.node, '') AS vm_node, "
        "EXISTS (SELECT 1 FROM expected_vm e WHERE e.vm = r.vm AND e.is_held) AS is_held, "
        "old.vm IS NOT NULL AS is_replaced, ifnull(old.waits, 0) AS is_restorable "
        "FROM replica r JOIN replica_set s ON s.vm = r.vm LEFT JOIN vm ON vm.id = r.vm "
        "LEFT JOIN replica_replaced old ON old.vm = r.vm AND old.node = r.node "
        "WHERE r.node = ? AND s.port > 0 AND ? IN ('', r.vm) ORDER BY r.vm",
        (context.node, vm),
    )
    reports = reader.load(ObservedCopy, "SELECT * FROM replica_found WHERE node = ? ORDER BY vm", (context.node,))
    found = {row.vm: row for row in reports}
    protections = load_protections(reader, context.node, vm) if rows else {}
    return ReplicaRows(tuple(_desired(reader, context, row, protections[row.vm]) for row in rows), found)


@since(level=4, before=lambda reader: False)
def _can_end_discarding(reader: Reader) -> bool:
    """An older release would drop that part of the report, which would then be repeated for ever."""
    return True


def _is_other_alone(reader: Reader, row: _OwnCopy) -> bool:
    """Return whether the VM's node has reported that it is the primary without this copy. If it is held, it cannot
    become the primary before a user has chosen a copy."""
    sql = "SELECT 1 FROM replica_found WHERE vm = ? AND node = ? AND is_primary AND connection <> 'connected'"
    return row.is_held or reader.one(sql, (row.vm, row.vm_node)) is not None


def _last_move(reader: Reader, row: _OwnCopy) -> str:
    """Return the kind of the last operation that was to move a VM; empty for a migration that has not moved it."""
    found = reader.one(
        "SELECT kind, node FROM operation WHERE subject_id = ? AND kind IN ('vm.failover', 'vm.promote', 'vm.migrate') "
        "ORDER BY created_index DESC, id LIMIT 1",
        (row.vm,),
    )
    is_on_source = found is not None and (found["kind"], found["node"]) == ("vm.migrate", row.vm_node)
    return "" if found is None or is_on_source else str(found["kind"])


def _has_written_alone(reader: Reader, row: _OwnCopy, protection: DesiredProtection) -> bool:
    """Return whether the VM's node is known to have written without the other copy.

    ``wrote_alone`` does not prove that just after a move. A failover sets it in advance, while the old node may still
    be writing to both copies. The source of a migration sets it if it loses the target before the log has moved the VM.
    """
    if not row.wrote_alone or protection.is_taken_over:
        return False
    return not (row.discards and _last_move(reader, row) == "vm.migrate")


def _is_promoted_by_user(reader: Reader, row: _OwnCopy) -> bool:
    """Return whether a user has given the VM to a node that has not reported yet that it is the primary."""
    sql = "SELECT 1 FROM replica_found WHERE vm = ? AND node = ? AND is_primary"
    return not reader.one(sql, (row.vm, row.vm_node)) and _last_move(reader, row) == "vm.promote"


def _may_lack_last_write(reader: Reader, row: _OwnCopy) -> bool:
    """Return whether the VM has moved, and its new node has neither gone on alone nor found equal copies."""
    sql = "SELECT 1 FROM replica_last_write WHERE vm = ? AND node <> ?"
    return reader.one(sql, (row.vm, row.vm_node)) is not None


def _with_port_of(host: str, member_address: str) -> str:
    """Return an address of the replication network with the port of Raft, on which leases are exchanged there too."""
    port = parse_host_port(member_address)[1]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _desired(reader: Reader, context: NodeContext, row: _OwnCopy, protection: DesiredProtection) -> DesiredReplica:
    vm = row.vm
    # After a recovery of the cluster, the other copy can be on a node that is no longer a member.
    copies = reader.load(
        _Peer,
        "SELECT node, number, address, api FROM replica JOIN member ON member.id = replica.node "
        "WHERE vm = ? AND removing = 0 ORDER BY number",
        (vm,),
    )
    addresses, settings = replication_addresses(reader, vm), context.settings
    second = {copy.node: _with_port_of(addresses[copy.node], copy.address) for copy in copies if copy.node in addresses}
    disks = volumes_on(reader, vm, context.node, with_spares=not (row.removing or row.is_replaced))
    spec = ReplicaSpec(
        vm=vm,
        node=context.node,
        nodes=tuple(ReplicaNode(copy.node, copy.number, second.get(copy.node, copy.api)) for copy in copies),
        port=row.port,
        secret=row.secret,
        disks=tuple(
            ReplicaDisk(disk.volume_number, disk.minor, context.host_path(disk.backing), disk.size_bytes, disk.n < 0)
            for disk in disks
        ),
        verifiable=row.verifiable,
        resync_min_mib_s=min(settings.resync_min_mib_s, settings.resync_max_mib_s),
        resync_max_mib_s=settings.resync_max_mib_s,
    )
    other = None if row.is_replaced else reader.load_one(_OtherCopy, _OTHER_COPY, (vm, context.node))
    # The end of a migration chooses the copy of the VM's node. That choice does not count once this copy has failed.
    is_needed = row.vm_node != context.node and other is not None and other.detached
    lease = msgspec.structs.replace(
        protection.lease,
        second_address=second.get(context.node, ""),
        second_peer_address=next((address for node, address in second.items() if node != context.node), ""),
    )
    protection = msgspec.structs.replace(
        protection,
        lease=lease,
        is_removed=protection.is_removed or row.is_replaced,
        wants_protection=protection.wants_protection and not changes_volumes(reader, vm),
    )
    is_promoted_by_user = protection.has_vm and not protection.is_taken_over and _is_promoted_by_user(reader, row)
    may_lack_last_write = protection.has_vm and not is_promoted_by_user and _may_lack_last_write(reader, row)
    were_equal = protection.has_vm and not (row.wrote_alone or row.discards)  # unless an error was not reported
    return DesiredReplica(
        **msgspec.structs.asdict(protection),
        spec=spec,
        pools=tuple(context.host_path(disk.pool_path) for disk in disks),
        is_replaced=row.is_replaced,
        is_restorable=row.is_restorable,
        is_kept=row.keeps,
        is_known=row.created,
        was_detached=row.detached,
        attempt=row.attempt,
        discarded_node="" if is_needed and row.discards == context.node else row.discards,
        is_forced=row.forced == context.node == row.vm_node and not protection.is_moving,
        attach_requested=row.attach_requested,
        waits_for_other=row.undecided and other is not None,
        other_waits=other is not None and other.undecided,
        other_is_behind=other is None or other.detached or _has_written_alone(reader, row, protection),
        other_may_lack_write=not protection.has_vm and (protection.is_taken_away or not _is_other_alone(reader, row)),
        can_end_discarding=_can_end_discarding(reader),
        is_promoted_by_user=is_promoted_by_user,
        is_held=row.is_held and not row.forced,
        has_abandoned_guest=protection.has_vm and has_abandoned_guest(reader, vm, context.node),
        may_lack_last_write=may_lack_last_write,
        waits_for_last_write=(may_lack_last_write or were_equal) and is_safeguard_on(reader, "last-write"),
    )
