"""Tells a pool that this host has used before from whatever else is at its path, such as an empty mount point.

The *place* of a pool is its directory or its volume group. Each place has a *marker*, a text that no other one has, and
the host records the marker outside the pool. That needs neither the database nor a quorum, and survives a join.
"""

from __future__ import annotations

from typing import Final, Protocol

from girginosvm.core.errors import HostError
from girginosvm.core.host.pool_paths import lvm_names, place_of
from girginosvm.core.host.pool_types import PoolHistory, accept_command
from girginosvm.core.texts.messages import Message
from girginosvm.hypervisor.storage import lvm

# Recorded in place of a marker: the host has used the pool with an earlier release, and has not seen it since.
_AWAITED: Final = ""
# Recorded in place of a marker: an administrator has accepted that the volume group is gone.
_GONE: Final = "gone"


class Places(Protocol):
    """The directories and volume groups of a real or a fake host."""

    async def read_marker(self, place: str) -> str | None:
        """Return the marker; an empty text for a pool of an earlier release, and None if there is no pool."""
        ...

    async def write_marker(self, place: str) -> str:
        """Make a pool of the place and return its marker. One that it has already stays."""
        ...

    async def list_disks(self, place: str) -> frozenset[str]:
        """Return the paths of the volumes there."""
        ...

    def recorded_marker(self, place: str) -> str | None:
        """Return what the host has recorded for the place, or None."""
        ...

    def record_marker(self, place: str, marker: str | None) -> None:
        """Record a marker durably. None deletes the record."""
        ...

    def lock_of(self, group: str) -> Message | None:
        """Return why the encrypted disks of a volume group are locked, or None."""
        ...


class KnownPools:
    """Guards the calls of the driver ``Volumes``. Each ``path`` is that of a pool, or the directory of a disk."""

    def __init__(self, places: Places) -> None:
        self._places = places

    async def require(self, path: str) -> None:
        """Raise HostError with one of ``POOL_AWAY_CODES`` unless the disks of the pool can be seen."""
        place = place_of(path)
        self._require_unlocked(place)
        recorded = self._places.recorded_marker(place)
        group, _ = lvm_names(place)
        if recorded == _GONE or (recorded is None and not group):
            return
        found = await self._places.read_marker(place)
        if recorded is None and found is None:
            raise lvm.missing_group(group)
        if recorded is not None and (recorded == _AWAITED or found != recorded):
            raise _unavailable(place, found)

    async def recognize(self, path: str, history: PoolHistory | None) -> None:
        """Create and record a new pool, or record one of an earlier release. Raises as ``require`` does."""
        place = place_of(path)
        self._require_unlocked(place)  # a locked pool is neither new, nor lost, nor to be accepted
        recorded = self._places.recorded_marker(place)
        if history is not None and history.is_accepted:
            await self._accept(place)
        elif recorded == _GONE or (recorded is None and history is None):
            await self._take(place)
        elif history is not None and not recorded:
            await self._identify(place, history, is_awaited=recorded == _AWAITED)
        else:
            await self.require(place)

    def _require_unlocked(self, place: str) -> None:
        if (group := lvm_names(place)[0]) and (error := self._places.lock_of(group)):
            raise HostError("pool-locked", error)

    async def _identify(self, place: str, history: PoolHistory, *, is_awaited: bool) -> None:
        """Record a pool that has no marker on record.

        Release 0.2.0 wrote its empty marker into mount points, too. So a pool with disks must also have one of them.
        """
        if is_awaited or history.was_reported or history.disks:
            found = await self._places.read_marker(place)
            if found is None or (history.disks and (await self._places.list_disks(place)).isdisjoint(history.disks)):
                if not is_awaited:
                    self._places.record_marker(place, _AWAITED)
                raise _unavailable(place, found)
            self._places.record_marker(place, None)  # a pool that is too full for a marker must still delete disks
        await self._take(place)

    async def _accept(self, place: str) -> None:
        if lvm_names(place)[0] and await self._places.read_marker(place) is None:
            self._places.record_marker(place, _GONE)
        else:
            await self._take(place)

    async def _take(self, place: str) -> None:
        self._places.record_marker(place, await self._places.write_marker(place))


def _unavailable(place: str, found: str | None) -> HostError:
    group, _ = lvm_names(place)
    if group:
        state = "is missing" if found is None else "is not the one that this node has used"
        reason = f"volume group {group} {state}; connect its disks"
    elif found is None:
        reason = f"{place} is not mounted, or has been emptied; mount it"
    else:
        reason = f"{place} is not the file system that this node has used; mount that one"
    advice = f"if the disk was replaced, run: {accept_command()}"
    return HostError("pool-unavailable", f"{reason}, or, {advice}")
