"""Nodes with NUMA nodes, for VMs with dedicated cores."""

from __future__ import annotations

from typing import Any

from girginosvm.core.host.tuning_types import HostCapabilities, NumaNode
from girginosvm.core.parsing.units import GIB
from girginosvm.features.cluster.node.capabilities import NodeCapabilities


def capabilities(
    *, sockets: int = 2, cores: int = 4, threads: int = 2, memory_gb: int = 128, huge_pages: int = 0, **fields: Any
) -> NodeCapabilities:
    """The numbers are those of each NUMA node. Processors are numbered as Linux does: first one thread of each core."""
    numa_nodes = tuple(
        NumaNode(
            number=socket,
            cores=tuple(
                tuple(socket * cores + core + thread * sockets * cores for thread in range(threads))
                for core in range(cores)
            ),
            memory_bytes=memory_gb * GIB,
            huge_pages=huge_pages,
        )
        for socket in range(sockets)
    )
    host = HostCapabilities(numa_nodes=numa_nodes, has_secure_boot=True, has_tpm=True, has_io_uring=True)
    return NodeCapabilities(**{"host": host, "huge_pages_from_bytes": 64 * GIB, "guest_numa_nodes": 2} | fields)
