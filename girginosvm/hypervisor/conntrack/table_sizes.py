"""Makes the tables of connections and of neighbours large enough that no guest can fill them, and reads their sizes."""

from __future__ import annotations

import contextlib
import os
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.connection_types import KernelTable
from girginosvm.hypervisor.conntrack.rules import INCOMING_FACTOR
from girginosvm.hypervisor.net.iproute import get_parameter, set_parameter

_CONNECTIONS: Final = "netfilter/nf_conntrack_max"
_NEIGHBOURS: Final = ("ipv4/neigh/default/gc_thresh3", "ipv6/neigh/default/gc_thresh3")
_MIN_CONNECTIONS: Final = 1 << 20
_MAX_CONNECTIONS: Final = 1 << 24
_ENTRY_BYTES: Final = 512  # with what counts it
_MEMORY_SHARE: Final = 16  # a full table takes at most this part of the memory
_ENTRIES_PER_BUCKET: Final = 4
# A packet to an unused address takes a neighbour entry for seconds, and also counts as a connection of its sender.
_NEEDED_NEIGHBOURS: Final = 1 << 18


def needed_connections(interfaces: int, max_connections: int, memory_bytes: int) -> int:
    """Return a size with room for the host and all limits, as far as the memory allows. It is a power of two, so that
    it seldom changes."""
    wanted = _MIN_CONNECTIONS // 4 + interfaces * max_connections * (1 + INCOMING_FACTOR)
    affordable = memory_bytes // _MEMORY_SHARE // _ENTRY_BYTES
    size = min(1 << (wanted - 1).bit_length(), 1 << max(affordable.bit_length() - 1, 0), _MAX_CONNECTIONS)
    return max(size, _MIN_CONNECTIONS)


def enlarge(interfaces: int, max_connections: int) -> None:
    """Raise the sizes that are too small. A node in a container may not, and then keeps those of its host."""
    connections = needed_connections(interfaces, max_connections, _memory_bytes())
    sizes = {"netfilter/nf_conntrack_buckets": connections // _ENTRIES_PER_BUCKET, _CONNECTIONS: connections}
    for name in _NEIGHBOURS:  # above the second threshold, each new entry makes the kernel search for old ones
        sizes |= {name: _NEEDED_NEIGHBOURS, name.replace("thresh3", "thresh2"): _NEEDED_NEIGHBOURS // 2}
    for name, size in sizes.items():
        if 0 < (get_parameter(name) or 0) < size:
            with contextlib.suppress(HostError):
                set_parameter(name, size)


def observe() -> tuple[KernelTable, ...]:
    """Return the tables, each with the size that a host with one guest needs.

    A network namespace has none: it shares those of the host outside, and sees neither their use nor all sizes."""
    if get_parameter(_NEIGHBOURS[0]) is None:
        return ()
    needed = {_CONNECTIONS: _MIN_CONNECTIONS} | dict.fromkeys(_NEIGHBOURS, _NEEDED_NEIGHBOURS)
    used = {_CONNECTIONS: get_parameter("netfilter/nf_conntrack_count")}
    return tuple(
        KernelTable(f"net.{name.replace('/', '.')}", size, needed[name], used.get(name))
        for name in needed
        if (size := get_parameter(name))
    )


def _memory_bytes() -> int:
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
