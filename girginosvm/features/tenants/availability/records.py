"""The intervals of VMs and the gaps of nodes as records, and the cause that each reason belongs to."""

from __future__ import annotations

from typing import Final, Literal

from girginosvm.state.records import Record

Cause = Literal["user", "suspension", "guest", "maintenance", "failure", "unknown"]
OUR_CAUSES: Final = ("maintenance", "failure")
# Three reasons have no cause: the VM runs; it has not been handed to its user yet; it is being deleted.
UP: Final = "up"
NEW: Final = "new"
DELETING: Final = "deleting"
# The reasons are stored, and appear in the API.
_REASONS: Final[dict[Cause, tuple[str, ...]]] = {
    "user": ("stopped", "changed"),
    "suspension": ("suspended",),
    "guest": ("shut-down", "asleep", "hung"),
    "maintenance": ("migration", "host-shutdown", "stopped-by-operator", "paused-by-operator"),
    "failure": (
        *("host-failed", "failover", "crashed", "not-responding", "storage", "network"),
        *("start-failed", "change-failed", "ended", "held"),
    ),
    "unknown": ("no-contact", "unreadable", "restore", "not-recorded"),
}
CAUSE_OF: Final[dict[str, Cause]] = {reason: cause for cause, reasons in _REASONS.items() for reason in reasons}


class Interval(Record, frozen=True, kw_only=True):
    """A time in which a VM had one owner and one node, and either ran or had one reason not to.

    ``is_starting``: its start has been requested. ``stop_reason``: the reason that it has once its guest is off, if a
    stop has been requested.
    """

    vm: str
    from_ms: int
    until_ms: int
    customer: str  # an ID, or empty
    node: str
    reason: str
    is_starting: bool = False
    stop_reason: str = ""


class Gap(Record, frozen=True, kw_only=True):
    """A time in which a node could not report, so that the intervals of its VMs prove nothing."""

    node: str
    from_ms: int
    until_ms: int
    reason: str
