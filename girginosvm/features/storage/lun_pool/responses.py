"""Answers of the REST API about LUNs."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.texts.messages import Message


class LunOnNode(msgspec.Struct, frozen=True, kw_only=True):
    """A LUN as one node sees it. ``in_use``: its host has it mounted or open, other than for a storage pool."""

    node: str
    size_bytes: int
    paths: int
    paths_up: int
    in_use: bool


class Lun(msgspec.Struct, frozen=True, kw_only=True):
    """A multipath device of one or more nodes. ``contents_detail``: what its data is, or why that is unknown.

    ``pool``: the storage pool of this cluster on it. ``missing_on``: the nodes that lack it. ``problem``: why `storage
    pool create` would refuse it; the abilities of the array are tested only then. ``paths``: ``nodes`` in short.
    """

    wwid: str
    size_bytes: int
    model: str
    contents: Literal["empty", "data", "pool", "unknown"]
    contents_detail: str
    pool: str
    paths: str
    nodes: list[LunOnNode]
    missing_on: list[str]
    problem: str
    problem_said: Message | None = None


class NodeNotAsked(msgspec.Struct, frozen=True, kw_only=True):
    """A node that has not answered, or that lacks the programs for LUNs."""

    node: str
    problem: str


class Luns(msgspec.Struct, frozen=True, kw_only=True):
    """The LUNs of all nodes."""

    items: list[Lun]
    not_asked: list[NodeNotAsked]


class LunPoolPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The LUN that a new storage pool would get. ``nodes``: those that would test it. ``erases``: the data that would
    be lost. ``needs_claim``: it has the pool of another cluster, and is not changed before `storage pool claim`.
    ``reports_aborts``: the bit TAS of the array.
    """

    name: str
    wwid: str
    model: str
    size_bytes: int
    nodes: list[str]
    erases: str
    needs_claim: bool
    reports_aborts: bool


class TriedPath(msgspec.Struct, frozen=True, kw_only=True):
    """What has become of a write on one path of a node. ``refused``: the path is not registered at the array."""

    node: str
    device: str
    result: Literal["written", "refused", "down", "failed"]
    detail: str = ""


class LunReport(msgspec.Struct, frozen=True, kw_only=True):
    """What the test of a pool has found out about its array.

    ``has_type_7``, ``has_aptpl``: it has that type of reservation, and keeps it through a power failure.
    ``reports_aborts``: its bit TAS. ``registrations``: those of all hosts. ``fenced_node``: the node that was fenced
    for the test. ``untried_because``: why none was.
    """

    wwid: str
    model: str
    size_bytes: int
    has_type_7: bool
    has_aptpl: bool
    reports_aborts: bool
    trust_abort: bool
    registrations: int
    paths: list[TriedPath]
    fenced_node: str = ""
    untried_because: str = ""
