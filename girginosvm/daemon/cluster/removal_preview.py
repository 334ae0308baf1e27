"""Preview what would be lost if a node were removed, and why that would be refused. Changes nothing."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable

import msgspec

from girginosvm.core.errors import Problem
from girginosvm.daemon.cluster.leave import check_can_leave
from girginosvm.daemon.cluster.snapshot import ClusterSnapshot
from girginosvm.features.cluster.membership import removal_preview, requests, responses
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement import is_state_current
from girginosvm.features.ha.failover.facts import names_of_vms_with_standby
from girginosvm.features.ha.failover.handlers import check_node_down, require_current_copies
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.context import NodeContext, ReadFn
from girginosvm.state.reader import Reader


class RemovalPreviewer:
    """Answers the previews of `cluster remove` and `cluster leave`."""

    def __init__(
        self,
        *,
        query_database: ReadFn,
        get_snapshot: Callable[[], Awaitable[ClusterSnapshot]],
        get_context: Callable[[], NodeContext],
    ) -> None:
        self._query_database = query_database
        self._get_snapshot = get_snapshot
        self._get_context = get_context

    async def preview_removal(self, request: requests.PreviewRemoval) -> responses.RemovalPreview:
        """What ``RemoveMember`` would delete, and why it would be refused. Raises NotFound for an unknown member."""

        def check(reader: Reader, is_isolated: bool) -> None:
            removal_preview.check_removable(reader, REGISTRY.holdings, request.member, lost=request.lost)
            if request.lost:
                check_node_down(reader, request.member, isolated=is_isolated)

        await self._query_database(lambda reader: removal_preview.removed_name(reader, request.member))
        preview = await self._preview(request.member, check)
        vms = await self._query_database(lambda reader: _vms_that_move(reader, request.member))
        moving = vms if request.lost else []
        warning = await self._query_database(
            lambda reader: removal_preview.describe_recovery(reader, preview.name, moving)
        )
        refused = preview.refused or await self._refusal_for_copies(request)
        return msgspec.structs.replace(preview, refused=refused, recoverable=vms, warning=warning)

    async def _refusal_for_copies(self, request: requests.PreviewRemoval) -> str:
        try:
            await require_current_copies(self._get_context(), RemoveMember(member=request.member, lost=request.lost))
        except Problem as problem:
            return removal_preview.describe_refusal(problem)
        return ""

    async def preview_leave(self, member: str, *, removed: bool) -> responses.RemovalPreview:
        """The same for this node. ``removed``: other members report that it was removed already."""
        preview = await self._preview(member, lambda reader, _: check_can_leave(reader, member, removed=removed))
        return msgspec.structs.replace(preview, vote=_removed_note(preview), keys="") if removed else preview

    async def _preview(self, member: str, check: Callable[[Reader, bool], object]) -> responses.RemovalPreview:
        view = (await self._get_snapshot()).view

        def fetch(reader: Reader) -> responses.RemovalPreview:
            unreachable = nodes.unreachable_nodes(reader)
            reachable = view.assumed_reachable(unreachable)
            is_current = is_state_current(
                is_local=member == view.node,
                # A member that was declared lost has no row, and the leader does not monitor it.
                is_unresponsive=member in unreachable or member not in view.names,
                is_cut_off=view.is_isolated,
            )
            impact = removal_preview.removal_impact(reader, member, is_current=is_current)
            return responses.RemovalPreview(
                member=member,
                name=view.names.get(member) or nodes.node_name(reader, member),
                refused=removal_preview.error_text(lambda: check(reader, view.is_isolated)),
                vote=removal_preview.describe_vote(view, member, reachable),
                keys=removal_preview.describe_key_change(view, member, reachable),
                center=impact.center,
                disks=impact.disks,
                images=impact.images,
                machines=impact.machines,
            )

        preview: responses.RemovalPreview = await self._query_database(fetch)
        return preview


def _vms_that_move(reader: Reader, member: str) -> list[str]:
    """`--lost` does not move a VM that its standby node can run: it is refused until a user has promoted that node."""
    shared = Counter(removal_preview.recoverable_vms(reader, member))  # VMs of two projects can have one name
    return list((shared - Counter(names_of_vms_with_standby(reader, member))).elements())


def _removed_note(preview: responses.RemovalPreview) -> str:
    """What the preview of `cluster leave` shows on a node that the cluster has removed already."""
    if not preview.machines:
        return "the cluster has already removed this node"
    return (
        "the cluster has already removed this node. Its VMs keep running, but unmanaged after it has left; "
        "to keep them managed, join the cluster again instead: girginosvm cluster join"
    )
