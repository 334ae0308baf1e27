"""Finds the nodes that cannot share a VM with another node, because of their operating system or their DRBD."""

from __future__ import annotations

from girginosvm.core.host.platform import NAMES, reported_platform
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@since(level=5, before=lambda *_, **__: dict[str, tuple[str, PlacementMessage]]())
def nodes_unlike(db: Reader | Tx, node: str, *, replicates: bool = False) -> dict[str, tuple[str, PlacementMessage]]:
    """Return the nodes that cannot take a VM of this node, each with error code and reason.

    With ``replicates`` they also need the same major version of DRBD. What a node has not reported excludes nothing.
    """
    reasons = (_other_drbd(db, node) if replicates else {}) | _other_platform(db, node)
    return {other: ("platform-differs", reason) for other, reason in reasons.items()}


def _other_platform(db: Reader | Tx, node: str) -> dict[str, PlacementMessage]:
    """Red Hat's QEMU has only machine types of its own, and Debian's has none of these."""
    systems = db.mapping("SELECT id, os FROM node ORDER BY id")
    own = reported_platform(systems.get(node, ""))
    if own is None:
        return {}
    return {
        other: PlacementMessage("platform", {"has": NAMES[platform].title, "needs": NAMES[own].title})
        for other, system in systems.items()
        if (platform := reported_platform(system)) and platform != own
    }


def _other_drbd(db: Reader | Tx, node: str) -> dict[str, PlacementMessage]:
    versions = db.mapping("SELECT node, version FROM node_drbd ORDER BY node")
    return {
        other: PlacementMessage("drbd-version", {"has": version, "needs": versions[node]})
        for other, version in versions.items()
        if version != versions.get(node, version)
    }
