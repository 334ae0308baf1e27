"""The preflight checks of `ha protect`, and of the removal of a node: no VM may run twice or lose its disks."""

from __future__ import annotations

import asyncio
import secrets
from typing import Any, Final

from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.errors import InUse, NoQuorum, Problem, SafetyCheckFailed, Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.membership import removal_preview
from girginosvm.features.cluster.membership import service as members
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.ha.failover.commands import CreateReplicas, PrepareVm
from girginosvm.features.ha.failover.facts import names_of_vms_with_standby
from girginosvm.features.ha.failover.queries import CheckCopies
from girginosvm.features.ha.failover.responses import CheckedCopies
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.shared_disks.records import fenced_pools
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.needed_copies import needed_copy_error, vms_that_need
from girginosvm.state import removals
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_ANSWER_TIMEOUT_S: Final = 5
_VMS_WITH_COPY: Final = """
SELECT vm.id, vm.name, vm.node, ifnull(n.name, vm.node) AS node_name FROM replica r JOIN vm ON vm.id = r.vm
LEFT JOIN node n ON n.id = vm.node LEFT JOIN replica_replaced o ON o.vm = r.vm AND o.node = r.node
WHERE r.node = ? AND vm.node <> r.node AND (NOT r.removing OR o.waits)
AND EXISTS (SELECT 1 FROM vm_disk d WHERE d.vm = vm.id AND d.path LIKE '/dev/drbd%') ORDER BY vm.name, vm.id"""


class _AffectedVm(Record, frozen=True, kw_only=True):
    """A VM that loses its second copy when another node is removed. ``node`` is its own node."""

    id: str
    name: str
    node: str
    node_name: str


async def create_replicas(context: NodeContext, command: PrepareVm, _: Actor) -> Command:
    """Return the command that replicates the disks, with a new secret for the connection of both nodes."""
    return CreateReplicas(
        vm=command.vm,
        target=command.target,
        failover_only=command.failover_only,
        secret=secrets.token_hex(replicas.SECRET_BYTES),
    )


async def check_removal(context: NodeContext, command: RemoveMember, actor: Actor) -> Command:
    """Refuse the removal of a node whose VMs would keep running, or whose copy a VM depends on."""
    await require_node_down(context, command, actor)
    await require_current_copies(context, command)
    return command


async def require_current_copies(context: NodeContext, command: RemoveMember) -> None:
    """Refuse the removal of a standby node unless the node of each of its VMs finds its own copy up to date now.

    The database is not enough, since the report of a disk error can be late. It decides alone for a node with an older
    release, which does not know the question.
    """
    vms = await context.read(lambda reader: _affected_vms(reader, command))
    if not vms:
        return
    standby = await context.read(lambda reader: nodes.node_name(reader, command.member))
    asked = sorted({vm.node for vm in vms})
    answers = dict(zip(asked, await asyncio.gather(*(_ask_for_copies(context, node) for node in asked)), strict=True))
    for vm in vms:
        answer = answers[vm.node]
        if isinstance(answer, Problem):
            if answer.code != "level-low":
                raise _unknown_copy_error(vm, standby, answer)
        elif vm.id not in answer.current:
            raise _failed_copy_error(vm, standby, lost=command.lost)


def _affected_vms(reader: Reader, command: RemoveMember) -> list[_AffectedVm]:
    """Return the VMs to ask about: none if the member's copies are lost already, or if the command itself refuses."""
    member = command.member
    if members.membership_of(reader, member) != "member":
        return []
    if command.lost and member in nodes.unreachable_nodes(reader):
        return []
    if not command.lost and removals.find_obstacle(reader, reader.holdings, "node", member):
        return []
    return reader.load(_AffectedVm, _VMS_WITH_COPY, (member,))


async def _ask_for_copies(context: NodeContext, node: str) -> CheckedCopies | Problem:
    """Return the answer of a node, or the reason why there is none."""
    actor = Actor(kind="node", id=f"node:{context.node}", name=context.node_name, role=Role.ADMIN)
    try:
        if node != context.node:
            return await ask_node(context, node, CheckCopies(), actor, CheckedCopies, timeout_s=_ANSWER_TIMEOUT_S)
        async with asyncio.timeout(_ANSWER_TIMEOUT_S):
            return await check_copies(context, CheckCopies(), actor)
    except TimeoutError:
        detail = phrase(
            "node {name} did not answer within {timeout_s} s", name=context.node_name, timeout_s=_ANSWER_TIMEOUT_S
        )
        return Unavailable("node-unreachable", detail)
    except Problem as problem:
        return problem


