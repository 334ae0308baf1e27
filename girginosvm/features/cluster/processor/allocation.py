"""Chooses the cores of a VM on one node. Pure.

A VM gets whole cores, so that it shares no core with the VM of another customer, and all of them on the NUMA node that
has its memory.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from girginosvm.core.host.tuning_types import HUGE_PAGE_BYTES, GuestLayout, Pinning
from girginosvm.core.parsing.units import GIB, format_size
from girginosvm.features.cluster.node.capabilities import NodeCapabilities
from girginosvm.features.cluster.node.messages import PlacementMessage

# From this size on, a guest can be given several NUMA nodes.
_GUEST_NUMA_VCPUS: Final = 8
_GUEST_NUMA_BYTES: Final = 16 * GIB


class Demand(msgspec.Struct, frozen=True):
    """The dedicated cores and the memory that a VM needs on a node.

    ``layout`` is set for a VM that has a layout already. Otherwise the node's settings decide.
    """

    vcpu: int
    memory_bytes: int
    layout: GuestLayout | None = None


class Booking(msgspec.Struct, frozen=True):
    """The dedicated cores and the memory that another VM has on the node."""

    pinning: Pinning
    memory_bytes: int


class FreeResources(msgspec.Struct, frozen=True, kw_only=True):
    """The free cores, memory and huge pages of one NUMA node. ``memory_bytes`` does not include the huge pages."""

    numa_node: int
    cores: tuple[tuple[int, ...], ...]
    memory_bytes: int
    huge_pages: int

    @property
    def cpus(self) -> int:
        """The number of processors in ``cores``."""
        return sum(map(len, self.cores))


def free_resources(node: NodeCapabilities, reserve_bytes: int, bookings: Sequence[Booking]) -> list[FreeResources]:
    """Return what is free on each NUMA node of a host.

    The host keeps its first cores for itself, and ``reserve_bytes`` of each NUMA node.
    """
    numa_nodes = node.host.numa_nodes
    reserved = sorted(core for numa in numa_nodes for core in numa.cores)[: node.reserve_cores]
    taken = {cpu for cpus in (*reserved, *(booking.pinning.cpus for booking in bookings)) for cpu in cpus}
    result = []
    for numa in numa_nodes:
        here = [booking for booking in bookings if booking.pinning.numa_node == numa.number]
        huge_bytes = sum(booking.memory_bytes for booking in here if booking.pinning.layout.huge_pages)
        other_bytes = sum(booking.memory_bytes for booking in here) - huge_bytes
        free = FreeResources(
            numa_node=numa.number,
            cores=tuple(core for core in numa.cores if taken.isdisjoint(core)),
            memory_bytes=max(0, numa.memory_bytes - numa.huge_pages * HUGE_PAGE_BYTES - reserve_bytes - other_bytes),
            huge_pages=max(0, numa.huge_pages - huge_bytes // HUGE_PAGE_BYTES),
        )
        result.append(free)
    return result


def allocate(demand: Demand, node: NodeCapabilities, free: Sequence[FreeResources]) -> Pinning | PlacementMessage:
    """Return the cores for a VM, or the reason why it does not fit.

    The VM gets the fullest NUMA node that is large enough, so that the others stay free for larger VMs.
    """
    in_huge_pages = demand.layout.huge_pages if demand.layout else 0 < node.huge_pages_from_bytes <= demand.memory_bytes

    def free_bytes(numa: FreeResources) -> int:
        return numa.huge_pages * HUGE_PAGE_BYTES if in_huge_pages else numa.memory_bytes

    with_cores = [numa for numa in free if numa.cpus >= demand.vcpu]
    if not with_cores:
        return PlacementMessage("cores", {"free": max((numa.cpus for numa in free), default=0), "asked": demand.vcpu})
    fitting = [numa for numa in with_cores if free_bytes(numa) >= demand.memory_bytes]
    if not fitting:
        sizes = {"free": max(map(free_bytes, with_cores)), "asked": demand.memory_bytes}
        code = "huge-pages" if in_huge_pages else "numa-memory"
        return PlacementMessage(code, {name: format_size(size) for name, size in sizes.items()})
    numa = min(fitting, key=lambda numa: (numa.cpus, numa.numa_node))
    cores: list[tuple[int, ...]] = []
    while sum(map(len, cores)) < demand.vcpu:
        cores.append(numa.cores[len(cores)])
    layout = demand.layout or _layout(demand, node, cores, in_huge_pages=in_huge_pages)
    return Pinning(numa_node=numa.numa_node, cpus=tuple(cpu for core in cores for cpu in core), layout=layout)


def _layout(
    demand: Demand, node: NodeCapabilities, cores: Sequence[tuple[int, ...]], *, in_huge_pages: bool
) -> GuestLayout:
    """Choose the topology that a guest sees. It has NUMA nodes and threads only if its vCPUs divide evenly."""
    is_large = demand.vcpu >= _GUEST_NUMA_VCPUS and demand.memory_bytes >= _GUEST_NUMA_BYTES
    count = node.guest_numa_nodes
    numa_nodes = count if is_large and count > 1 and demand.vcpu % count == 0 else 1
    threads = len(cores[0])
    has_threads = all(len(core) == threads for core in cores) and demand.vcpu % (numa_nodes * threads) == 0
    return GuestLayout(huge_pages=in_huge_pages, numa_nodes=numa_nodes, threads=threads if has_threads else 1)
