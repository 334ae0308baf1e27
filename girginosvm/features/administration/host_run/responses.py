"""The answers about a run on the hosts."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.errors import ErrorInfo
from girginosvm.core.texts.messages import Message
from girginosvm.features.administration.cluster_selftest.records import RunState as TestState
from girginosvm.features.administration.host_packages.choice_records import LeftOut
from girginosvm.features.administration.host_run.belongings.stored import BelongingKind
from girginosvm.features.administration.host_run.records import Kind, RunState, Step
from girginosvm.features.vm.migration.evacuation_status import EvacuatedVm


class PlannedHost(msgspec.Struct, frozen=True, kw_only=True):
    """A host's turn, by its last check for packages. ``packages``, ``drains`` and ``restarts`` are null without one.
    ``unmovable``: the running VMs that cannot leave it. ``unprotected``: the first 100 of the ``unprotected_count``
    VMs that cannot fail over while it restarts."""

    id: str
    name: str
    packages: int | None
    drains: bool | None
    restarts: bool | None
    moving_vms: int
    unmovable: list[EvacuatedVm]
    unprotected: list[str]
    unprotected_count: int
    left_out: tuple[LeftOut, ...] = ()


class HostRunPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The hosts in the order of their turns. After a dry run ``id`` is empty, and ``refusal`` has the error that the
    request would get."""

    id: str
    kind: Kind
    starts_at: str | None
    hosts: list[PlannedHost]
    notes: list[str]
    notes_said: list[Message]
    refusal: ErrorInfo | None = None


class HostInRun(msgspec.Struct, frozen=True, kw_only=True):
    """``step`` is the present one, or the one at which the host has ``failed`` or the run was cancelled.
    ``packages``, ``drains`` and ``restarts`` are known after the step check. ``reachable`` is null for a witness."""

    id: str
    name: str
    step: Step
    since: str
    failed: bool
    reachable: bool | None
    in_maintenance: bool
    packages: int
    drains: bool
    restarts: bool
    left_out: tuple[LeftOut, ...] = ()


class MissingThing(msgspec.Struct, frozen=True, kw_only=True):
    """Something that the host ``node`` had before its turn, and lacks now. ``advice``: how to get it back."""

    node: str
    kind: BelongingKind
    name: str
    why: str
    why_said: Message
    advice: str
    advice_said: Message


class VmAway(msgspec.Struct, frozen=True, kw_only=True):
    """A VM that has left the host ``home`` in its turn, and is still on ``node``."""

    name: str
    id: str
    home: str
    node: str
    why: str
    why_said: Message


class HostRunStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The last run; ``state`` is none if there was none. ``why``: what it waits for or, with ``code``, why it has
    stopped. ``advice``: what a user can do now. ``missing``: what the host in its turn lacks. ``away``: the VMs that
    have not returned to a host whose turn has ended. ``test``: the state of an upgrade's acceptance test."""

    id: str = ""
    kind: Kind | None = None
    state: RunState | Literal["none"] = "none"
    started_by: str = ""
    starts_at: str | None = None
    changed_at: str | None = None
    code: str = ""
    why: str = ""
    why_said: Message | None = None
    advice: str = ""
    advice_said: Message | None = None
    hosts: list[HostInRun] = []
    missing: list[MissingThing] = []
    away: list[VmAway] = []
    test: TestState | None = None


class HostRunChanged(msgspec.Struct, frozen=True, kw_only=True):
    """The run after a decision. A cancelled run may leave a node ``in_maintenance``, and ``drained``."""

    id: str
    state: RunState
    in_maintenance: str = ""
    drained: str = ""


class UpgradeOutput(msgspec.Struct, frozen=True, kw_only=True):
    """The last lines that dnf or apt has written on a host."""

    node: str
    lines: list[str]
