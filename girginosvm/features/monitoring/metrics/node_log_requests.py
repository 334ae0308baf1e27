"""The request for the log of a node, and its answer."""

from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import NameOrId, field

Severity = Literal["error", "warning", "info", "debug"]


class LogLine(msgspec.Struct, frozen=True):
    """``source``: girginosvm, libvirt or kernel. ``unit``: the service of systemd; empty for the kernel."""

    at: str
    severity: Severity
    source: str
    unit: str
    text: str


class NodeLog(msgspec.Struct, frozen=True):
    """The newest line first. ``next``: the cursor for older lines; empty at the beginning of the log. A search ends
    after a few seconds, so an answer can have few lines, or none, although older ones match. ``searched_to``: the time
    of the oldest entry that was examined."""

    items: list[LogLine]
    next: str = ""
    searched_to: str = ""


@action(
    "GET /v1/nodes/{node}/log",
    cli="node log",
    permission="nodelog.read",
    summary="Show the log of a node's host",
    response=NodeLog,
    examples=(
        "girginosvm node show --log h2 --min-severity warning",
        "girginosvm node show --log h2 --writer kernel --search nvme",
    ),
)
class ShowNodeLog(AgentRequest, frozen=True, kw_only=True):
    """Shows the newest lines that the services of girginosvm, libvirt and the kernel have written to the systemd
    journal. Secrets are removed.
    """

    node: Annotated[NameOrId, field("Node, by name or ID.", resource="node")]
    text: Annotated[
        str,
        field("Only lines with this text, in upper or lower case.", flag="search", former_flag="text", max_length=200),
    ] = ""
    source: Annotated[
        Literal["all", "girginosvm", "libvirt", "kernel"],
        field("Only lines from this source.", flag="writer", former_flag="source"),
    ] = "all"
    severity: Annotated[
        Severity, field("Only lines of this severity, and worse ones.", flag="min-severity", former_flag="severity")
    ] = "debug"
    limit: Annotated[int, field("Maximum number of lines.", ge=1, le=1000)] = 100
    cursor: Annotated[
        str,
        field(
            "Continue with older lines: the `next` of an answer.",
            max_length=300,
            pattern=r"^([0-9a-f]{32}(-[0-9a-f]{1,32}){5})?$",
            pattern_help="the value `next` of an earlier answer",
        ),
    ] = ""