async def check_copies(context: NodeContext, request: CheckCopies, actor: Actor) -> CheckedCopies:
    """Answer from this host's DRBD. As in ``IS_NEEDED``, a copy that has not been compared since a boot counts."""
    copies = await context.host.replicas.observe()
    return CheckedCopies(
        current=[copy.vm for copy in copies if copy.disk in ("up-to-date", "consistent") and not copy.has_failed]
    )


def _failed_copy_error(vm: _AffectedVm, standby: str, *, lost: bool) -> Problem:
    """Return the refusal, with the code that the request also gets once the failure is reported."""
    error = needed_copy_error(vm.name, vm.node_name, standby)
    if lost:
        return error
    detail = phrase("cannot remove node {name}: {reason}", name=standby, reason=error.detail_message or error.detail)
    return InUse("node-has-machines", detail, hint=error.hint_message or error.hint)


def _unknown_copy_error(vm: _AffectedVm, standby: str, cause: Problem) -> Problem:
    detail = phrase(
        "cannot remove node {name}: it has a copy of VM {vm}, whose own copy on {node} cannot be checked: {reason}",
        name=standby,
        vm=vm.name,
        node=vm.node_name,
        reason=cause.detail_message or cause.detail,
    )
    hint = phrase(
        "try again when {node} answers; if {name} is switched off for good and shown as unreachable, add --lost",
        node=vm.node_name,
        name=standby,
    )
    return InUse("node-has-copies", detail, hint=hint)


async def require_node_down(context: NodeContext, command: RemoveMember, _: Actor) -> Command:
    """Refuse ``membership remove --lost`` while the leader reaches the node.

    Otherwise its VMs would keep running unmanaged, while their names and addresses are given to others.
    """
    if command.lost:
        isolated = await context.is_isolated()
        await context.read(lambda reader: check_node_down(reader, command.member, isolated=isolated))
    return command


def check_node_down(reader: Reader, member: str, *, isolated: bool) -> None:
    """Raise SafetyCheckFailed ``node-answers`` if the leader reaches a member that has VMs, and ``replica-needed`` if
    it reaches one whose copy a VM depends on.

    Raises NoQuorum ``no-leader`` if this node is ``isolated``: then it does not know whether the member is reachable.
    """
    if movable := names_of_vms_with_standby(reader, member):
        raise SafetyCheckFailed(
            "vm-has-copy",
            phrase(
                "the node was not removed: another node has the disks of its VM {movable}, and can run it",
                movable=movable[0],
            ),
            hint=f"girginosvm vm recover --{'failover' if fenced_pools(reader) else 'from-replica'} {movable[0]}",
        )
    vms = nodes.vm_names_on(reader, member)
    is_online = members.membership_of(reader, member) == "member" and member not in nodes.unreachable_nodes(reader)
    for vm in vms_that_need(reader, member) if is_online else ():
        raise needed_copy_error(vm.name, vm.node_name, nodes.node_name(reader, member))
    if vms and is_online:
        if isolated:
            raise NoQuorum(
                "no-leader",
                phrase(
                    "the node was not removed: the cluster has no leader that could check whether it is switched off"
                ),
                hint=phrase(
                    "girginosvm status --quorum shows which voting nodes are unreachable; start them, "
                    "or repair the network"
                ),
                retry_after_s=1,
            )
        raise SafetyCheckFailed(
            "node-answers",
            phrase(
                "cannot remove node {name}: it is online and has {vms}, which would keep running unmanaged",
                name=removal_preview.removed_name(reader, member)[0],
                vms=removal_preview.format_vm_count(vms),
            ),
            hint=phrase(
                "switch the host off for good, wait until girginosvm node list shows it as unreachable, then repeat"
            ),
        )


HANDLERS: Final[dict[Any, Any]] = {PrepareVm: create_replicas, RemoveMember: check_removal, CheckCopies: check_copies}
