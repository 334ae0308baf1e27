"""The interface of the driver for LUNs. The rules of ``hypervisor/drivers.py`` apply."""

from __future__ import annotations

from collections.abc import Collection
from typing import Protocol

from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.storage.lun import FoundLun, Gate, LunAbilities, LunGroup, LunReservation, LunSurvey, PathTrial


class Luns(Protocol):
    """The single steps of this host on a LUN. None of them asks the log: their callers know the safe order.

    A call raises HostError ``pool-unavailable`` if the host lacks the LUN, or if the LUN does not answer in time. The
    command may then still take effect. ``pool-unsuitable`` means that the array lacks a command, and
    ``pool-access-denied`` that it has refused this host.
    """

    async def survey(self) -> LunSurvey:
        """Read all multipath devices now, and change nothing. One that hangs delays the others only briefly."""

    async def find(self, wwid: str) -> FoundLun:
        """Return size and paths of a LUN, without a question to the array. Its contents are ``unknown``."""

    async def abilities(self, wwid: str) -> LunAbilities:
        """Ask the array and multipathd, and change nothing."""

    async def read_reservation(self, wwid: str) -> LunReservation:
        """Ask the array now. A host that is fenced can do that, too."""

    async def register(self, wwid: str, key: str) -> None:
        """Register each path that is up, with APTPL, and reserve the LUN if no host has."""

    async def wait_for_commands(self, wwid: str) -> None:
        """Return when no registration, activation or change of gate, notes or LVM's metadata runs on this host.

        It also waits for those of an earlier agent and of calls that have ended, without a time limit."""

    async def preempt(self, wwid: str, own_key: str, key: str, *, aborts: bool = True) -> bool:
        """Send PREEMPT AND ABORT for ``key``, or without ``aborts`` only PREEMPT.

        Returns False after a conflict: one of the two keys is not registered."""

    async def reset(self, wwid: str) -> None:
        """Reset the LUN. That returns when the array has ended all writes that it had begun."""

    async def clear(self, wwid: str, own_key: str) -> None:
        """Remove the reservation and all registrations. Only for a LUN that has no pool."""

    async def try_paths(self, wwid: str, *, is_empty: bool = False) -> tuple[PathTrial, ...]:
        """On each path, past the gate, read a block that no volume and no note has, and write the same bytes back.

        Unless ``is_empty``, the LUN must have a pool: another user of it could change that block in between."""

    async def gate(self, wwid: str) -> Gate:
        """Read the table of the gate, without a question to the array."""

    async def close_gate(self, wwid: str) -> None:
        """Let all reads and writes of the gate fail; create it if it is missing.

        It returns only when no write is left below the gate. So it waits for a path, without a time limit."""

    async def open_gate(self, wwid: str) -> None:
        """Let the gate pass reads and writes, with the present size of the LUN."""

    async def remove_gate(self, wwid: str) -> None:
        """Remove the gate, if it exists. Raises HostError ``pool-in-use`` while a volume is active."""

    async def create_group(self, wwid: str, *, wipe: bool = False) -> None:
        """Create the volume group through the open gate, unless it exists.

        Raises HostError ``disk-not-empty``, without a write, if the LUN has other data. ``wipe`` erases any, even
        a pool. An array may have data outside of the ranges that are examined and erased."""

    async def remove_group(self, wwid: str) -> None:
        """Let the LUN count as empty again. Raises HostError ``disk-not-empty`` while the group has a volume."""

    async def grow_group(self, wwid: str) -> None:
        """Give the volume group all space of the gate."""

    async def read_notes(self, wwid: str) -> dict[str, str]:
        """Return the short texts on the LUN by name, past the gate and without LVM. An empty LUN has none."""

    async def write_note(self, wwid: str, name: str, text: str | None) -> None:
        """Store a note, or delete it with None. That needs a registration, but neither the gate nor a turn."""

    async def read_group(self, wwid: str) -> LunGroup:
        """Read LVM's metadata through the open gate."""

    async def create_volume(self, path: str, size_bytes: int, node: str) -> None:
        """Add an inactive volume that is unfinished on ``node``. Raises HostError ``disk-full``.

        If the name is taken, it raises ``volume-failed``."""

    async def finish_volume(self, path: str) -> None:
        """Declare that all data of a volume is on the LUN."""

    async def absorb_volume(self, path: str, scratch: str, size_bytes: int) -> None:
        """Delete the inactive volume ``scratch``, and enlarge ``path`` to this size with exactly its extents."""

    async def remove_volume(self, path: str) -> None:
        """Delete an inactive volume from the metadata, if it exists."""

    async def active_volumes(self, wwid: str) -> dict[str, bool]:
        """Return the paths of the volumes that have a device here, and whether a program has each open.

        It asks only the kernel, so it works with a closed gate."""

    async def activate(self, paths: Collection[str]) -> None:
        """Give volumes of one LUN their devices, with one command. Raises HostError ``volume-lost``."""

    async def deactivate(self, path: str) -> bool:
        """Remove the device of a volume, also with a closed gate. Returns False while a program has it open."""

    async def end_users(self, path: str) -> None:
        """Kill the programs that have a volume open and are not guests, such as the copy of an earlier agent."""

    async def fill(self, spec: VolumeSpec) -> None:
        """Overwrite a whole active volume with zeros, copy the image of ``spec`` onto it, and flush."""
