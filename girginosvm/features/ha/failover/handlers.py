"""The preflight checks of `ha prepare`, and of the removal of a node: no VM may run twice or lose its disks."""

from __future__ import annotations

import secrets
from typing import Any, Final

from girginosvm.core.access import Actor
from girginosvm.core.action import Command
from girginosvm.core.errors import NoQuorum, SafetyCheckFailed
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.membership import removal_preview
from girginosvm.features.cluster.membership import service as members
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.ha.failover.commands import CreateReplicas, PrepareVm
from girginosvm.features.ha.failover.facts import names_of_vms_with_standby
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.shared_disks.records import fenced_pools
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.needed_copies import needed_copy_error, vms_that_need
from girginosvm.state import removals
from girginosvm.state.reader import Reader


async def create_replicas(context: NodeContext, command: PrepareVm, _: Actor) -> Command:
    """Return the command that replicates the disks, with a new secret for the connection of both nodes."""
    return CreateReplicas(
        vm=command.vm,
        target=command.target,
        failover_only=command.failover_only,
        secret=secrets.token_hex(replicas.SECRET_BYTES),
    )


async def check_removal(context: NodeContext, command: RemoveMember, actor: Actor) -> Command:
    """Refuse the removal of a node that has copies of disks, or that is online although it is declared lost."""
    if not command.lost:
        await context.read(lambda reader: _check_copies(reader, command.member))
    return await require_node_down(context, command, actor)


def _check_copies(reader: Reader, member: str) -> None:
    """Below feature level 4 the command does not check the copies itself. Its other refusals come first."""
    if not removals.find_obstacle(reader, reader.holdings, "node", member):
        removal_preview.require_no_copies(reader, member)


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
    it reaches one whose copy a VM depends on. For any other copy on such a member, raises InUse ``node-has-copies``.

    Raises NoQuorum ``no-leader`` if this node is ``isolated``: then it does not know whether the member is reachable.
    """
    if movable := names_of_vms_with_standby(reader, member):
        raise SafetyCheckFailed(
            "vm-has-copy",
            phrase(
                "the node was not removed: another node has the disks of its VM {movable}, and can run it",
                movable=movable[0],
            ),
            hint=f"girginosvm {'ha' if fenced_pools(reader) else 'drbd'} promote {movable[0]}",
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
                    "girginosvm quorum shows which voting nodes are unreachable; start them, or repair the network"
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
    if is_online:
        removal_preview.require_no_copies(reader, member)


HANDLERS: Final[dict[Any, Any]] = {PrepareVm: create_replicas, RemoveMember: check_removal}
