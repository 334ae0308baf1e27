"""The answer of `incident`."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.texts.messages import Message

# In the order in which VMs are listed.
VmState = Literal["duplicate", "frozen", "down", "unknown", "restarting", "running", "restarted", "returned", "stopped"]
Step = Literal[
    "",
    "wait",
    "promote",
    "take-over",
    "restore",
    "recover",
    "impossible",
    "deletion",
    "quorum",
    "reconnect",
    "pool",
    "inspect",
    "power-off",
]
TaskKind = Literal["unprotected", "old-disks", "away", "failback", "move-back"]


class IncidentCause(msgspec.Struct, frozen=True, kw_only=True):
    """Something that is lost. ``kind``: the `quorum`; a `node` that is unreachable; a `silent` one, which is reachable
    but does not report; or a `pool` on ``node``. ``vms``: how many VMs the node has, or the pool there.
    ``host_answers``: the node's host still tells its state. ``stranded``: all VMs of the node are listed, and none can
    be recovered now. ``since`` is null if it is not known. ``why`` has the details in English, and ``reason`` for
    translation. A shared pool is one cause: ``nodes`` has all that have lost it, and ``node`` the first few.
    ``unclaimed``: it waits for `storage pool claim`."""

    kind: Literal["quorum", "node", "silent", "pool"]
    id: str = ""
    name: str = ""
    node: str = ""
    since: str | None = None
    vms: int = 0
    host_answers: bool = False
    stranded: bool = False
    nodes: tuple[str, ...] = ()
    unclaimed: bool = False
    says: str
    why: str = ""
    reason: Message | None = None


class IncidentVm(msgspec.Struct, frozen=True, kw_only=True):
    """A VM that the incident concerns, on the node that has it now. ``former_node``: where it was before.

    ``state``: `unknown` if nobody can tell, and then ``last_known`` has the last report; `frozen`; `down` if its host
    says that it does not run although it should; `restarting` or `restarted` on another node; `running` or `stopped`
    in spite of the incident; `duplicate` if ``former_node`` runs it too; `returned` if it runs on the node that had
    failed.

    ``step``: `wait` for a failover or a restart; `promote` its copy on ``target``; `restore` its backup of
    ``backup_at`` on ``target``; neither, if that is `impossible`; `recover` it in a way that only the dry run
    shows, since too many VMs are listed; bring back the `quorum`; `reconnect` its node; repair its `pool`;
    `inspect` the VM; `power-off` the host of ``former_node``; `deletion`: it is deleted when its node returns.
    `take-over`: ``target`` can run it from its disks in shared pools. A guest that waits for these is `frozen`.
    ``next`` says that in English. It ends in ``why``, which is ``reason`` in English."""

    id: str
    name: str
    project: str
    customer: str
    node: str
    former_node: str = ""
    state: VmState
    last_known: str = ""
    since: str | None = None
    step: Step = ""
    target: str = ""
    backup_at: str | None = None
    why: str = ""
    reason: Message | None = None
    next: str = ""


class IncidentCustomer(msgspec.Struct, frozen=True, kw_only=True):
    """A customer, and how many of its VMs the incident concerns. ``waiting``: those that should run, and are not known
    to."""

    id: str
    name: str
    vms: int
    waiting: int


class IncidentHost(msgspec.Struct, frozen=True, kw_only=True):
    """What a host has said itself. With ``quorum``, its node still gets the cluster's changes."""

    node: str
    quorum: bool
    running: int
    frozen: int
    problem: str


class IncidentCommand(msgspec.Struct, frozen=True):
    """A command to run next, and what it does."""

    command: str
    what: str


class IncidentTask(msgspec.Struct, frozen=True, kw_only=True):
    """What remains to be done for ``count`` VMs, of which ``names`` has the first ones. ``kind``: they are
    `unprotected`; their `old-disks` are retained; or their old disks are on a node that is still `away`.
    They can return to ``node``, which is back: by a `failback`, or with a migration each (`move-back`)."""

    kind: TaskKind
    count: int
    names: list[str]
    says: str
    node: str = ""


class Incident(msgspec.Struct, frozen=True, kw_only=True):
    """What ``node`` knows of the present incident. ``state`` is `over` for a day after one, and then `none`.

    ``counts`` has the number of VMs in each state, and ``waiting`` that of the VMs which should run and are not known
    to. The lists are limited: each ``more_`` field says how many entries its list lacks."""

    state: Literal["none", "active", "over"]
    says: str
    node: str
    quorum: bool
    since: str | None = None
    ended_at: str | None = None
    counts: dict[str, int] = {}
    waiting: int = 0
    causes: list[IncidentCause] = []
    more_causes: int = 0
    hosts: list[IncidentHost] = []
    customers: list[IncidentCustomer] = []
    more_customers: int = 0
    vms: list[IncidentVm] = []
    more_vms: int = 0
    remaining: list[IncidentTask] = []
    commands: list[IncidentCommand] = []
