"""Build the answer of `status`: members, voters, feature level and problems. Pure."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core import feature_levels
from girginosvm.daemon.cluster.quorum import read_only_reason
from girginosvm.daemon.cluster.snapshot import ClusterSnapshot
from girginosvm.features.cluster.membership import leader_preference, responses
from girginosvm.features.cluster.membership.cluster_view import ClusterView
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement import is_state_current
from girginosvm.features.shared.update_turns import holds_level
from girginosvm.state.reader import Reader

QUORUM_LOST_HINT: Final = (
    "the cluster continues automatically when enough voting nodes are reachable again; if most of them are lost for "
    "good, `girginosvm cluster recover` on this node shows how to recover"
)
_UNKNOWN_RELEASE: Final = feature_levels.NodeRelease("", "", "", 0, 0)


class ReleaseOverview(msgspec.Struct, frozen=True):
    """The active feature level, the release of each node, and the unreachable nodes, at a moment of log time."""

    level: int
    nodes: tuple[feature_levels.NodeRelease, ...]
    at_ms: int
    unreachable: frozenset[str] = frozenset()
    is_held: bool = False  # by an update

    @classmethod
    def of(cls, reader: Reader) -> ReleaseOverview:
        """Read it from this node's database."""
        releases, unreachable = nodes.node_releases(reader), nodes.stale_nodes(reader)
        return cls(reader.level, releases, reader.log_time_ms, unreachable, holds_level(reader))


def build_membership(snapshot: ClusterSnapshot, releases: ReleaseOverview, *, removed: bool) -> responses.Membership:
    """Build the answer. ``removed``: other members report that this node was removed from the cluster."""
    view, status = snapshot.view, snapshot.status
    level = feature_levels.decide_level(
        releases.level, releases.nodes, view.quorum_voters, releases.at_ms, reached=view.reachable
    )
    if releases.is_held:
        level = feature_levels.held_by_update(releases.level)
    return responses.Membership(
        cluster=snapshot.addresses.cluster,
        node=snapshot.addresses.name,
        leader=view.name_of(view.leader),
        term=status.term if status else 0,
        applied_index=status.applied_index if status else 0,
        last_index=status.last_index if status else 0,
        last_term=status.last_term if status else 0,
        voters=len(view.quorum_voters),
        voters_reached=len(view.reachable_voters),
        quorum=read_only_reason(snapshot) is None,
        level=releases.level,
        level_reason=level.reason,
        level_said=level.message,
        members=_describe_members(view, releases, is_halted=bool(status and status.halt_reason)),
        problems=_list_problems(snapshot, removed=removed),
    )


def _list_problems(snapshot: ClusterSnapshot, *, removed: bool) -> list[str]:
    view, reason = snapshot.view, read_only_reason(snapshot)
    problems = [snapshot.notice] if snapshot.notice else []
    if reason and reason.text != snapshot.notice:
        problems.append(reason.text)
    if reason and view.tolerated_failures < 0 and view.quorum_voters and not removed:
        problems.append(QUORUM_LOST_HINT)
    return problems + [
        f"{row.name} is drained, but keeps its vote until the other voting nodes have a quorum without it"
        for row in view.rows
        if row.drained and row.id in view.quorum_voters
    ]


def _describe_members(view: ClusterView, releases: ReleaseOverview, *, is_halted: bool) -> list[responses.Member]:
    release_by_node = {release.id: release for release in releases.nodes}
    return [
        responses.Member(
            id=row.id,
            name=row.name,
            address=row.address,
            api=row.api,
            state=row.state,
            role="leader" if row.id == view.leader else "voter" if row.id in view.quorum_voters else "observer",
            reached=view.is_reachable(row.id),
            heard=is_state_current(
                is_local=row.id == view.node,
                is_unresponsive=row.id in releases.unreachable,
                is_cut_off=view.is_isolated or is_halted,
            ),
            lag=view.lag.get(row.id),
            witness=row.witness,
            drained=row.drained,
            order=leader_preference.preference_of(row),
            here=row.id == view.node,
            release=release_by_node.get(row.id, _UNKNOWN_RELEASE).release,
            level=release_by_node.get(row.id, _UNKNOWN_RELEASE).level,
        )
        for row in view.rows
    ]
