"""Stores what each node offers to VMs with dedicated cores, Secure Boot or a TPM.

Nodes report this through the log, so that every node makes the same bookings.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Final

import msgspec

from girginosvm.core.host.tuning_types import HUGE_PAGE_BYTES, HostCapabilities, IoOptions
from girginosvm.features.shared import activity
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

# A condition for a row ``p`` of vm_pinning: its VM is on that node, or moves there. Otherwise it waits for a failover.
PINNING_IS_USED: Final = f"""(EXISTS (SELECT 1 FROM vm WHERE vm.id = p.vm AND vm.node = p.node)
  OR {activity.has_work("p.vm", activity.arrival("p.node"))})"""
# Memory that ``node_load`` does not count, and that ordinary VMs cannot get either.
IDLE_HUGE_PAGES: Final = f"""SELECT c.node, max(0, c.huge_bytes - (SELECT ifnull(sum(p.huge_bytes), 0) FROM vm_pinning p
  WHERE p.node = c.node AND {PINNING_IS_USED})) AS bytes FROM node_capability c WHERE c.huge_bytes > 0"""


class NodeCapabilities(msgspec.Struct, frozen=True, kw_only=True):
    """What a host offers to VMs, together with the settings of its node.

    ``reserve_cores`` are never dedicated to a VM. A VM with at least ``huge_pages_from_bytes`` of memory gets huge
    pages, unless that value is 0.
    """

    host: HostCapabilities = HostCapabilities()
    io: IoOptions = IoOptions()
    reserve_cores: int = 1
    huge_pages_from_bytes: int = 0
    guest_numa_nodes: int = 0


def store_capabilities(tx: Tx, node: str, capabilities: NodeCapabilities) -> None:
    """Replace the capabilities of a node."""
    huge_bytes = sum(numa.huge_pages for numa in capabilities.host.numa_nodes) * HUGE_PAGE_BYTES
    encoded = msgspec.json.encode(capabilities).decode()
    tx.execute("INSERT OR REPLACE INTO node_capability VALUES (?, ?, ?)", (node, encoded, huge_bytes))


@lru_cache(maxsize=1024)
def decode_capabilities(text: str | None) -> NodeCapabilities:
    """Decode stored capabilities. A node that has reported none offers nothing.

    The result is cached, because each placement of a VDS reads the capabilities of all nodes.
    """
    return msgspec.json.decode(text, type=NodeCapabilities) if text else NodeCapabilities()


def capabilities_by_node(db: Reader | Tx) -> dict[str, NodeCapabilities]:
    """Return the capabilities of all nodes by their IDs."""
    reported = db.mapping("SELECT id, capabilities FROM node LEFT JOIN node_capability ON node = id ORDER BY id")
    return {node: decode_capabilities(text) for node, text in reported.items()}


def idle_huge_bytes(db: Reader | Tx) -> dict[str, int]:
    """Return the memory in huge pages that no VM uses, by node."""
    return db.mapping(IDLE_HUGE_PAGES + " ORDER BY c.node")
