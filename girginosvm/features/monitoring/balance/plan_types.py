"""Input and result of the decision which VMs move."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Literal, Protocol

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.features.monitoring.balance.figures import NodeGauge
from girginosvm.features.replication.protection.mobility import ANY_NODE, Reach

Cause = Literal["cpu", "memory", "rule"]


class Host(msgspec.Struct, kw_only=True):
    """A node with current figures. ``free_bytes`` are not provisioned; ``reserved_bytes`` of them for failovers."""

    id: str
    name: str
    cpu: NodeGauge
    memory: NodeGauge
    free_bytes: int
    reserved_bytes: int = 0
    takes_vms: bool = True


class Unit(msgspec.Struct, frozen=True, kw_only=True):
    """A VM, with those that a hard rule keeps on the same node."""

    vms: tuple[str, ...]
    names: tuple[str, ...]
    node: str
    cpu: int  # what it may need on another node
    steady_cpu: int  # what its node gets back
    dedicated_cpus: int = 0
    resident_bytes: int  # what its node gets back
    memory_bytes: int  # what it may take on another one
    cost_bytes: int
    standby: str = ""
    reach: Reach = ANY_NODE
    obstacle: Message | None = None
    load_obstacle: Message | None = None  # with this one, it still moves for a rule


class Inventory(Protocol):
    """The VMs of the cluster. A plan asks only for those that it needs."""

    def units_on(self, node: str) -> Mapping[str, Unit]:
        """Return the unit of each VM on a node, by the ID of the VM."""

    def claim(self, unit: Unit, targets: Iterable[str]) -> str | Message:
        """Book a unit on the first of these nodes to which it can migrate. Returns that node, or why there is none."""


class LoadChange(msgspec.Struct, frozen=True, kw_only=True):
    """The load of a node in percent: as measured before a move, and as expected after it."""

    id: str
    name: str
    cpu_before: int
    cpu_after: int
    memory_before: int
    memory_after: int


class PlannedMove(msgspec.Struct, frozen=True, kw_only=True):
    """VMs that move together. ``cost_bytes``: their memory and the disks that are copied, at their full sizes."""

    vm_ids: tuple[str, ...]
    vms: tuple[str, ...]
    cause: Cause
    reason_said: Message
    cost_bytes: int
    source: LoadChange
    target: LoadChange


class Unsolved(msgspec.Struct, frozen=True):
    """A shortage or broken rule that the moves leave. ``key`` is the ID of that node or rule."""

    key: str
    what: Message
    staying: Sequence[tuple[Unit, Message]]


class Plan(msgspec.Struct, frozen=True):
    """``postponed`` counts the nodes and rules for which the plan had no room."""

    moves: list[PlannedMove]
    unsolved: list[Unsolved]
    postponed: int
