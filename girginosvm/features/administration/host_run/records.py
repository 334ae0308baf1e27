"""The rows of the last run and of its hosts as records, and the functions that load them."""

from __future__ import annotations

from typing import Annotated, Final, Literal

import msgspec

from girginosvm.state.records import Database, Record

Kind = Literal["upgrade", "reboot", "poweroff", "network"]
RunState = Literal["scheduled", "checking", "running", "paused", "stopped", "cancelling", "cancelled", "done"]
Step = Literal[
    "check", "waiting", "download", "drain", "install", "handover", "restart", "verify", "copies", "return", "done"
]
ENDED: Final = ("cancelled", "done")
TURN: Final[tuple[Step, ...]] = ("download", "drain", "install", "handover", "restart", "verify", "copies", "return")
# The host carries these out and reports their end. The others are waits, which the leader ends.
OWN_STEPS: Final = ("check", "download", "install", "restart", "verify")


class Needs(msgspec.Struct, frozen=True, kw_only=True):
    """What a host needs. ``packages``: how many it installs. ``drains``: its VMs move away first. ``restarts``: it
    reboots or may lose its network, which includes a drain. ``details`` is for the later steps of the work."""

    packages: Annotated[int, msgspec.Meta(ge=0, le=100_000)] = 0
    drains: bool = False
    restarts: bool = False
    details: Annotated[str, msgspec.Meta(max_length=200_000)] = ""


class Run(Record, frozen=True, kw_only=True):
    """Work on several hosts, of which one at a time has its turn."""

    id: str
    kind: Kind
    state: RunState
    revision: int = 0  # rises with each change of the run or of a host
    options: str = ""  # only the kind of work reads this
    leaves_vms: bool = False  # VMs that cannot move stay on a host that restarts
    code: str = ""  # of the error that has stopped it
    why: str = ""  # that error, or what it waits for
    actor: str = ""
    starts_at_ms: int = 0
    changed_at_ms: int = 0


class Turn(Record, frozen=True, kw_only=True):
    """A host in the run. After a failure it keeps the step that has failed."""

    node: str
    name: str
    step: Step
    step_index: int = 0  # the log entry that began the step; a report about an earlier one has no effect
    step_at_ms: int = 0
    turn_index: int = 0  # the log entry that began its turn
    has_failed: bool = False
    details: str = ""  # these four are its ``Needs``
    packages: int = 0
    drains: bool = False
    restarts: bool = False
    boot_id: str = ""  # the boot in which its restart has begun
    is_unverified: bool = False  # it may have changed since it was last found healthy
    cordon_at_ms: int = 0  # identifies the maintenance that the run has begun; one of a user is not ended
    gave_vote: bool = False
    had: str = ""  # these two are read by ``belongings/stored.py``; ``had`` is empty until the host is changed
    missing: str = ""
    away: str = "{}"  # see ``vms_away``

    @property
    def is_active(self) -> bool:
        """Whether the host is in its turn, and has not failed."""
        return self.step in TURN and not self.has_failed


def has_own_step(run: Run, turn: Turn) -> bool:
    """Return whether a host has to carry out its present step now."""
    if turn.step == "check":
        return run.state == "checking"
    return turn.is_active and turn.step in OWN_STEPS and run.state not in ENDED


def vms_away(turn: Turn) -> dict[str, str]:
    """Return the node of each VM that was to return to a host when its step ``return`` began, by the ID of the VM."""
    return msgspec.json.decode(turn.away, type=dict[str, str])


def find_run(db: Database) -> Run | None:
    """Return the last run, or None if there was none."""
    return db.load_one(Run, "SELECT * FROM host_run") if db.has_table("host_run") else None


def load_turns(db: Database) -> list[Turn]:
    """Return the hosts of the last run, by name."""
    return db.load(Turn, "SELECT * FROM host_turn ORDER BY name, node")


def find_turn(db: Database, node: str) -> Turn | None:
    """Return the row of a node, or None if it has no part in the last run."""
    return db.load_one(Turn, "SELECT * FROM host_turn WHERE node = ?", (node,))
