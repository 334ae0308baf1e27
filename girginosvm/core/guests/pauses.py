"""Lists the harmless reasons for which a guest is paused. A pause for any other reason is a crash or a fault.

The reasons are those of ``ObservedDomain``, which nodes also report to the cluster.
"""

from __future__ import annotations

from typing import Final, Literal

from girginosvm.core.errors import HostError
from girginosvm.core.storage.write_gate import AWAITS_RECORD
from girginosvm.core.texts.phrases import phrase

PauseKind = Literal["chosen", "passing", "storage", "crash", "fault"]

ASLEEP: Final = "asleep"  # the guest has suspended itself
IO_ERROR: Final = "ioerror"
INTERNAL_ERROR: Final = "internal error"  # KVM has stopped the guest
PANICKED: Final = "panicked"
UNEXPLAINED: Final = "unexplained"  # neither libvirt nor QEMU names a reason

# A user or the guest wants these pauses. They last until the next request for the VM.
CHOSEN_PAUSES: Final = ("user", "from snapshot", ASLEEP)
# These pauses are part of some work, and are harmless as long as that work lasts.
PASSING_PAUSES: Final = (
    *("starting up", "shutting down", "migration", "postcopy", "save", "dump", "snapshot"),
    AWAITS_RECORD,
)
_KINDS: Final[dict[str, PauseKind]] = {
    **dict.fromkeys(CHOSEN_PAUSES, "chosen"),
    **dict.fromkeys(PASSING_PAUSES, "passing"),
    IO_ERROR: "storage",
    INTERNAL_ERROR: "crash",
    PANICKED: "crash",
}

# The reasons of a stopped domain whose guest has run, and has not ended by the saving of its memory.
ENDED_WITHOUT_SAVING: Final = frozenset(("shutdown", "destroyed", "crashed"))


def pause_kind(reason: str) -> PauseKind:
    """Return what a pause means. A guest cannot continue after a ``crash``, although its QEMU still exists."""
    return _KINDS.get(reason, "fault")


def is_harmless(reason: str) -> bool:
    """Return whether a pause is wanted by somebody, or ends by itself."""
    return pause_kind(reason) in ("chosen", "passing")


def may_resume(reason: str) -> bool:
    """Return whether a request may resume a guest. After a failed post-copy migration, another host has run it."""
    return pause_kind(reason) not in ("passing", "crash") and reason != "postcopy failed"


def pause_problem(name: str, reason: str) -> HostError | None:
    """Return the problem of a VM that stays paused. The steps for a full or failed disk report their own problems."""
    kind = pause_kind(reason)
    if kind == "crash":
        detail = phrase("VM {name} crashed again right after its start; it is started again shortly", name=name)
        return HostError("vm-crashed", detail)
    if kind == "fault":
        detail = phrase(
            "the VM is paused although no user has asked for that ({why}); to restart it, run: "
            "girginosvm vm reboot {name} --force",
            name=name,
            why=reason or UNEXPLAINED,
        )
        return HostError("vm-paused", detail)
    return None
