"""Removes a node from the cluster. With ``--lost`` this declares it lost, with the VMs whose disks it has."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.stored_messages import encode_message
from girginosvm.features.cluster.membership import legacy, service
from girginosvm.features.cluster.membership.removal_preview import check_removable
from girginosvm.features.cluster.membership.responses import RemovalResult
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state import removals
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@action(
    "DELETE /v1/membership/members/{member}",
    cli="membership remove",
    permission="membership.remove",
    summary="Remove another node from the cluster",
    audit="remove node {member} from the cluster",
    response=RemovalResult,
    destructive=True,
    preview_path="/v1/membership/members/{member}/parting",
    levels=(1, 2, 5),
    examples=("girginosvm cluster remove n3", "girginosvm cluster remove n3 --lost --dry-run"),
)
class RemoveMember(Command, frozen=True, kw_only=True):
    """The node loses its vote, and a CA rotation invalidates its keys. The host can join again later, as a new member.
    A node with VMs is removed only with `--lost`, which deletes these VMs from the cluster, too: use it only if the
    host is switched off for good. A VM whose disks are in shared pools moves to another node instead, and stays off.
    After a recovery of the cluster, this also deletes the data of lost nodes."""

    member: Annotated[NameOrId, field("Node to remove.", resource="member")]
    lost: Annotated[bool, field("The host is switched off for good: remove the node together with the VMs on it.")] = (
        False
    )

    def apply(self, tx: Tx) -> RemovalResult:
        name = check_removable(tx, tx.holdings, self.member, lost=self.lost)
        moved = _move_shared_vms(tx, self.member)
        vms = nodes.vm_names_on(tx, self.member)
        _record_lost_vms(tx, self.member)
        nodes.delete_node(tx, self.member)
        if service.membership_of(tx, self.member) == "member":
            service.remove_member(tx, self.member, name, tx.reason)
        text = event_text("membership.removed.lost" if vms else "membership.removed", name=name, names=", ".join(vms))
        tx.event("membership.removed", "membership", self.member, encode_message(text, tx.level, max_length=2000))
        return RemovalResult(self.member, name, vms, _unreachable_members(tx), moved)


@since(version=3, before=legacy.name_no_vms)
def _move_shared_vms(tx: Tx, node: str) -> tuple[str, ...]:
    """Let other nodes take the VMs that outlast the host of a node, and return the names of those that they have."""
    before = tx.mapping("SELECT id, name FROM vm WHERE node = ? ORDER BY name, id", (node,))
    removals.rescue_from(tx, node)
    left = tx.column("SELECT id FROM vm WHERE node = ? ORDER BY id", (node,))
    return tuple(name for vm, name in before.items() if vm not in left)


@since(level=4)
def _record_lost_vms(tx: Tx, node: str) -> None:
    """Write an event for each VM that goes with a node, since its tenants do not see the one of the removal."""
    for vm, name in tx.mapping("SELECT id, name FROM vm WHERE node = ? AND doomed = '' ORDER BY id", (node,)).items():
        is_kept = tx.one("SELECT 1 FROM lost_row WHERE vm = ? AND part = 'vm'", (vm,))
        tx.event("vm.lost", "vm", vm, event_text("vm.lost.kept" if is_kept else "vm.lost", name=name))


@since(version=2, before=legacy.name_no_members)
def _unreachable_members(tx: Tx) -> tuple[str, ...]:
    """Return the names of the members that the CA rotation after a removal has to wait for."""
    return tuple(tx.column("SELECT m.name FROM member m JOIN node_away a ON a.node = m.id ORDER BY m.name"))
