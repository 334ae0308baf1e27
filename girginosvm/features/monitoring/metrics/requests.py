"""Requests for the load of hosts and VMs, and their answers."""

from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import AgentRequest, StreamingRequest, action
from girginosvm.core.fields import NameOrId, VmRef, field

Range = Literal["hour", "day", "month", "year"]
RangeField = Annotated[Range, field("How far back: an hour, a day, 30 days, or a year.")]
NodeRef = Annotated[NameOrId, field("Node, by name or ID.", resource="node")]


class Use(msgspec.Struct, frozen=True):
    """Averages that every release measures. ``cpu_percent``: of all its processors together. ``_s``: per second."""

    cpu_percent: float
    memory_bytes: int
    read_bytes_s: int
    written_bytes_s: int
    received_bytes_s: int
    sent_bytes_s: int


class Load(Use, frozen=True, kw_only=True):
    """With the shares of processor time spent waiting: for disks, and for a real processor. Null if not known."""

    io_wait_percent: float | None = None
    steal_percent: float | None = None


class PresentLoad(Load, frozen=True, kw_only=True):
    """``uptime_s``: since the host has booted, or since the VM was started. ``memory_percent``: the share of its memory
    that it needs; of a VM, as its guest reports it. Each is null if it is not known."""

    memory_percent: float | None = None
    uptime_s: int | None = None


class LoadHistory(msgspec.Struct, frozen=True):
    """``times``: the beginning of each step, in seconds since 1970. The other lists have its averages, or null."""

    step_s: int
    times: list[int]
    cpu_percent: list[float | None]
    memory_bytes: list[float | None]
    read_bytes_s: list[float | None]
    written_bytes_s: list[float | None]
    received_bytes_s: list[float | None]
    sent_bytes_s: list[float | None]
    io_wait_percent: list[float | None] = []
    steal_percent: list[float | None] = []


class VmLoad(PresentLoad, frozen=True):
    """The load of a running VM."""

    id: str
    name: str
    node: str


class VmLoads(msgspec.Struct, frozen=True):
    """The highest load first. ``unreachable``: nodes whose VMs are missing."""

    items: list[VmLoad]
    unreachable: list[str] = []


class NodeLoad(VmLoads, frozen=True):
    """The load of a node's VMs. ``host``: that of the whole host; null if it has not been measured yet."""

    host: PresentLoad | None = None


class HostLoad(PresentLoad, frozen=True):
    """The load of the host of a node."""

    id: str
    name: str


class HostLoads(msgspec.Struct, frozen=True):
    """Nodes that are unreachable, or have not measured their load yet, are missing."""

    items: list[HostLoad]


@action("GET /v1/vms/{vm}/metrics", permission="vm.read", summary="Show the past load of a VM", response=LoadHistory)
class ShowVmHistory(AgentRequest, frozen=True, kw_only=True):
    """Combines the measurements of all reachable nodes on which the VM has run."""

    vm: VmRef
    range: RangeField = "hour"


@action(
    "GET /v1/nodes/{node}/metrics", permission="node.read", summary="Show the past load of a node", response=LoadHistory
)
class ShowNodeHistory(AgentRequest, frozen=True, kw_only=True):
    """Shows the load of the host, or the load of one VM while it ran on this node."""

    node: NodeRef
    range: RangeField = "hour"
    vm: Annotated[str, field("VM; empty: the host.", resource="vm", max_length=127)] = ""


@action(
    "GET /v1/load",
    cli="vm top",
    permission="vm.read",
    summary="Show the VMs with the highest load",
    response=VmLoads,
    examples=("girginosvm vm top --sort disk",),
)
class ListVmLoad(AgentRequest, frozen=True, kw_only=True):
    """Averages over ten seconds, from all nodes."""

    by: Annotated[
        Literal["cpu", "memory", "disk", "network", "io-wait", "steal"],
        field("What to sort by.", flag="sort", former_flag="by"),
    ] = "cpu"
    count: Annotated[int, field("How many VMs to show.", flag="limit", former_flag="count", ge=1, le=100_000)] = 20


@action(
    "GET /v1/nodes/{node}/load", permission="vm.read", summary="Show the load of the VMs of a node", response=NodeLoad
)
class ListNodeLoad(AgentRequest, frozen=True, kw_only=True):
    """Averages over ten seconds, in no order."""

    node: NodeRef


@action("GET /v1/load/nodes", permission="vm.read", summary="Show the load of all hosts", response=HostLoads)
class ListHostLoad(AgentRequest, frozen=True, kw_only=True):
    """Averages over ten seconds. The memory is what is in use, unlike the provisioned `memory_used_mb` of a node."""


@action("GET /metrics", permission="node.read", summary="Export the counters of this node for Prometheus")
class ExportMetrics(StreamingRequest, frozen=True, kw_only=True):
    """Prints the counters of the host and its running VMs, and the states of its VMs and of the quorum, in the text
    format of Prometheus. The leader adds the alerts, and the VMs of unreachable nodes. Scrape every node.
    """

    media_type = "text/plain"
