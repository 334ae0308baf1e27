"""Finds domains that belong to the cluster, but not on the host that has them. Pure.

They come from a host that was declared lost and has returned, or from a VM that runs on two hosts. They are reported,
and never started or stopped.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import msgspec

from girginosvm.core.host.host_types import ObservedDomain, PowerState


class VmLocation(msgspec.Struct, frozen=True):
    """The node that the cluster has a VM on, by id and by name."""

    node: str
    node_name: str


class OrphanDomain(msgspec.Struct, frozen=True):
    """A domain that belongs to the cluster, but not on the host that has it.

    ``domain`` is its name in libvirt. ``expected_node`` names the node that the cluster has the VM on; it is empty if
    the domain has girginosvm's metadata, but the cluster does not know the VM.
    """

    id: str
    domain: str
    is_running: bool
    expected_node: str = ""


class MovingVms(msgspec.Struct, frozen=True):
    """IDs of VMs of which a node may have a domain although they are not on it.

    ``arriving``: it is the target of their migration. ``left``: it deletes the domain by itself, because the VM has
    moved away, was taken over, or has not arrived.
    """

    arriving: frozenset[str] = frozenset()
    left: frozenset[str] = frozenset()


def find_orphans(
    domains: Iterable[ObservedDomain], locations: Mapping[str, VmLocation], node: str, moving: MovingVms | None = None
) -> tuple[OrphanDomain, ...]:
    """Return the orphans among the domains of ``node``, running ones first.

    ``locations`` has all VMs of the cluster. The domain of a VM that has left is an orphan only while it executes.
    """
    orphans, moving = [], moving or MovingVms()
    for domain in domains:
        if domain.id in moving.arriving or (domain.id in moving.left and domain.power is not PowerState.RUNNING):
            continue
        location = locations.get(domain.id)
        if (location is None and domain.managed) or (location is not None and location.node != node):
            is_running = domain.power in (PowerState.RUNNING, PowerState.PAUSED)
            expected_node = location.node_name if location else ""
            orphans.append(OrphanDomain(domain.id, domain.name, is_running, expected_node))
    return tuple(
        sorted(orphans, key=lambda orphan: (not orphan.is_running, not orphan.expected_node, orphan.domain, orphan.id))
    )
