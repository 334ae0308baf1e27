"""Tells users whether a host may go down now, with all reasons against that."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import AgentRequest, action
from girginosvm.core.errors import NoQuorum
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.node_control import RaftView
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.replication.downtime import service as downtime
from girginosvm.features.replication.downtime.quorum import Code, Obstacle
from girginosvm.features.vm.migration.evacuation_status import count_vms_at_work
from girginosvm.state.reader import Reader

if TYPE_CHECKING:
    from girginosvm.features.shared.context import NodeContext


class DowntimeObstacle(msgspec.Struct, frozen=True, kw_only=True):
    """A reason against it. ``waived``: the safeguard `ceph-redundancy` is off, so runs on the hosts do not wait."""

    code: Code
    detail: str
    detail_said: Message
    waived: bool


class Downtime(msgspec.Struct, frozen=True, kw_only=True):
    """``may_go_down`` is true if there are no ``obstacles``."""

    node: str
    may_go_down: bool
    obstacles: list[DowntimeObstacle]


@action(
    "GET /v1/nodes/{node}/downtime",
    cli="node downtime",
    permission="node.read",
    summary="Show whether a host may be rebooted or switched off now, and why not",
    response=Downtime,
    examples=("girginosvm node maintenance status --downtime h2",),
)
class ShowDowntime(AgentRequest, frozen=True, kw_only=True):
    """It considers the VMs on the host, the quorum, the copies of replicated disks, Ceph on the same hosts, and the
    keys of encrypted pools. The command ends with exit code 10 if the host must stay on."""

    node: Annotated[NameOrId, field("Node or witness.", resource="member")]


async def show_downtime(context: NodeContext, request: ShowDowntime, _: Actor) -> Downtime:
    """See ``ShowDowntime``. The database does not say whether a witness is reachable, so Raft is asked."""
    view = await context.control.view()
    if not view.leader or view.is_outdated:
        detail = phrase("it is unknown whether the host may go down: this node gets no changes from a leader")
        raise NoQuorum("no-leader", detail, hint="girginosvm status --quorum")
    return await context.read(lambda reader: describe(reader, request.node, view))


def describe(reader: Reader, node: str, view: RaftView) -> Downtime:
    """Return the answer for a member."""
    members = downtime.load_members(reader, view)
    name = next((each.name for each in members if each.id == node), "") or node_name(reader, node)
    found = downtime.obstacles(reader, node, members)
    if count := count_vms_at_work(reader, node):
        why = phrase("VMs that run on {node}, or move from or to it: {count}", node=name, count=count)
        found.insert(0, Obstacle("vms-running", why))
    return Downtime(
        node=name,
        may_go_down=not found,
        obstacles=[
            DowntimeObstacle(code=each.code, detail=each.why.text, detail_said=each.why, waived=each.is_waived)
            for each in found
        ],
    )


HANDLERS: Final[dict[type, object]] = {ShowDowntime: show_downtime}
