"""REST answer of `cluster recover`, and the lost members in its log entry."""

from __future__ import annotations

from typing import Annotated

import msgspec
from msgspec import Meta


class LostMember(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A former member."""

    id: Annotated[str, Meta(max_length=64)]
    name: Annotated[str, Meta(max_length=64)]


class Recovery(msgspec.Struct, frozen=True, kw_only=True):
    """The plan of a recovery, or with ``done`` its result. ``reason``: why it is not possible; empty if it is.
    ``last_entry``: the end of this node's log. ``gone``: nodes that are lost for good. ``rejoin``: nodes that have to
    join again. ``may_be_lost``: changes that may be lost. ``machines_there``: VMs on lost nodes. ``centers``: centers
    that are closed, and how to open each again. ``command``: the next command. ``may_run_twice``: when a lost host
    would start its VMs again."""

    node: str
    cluster: str
    done: bool
    possible: bool
    reason: str
    hint: str
    voters: list[str]
    last_entry: str
    gone: list[str]
    rejoin: list[str]
    may_be_lost: list[str]
    machines_there: list[str]
    centers: list[str]
    sentence: str
    command: str
    may_run_twice: str = ""
