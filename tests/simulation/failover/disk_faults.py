"""Faults of the disks below replicated copies. DRBD notices them at the next write."""

from __future__ import annotations

from girginosvm.core.parsing.units import GIB

_OTHER_FILES = "/other-files"


def _set_failing(node, fails):
    for link in node.cluster.links.values():
        with link.edit() as resource:
            if node.id in resource.copies:
                resource.copies[node.id].fails = fails


def break_disk(node):
    _set_failing(node, True)


def fill_pool(node):
    node.state.section("allocated")[_OTHER_FILES] = 1000 * GIB
    _set_failing(node, True)


def repair_disk(node):
    """Free the pool's space, and let the disk work again. That attaches nothing."""
    node.state.section("allocated").pop(_OTHER_FILES, None)
    _set_failing(node, False)


def lose_all_power(cluster):
    """Switch both hosts off at the same moment, so that the standby node loses what it has not flushed."""
    primaries = {name for link in cluster.links.values() for name, copy in link.read().copies.items() if copy.primary}
    for node in sorted(cluster.nodes, key=lambda node: node.id in primaries):
        node.lose_power()
