"""The directories and volume groups of the fake host, which tests can unmount and replace."""

from __future__ import annotations

import os
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.texts.messages import Message
from girginosvm.hypervisor.fake.shared_storage.link import StorageLink
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.storage import lvm

_VOLUME_GROUPS: Final = {"vg0": ["tp0"]}


def is_hidden(state: FakeHostState, disk: str) -> bool:
    """Return whether a disk is in a pool that is not mounted."""
    return os.path.dirname(disk) in state.section("unmounted")


def require_visible(state: FakeHostState, *disks: str) -> None:
    """Fail as a program does that opens one of the disks while its pool is not mounted, or its volume is inactive."""
    link = StorageLink(state)
    link.require_now(*disks)
    link.lun.require_usable(*disks)
    if hidden := [disk for disk in disks if is_hidden(state, disk)]:
        raise HostError("program-failed", f"Could not open '{hidden[0]}': No such file or directory")


class FakePlaces:
    """The interface ``Places``.

    The section ``pools`` has the marker of each directory, or true for one of release 0.2.0. ``volume_groups`` has the
    thin pools of each volume group. ``unmounted`` has what was at a place before it was taken away; its volumes stay
    in ``volumes``, but no driver sees them. ``pool_records`` is the host's record of the markers.
    """

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    def volume_groups(self) -> dict[str, list[str]]:
        """Return the thin pools of each volume group whose disks are connected."""
        groups, away = self._state.section("volume_groups") or _VOLUME_GROUPS, self._state.section("unmounted")
        return {group: pools for group, pools in groups.items() if f"/dev/{group}" not in away}

    def create_group(self, group: str, thin_pool: str) -> None:
        """Create a volume group with a new UUID, and an empty thin pool in it."""
        self.replace_disk(f"/dev/{group}")
        with self._state.edit("volume_groups") as groups:
            groups.update({**(groups or _VOLUME_GROUPS), group: [thin_pool]})

    def remove_group(self, group: str) -> None:
        """Delete a volume group that ``create_group`` has made."""
        with self._state.edit("volume_groups") as groups:
            groups.pop(group, None)

    def require_lvm_pool(self, path: str) -> None:
        """Raise HostError ``volume-group-missing`` or ``thin-pool-missing``, unless the pool exists."""
        group, thin_pool = lvm_names(path)
        groups = self.volume_groups()
        if group not in groups:
            raise lvm.missing_group(group)
        if thin_pool and thin_pool not in groups[group]:
            raise lvm.missing_thin_pool(group, thin_pool)

    async def read_marker(self, place: str) -> str | None:
        """See ``Places``."""
        marker = self._state.section("pools").get(place)
        if not lvm_names(place)[0]:
            return "" if marker is True else marker
        try:
            self.require_lvm_pool(place)
        except HostError:
            return None
        return marker or place

    async def write_marker(self, place: str) -> str:
        """See ``Places``."""
        if lvm_names(place)[0]:
            self.require_lvm_pool(place)
        return await self.read_marker(place) or self._new_marker(place)

    def _new_marker(self, place: str) -> str:
        with self._state.edit("markers_written") as written:
            written[place] = written.get(place, 0) + 1
            marker = f"{place} {written[place]}"
        with self._state.edit("pools") as pools:
            pools[place] = marker
        return marker

    async def list_disks(self, place: str) -> frozenset[str]:
        """See ``Places``."""
        if place in self._state.section("unmounted"):
            return frozenset()
        return frozenset(path for path in self._state.section("volumes") if os.path.dirname(path) == place)

    def recorded_marker(self, place: str) -> str | None:
        """See ``Places``."""
        marker: str | None = self._state.section("pool_records").get(place)
        return marker

    def record_marker(self, place: str, marker: str | None) -> None:
        """See ``Places``."""
        with self._state.edit("pool_records") as records:
            records.pop(place, None)
            if marker is not None:
                records[place] = marker

    def lock_of(self, group: str) -> Message | None:
        """See ``Places``."""
        stored = self._state.section("locked_groups").get(group)
        return msgspec.convert(stored, Message) if stored else None

    # For tests: changes from outside.

    def unmount(self, place: str) -> None:
        """Take a directory or a volume group away. Running guests keep the disks that they have open."""
        marker = self._state.section("pools").get(place)
        with self._state.edit("unmounted") as unmounted:
            unmounted.setdefault(place, marker)
        with self._state.edit("pools") as pools:
            pools.pop(place, None)

    def mount(self, place: str) -> None:
        """Bring back what ``unmount`` has taken away."""
        if marker := self._state.section("unmounted")[place]:
            with self._state.edit("pools") as pools:
                pools[place] = marker
        with self._state.edit("unmounted") as unmounted:
            del unmounted[place]

    def replace_disk(self, place: str) -> None:
        """Put an empty file system, or a new volume group of the same name, in place of a pool."""
        with self._state.edit("volumes") as volumes:
            for path in [path for path in volumes if os.path.dirname(path) == place]:
                del volumes[path]
        for section in ("pools", "unmounted"):
            with self._state.edit(section) as places:
                places.pop(place, None)
        if lvm_names(place)[0]:
            self._new_marker(place)
