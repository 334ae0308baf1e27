"""The types that the Raft layer passes to the state machine."""

from __future__ import annotations

from typing import Literal

import msgspec


class ApplyHalted(Exception):
    """This node must not apply further entries; the message says why. Nothing of the current entry is kept."""


class UpgradeRequired(ApplyHalted):
    """The entry needs a newer release. The node continues with it after an upgrade."""


class NodeRemoved(ApplyHalted):
    """The entry or snapshot removes this node from the cluster, with data that only this node has. The node keeps its
    state from before, and can join again with it."""


class SnapshotRejected(Exception):
    """The snapshot does not belong to this state machine. Nothing was changed."""


class AppliedPosition(msgspec.Struct, frozen=True):
    """The last applied entry, with its timestamp."""

    index: int
    term: int
    at_ms: int


class ConfChange(msgspec.Struct, frozen=True, omit_defaults=True):
    """A change of the members, as written to the log.

    * ``add``: add a learner, with its ``address``
    * ``nominate``: the learner is to become a voter soon
    * ``promote``: make the learner a voter
    * ``demote``: make the voter a learner
    * ``remove``: remove the member
    * ``survive``: make it the only member (forced recovery)
    """

    kind: Literal["add", "nominate", "promote", "demote", "remove", "survive"]
    member: str
    address: str = ""


class Entry(msgspec.Struct, frozen=True, omit_defaults=True, rename={"timestamp_ms": "at_ms", "batch_id": "number"}):
    """One log entry: a batch of commands with the timestamp of the leader and the proposing node.

    ``batch_id`` is assigned by the proposing node, which uses it to recognize the batch when it is applied. An entry
    without commands (the first one of a new leader, or a ``change``) only advances the index.
    """

    index: int
    term: int
    timestamp_ms: int
    node: str
    commands: tuple[bytes, ...]
    batch_id: int = 0
    change: ConfChange | None = None


class ChangedVms(msgspec.Struct, frozen=True):
    """The VMs whose rows an entry has changed, the nodes that these rows name or named, and the changed columns of the
    table ``vm``."""

    vms: frozenset[str] = frozenset()
    nodes: frozenset[str] = frozenset()
    columns: frozenset[str] = frozenset()


class ApplyResult(msgspec.Struct, frozen=True):
    """The result of an applied entry: one outcome per command, and the tables that it changed."""

    outcomes: tuple[bytes, ...]
    changed_tables: tuple[str, ...] = ()
    changed_vms: ChangedVms | None = None  # None: any VM may have changed
