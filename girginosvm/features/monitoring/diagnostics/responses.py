"""REST answers of `quorum`, `doctor` and `vm list --local`."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.features.monitoring.checklist.responses import ChecklistLine

State = Literal["ok", "warn", "fail"]


class ManualStep(msgspec.Struct, frozen=True):
    """A command to run on a host while the cluster has no quorum."""

    command: str
    what: str


class QuorumMember(msgspec.Struct, frozen=True, kw_only=True):
    """One member, as the connected node sees it. ``reached``: whether it is reachable at its Raft port (1995); null if
    there is no connection to it, as between two observers. ``vms``: the number of VMs on it; null if it is unknown.
    ``panel``: whether its API port (1996) accepts connections.
    ``lag``: the number of changes that it is behind the leader. ``heard_ms``: the time since its last message. Only the
    leader knows these two; elsewhere they are null."""

    name: str
    role: str  # leader, voter, nominated, observer; or joining
    reached: bool | None
    vms: int | None = None
    address: str
    panel: bool | None
    api: str
    lag: int | None
    heard_ms: int | None
    witness: bool
    drained: bool
    here: bool
    id: str


class Quorum(msgspec.Struct, frozen=True, kw_only=True):
    """Whether the cluster has a quorum, so that changes are possible, and its members. ``may_fail``: how many more
    voting nodes may fail at once without losing the quorum. ``says`` describes the state in English; ``code`` and
    ``values`` are the same text for translation. ``vms_say``: without a quorum, what is known of the VMs."""

    quorum: bool
    says: str
    code: str
    values: dict[str, str | int]
    vms_say: list[str] = []
    node: str
    leader: str
    leader_age_ms: int | None
    term: int
    last_index: int
    applied_index: int
    voters: int
    voters_reached: int
    may_fail: int
    members: list[QuorumMember]
    by_hand: list[ManualStep]


class Check(msgspec.Struct, frozen=True):
    """The result of one check. ``says`` describes it in English, ``next`` what to do about a problem. ``code``,
    ``advice`` and ``values`` are the same texts for translation."""

    name: str
    state: State
    says: str
    next: str = ""
    code: str = ""
    advice: str = ""
    values: dict[str, str | int | list[Message]] = {}


class Diagnosis(msgspec.Struct, frozen=True, kw_only=True):
    """The results of all checks of one node, the worst first. ``verdict`` is the worst state among them.
    ``checklist`` is that of `status --checklist`, and has no part in the verdict."""

    verdict: State
    node: str
    version: str
    at: str
    checks: list[Check]
    checklist: list[ChecklistLine] = []


class LocalVm(msgspec.Struct, frozen=True, kw_only=True):
    """A VM as its host sees it. ``state``: running, paused, stopped, crashed, frozen, or unknown if the host does not
    say. It is frozen while its ``writes_wait`` or its ``network_waits``, and has been since ``frozen_since`` at the
    latest. ``waits_for_quorum``: it is off, and starts when its node has a quorum; null if the host does not say.
    ``override_applies``: it waits, and `node start-waiting-vms` starts it."""

    id: str
    name: str
    state: str
    writes_wait: bool
    network_waits: bool
    frozen_since: str | None
    waits_for_quorum: bool | None = False
    override_applies: bool = False


class LocalVms(msgspec.Struct, frozen=True, kw_only=True):
    """The VMs of the node that answers. ``outdated``: that node gets no changes from the cluster, so a VM may have
    moved or failed over. ``problem``: which part of the host has not answered. ``says`` sums it up in English."""

    node: str
    outdated: bool
    problem: str
    says: list[str]
    items: list[LocalVm]
