"""What starts a round of a reconciler, and what the round is told about it.

That only saves work. A round that reads everything is always right, and there is one at least every ``resync_s``.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple


class VmWatch(NamedTuple):
    """A table whose rows start a round only if their VM concerns this node. With ``columns``, one of these must have
    changed."""

    table: str
    columns: frozenset[str] = frozenset()


def own_vms(*tables: str) -> tuple[VmWatch, ...]:
    """Watch the rows of VMs that are on this node, move to it, or have a copy or leftovers on it."""
    return tuple(VmWatch(table) for table in tables)


def own_vm_columns(*columns: str) -> VmWatch:
    """Watch some columns of the table ``vm`` for the same VMs. A new or deleted VM changes all columns."""
    return VmWatch("vm", frozenset(columns))


class Changes(NamedTuple):
    """What has happened since the last round began.

    ``vms`` are the VMs whose rows or domains have changed; None if anything may have. ``ended`` are the subjects whose
    work has ended. Without ``has_new_rows``, no watched row has changed.
    """

    vms: frozenset[str] | None = None
    ended: frozenset[str] = frozenset()
    has_new_rows: bool = True


EVERYTHING: Final = Changes()


class PendingChanges:
    """Collects the changes for the next round. The first one reads everything."""

    def __init__(self) -> None:
        self._vms: set[str] | None = None
        self._ended: set[str] = set()
        self._has_new_rows = False

    def add_everything(self) -> None:
        """Let the next round read everything."""
        self._vms = None

    def add_vms(self, vms: Iterable[str], *, has_new_rows: bool) -> None:
        """Add VMs that have changed on the host or, with ``has_new_rows``, in the database."""
        self._has_new_rows |= has_new_rows
        if self._vms is not None:
            self._vms.update(vms)

    def add_ended(self, subject: str) -> None:
        """Add a subject whose work has ended."""
        self._ended.add(subject)

    def take(self) -> Changes:
        """Return the changes, and begin to collect new ones."""
        changes = EVERYTHING
        if self._vms is not None:
            changes = Changes(frozenset(self._vms), frozenset(self._ended), self._has_new_rows)
        self._vms, self._ended, self._has_new_rows = set(), set(), False
        return changes
