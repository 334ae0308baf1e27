"""The driver ``Luns`` of a real host. It decides how long a caller waits, and what runs on after that."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Collection, Coroutine
from functools import partial
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.storage.lun import (
    LUN_PREFIX,
    FoundLun,
    Gate,
    LunAbilities,
    LunGroup,
    LunReservation,
    LunSurvey,
    PathTrial,
    wwid_of,
)
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.lun import active_volumes, contents, devices, programs, survey
from girginosvm.hypervisor.lun.devices import Multipath
from girginosvm.hypervisor.lun.gate import GateDevice
from girginosvm.hypervisor.lun.group import VolumeGroup
from girginosvm.hypervisor.lun.programs import CHANGE_WAIT_S, NO_LIMIT_S, READ_WAIT_S, Work
from girginosvm.hypervisor.lun.reservations import Reservations
from girginosvm.hypervisor.storage import lvm, lvm_pool

_MAX_PARALLEL: Final = 4
_VOLUME_NAME: Final = re.compile(r"[A-Za-z0-9_+][A-Za-z0-9_.+-]*")


class _Lun:
    """All that this process has for one LUN. None of it is shared, so a LUN that hangs delays no other."""

    def __init__(self, wwid: str, runtime_dir: Path) -> None:
        self.work = Work(wwid, runtime_dir / "luns" / f"lun.{wwid}")
        self.gate = GateDevice(wwid)
        self.reservations = Reservations(self.work, runtime_dir)
        self.group = VolumeGroup(self.work, self.gate)
        self.metadata, self.notes, self.registration = asyncio.Lock(), asyncio.Lock(), asyncio.Lock()

    async def change(self, queue: asyncio.Lock, work: Callable[[int], Coroutine[Any, Any, None]]) -> None:
        """Make a change after the earlier ones of its queue, which may have lost their callers."""

        async def in_order(lock: int) -> None:
            async with queue:
                await work(lock)

        await self.work.change(in_order)


class HostLuns:
    """The interface ``Luns``. ``runtime_dir`` is empty after a boot."""

    def __init__(self, runtime_dir: Path) -> None:
        self._runtime_dir = runtime_dir
        self._luns: dict[str, _Lun] = {}

    async def survey(self) -> LunSurvey:
        """See ``Luns``."""
        try:
            await survey.require_programs()
        except HostError as error:
            return LunSurvey(initiators=devices.initiators(), problem=error.detail)
        slots = asyncio.Semaphore(_MAX_PARALLEL)
        luns = await asyncio.gather(*(self._examine(lun, slots) for lun in devices.list_luns()))
        return LunSurvey(initiators=devices.initiators(), luns=tuple(luns))

    async def _examine(self, lun: Multipath, slots: asyncio.Semaphore) -> FoundLun:
        async with slots:
            found = survey.describe(lun)
            try:
                return await self._lun(lun.wwid).work.read("contents", survey.examine(lun, found))
            except HostError as error:
                return replace(found, contents_detail=error.detail)

    async def find(self, wwid: str) -> FoundLun:
        """See ``Luns``."""
        return survey.describe(devices.find_lun(wwid))

    async def abilities(self, wwid: str) -> LunAbilities:
        """See ``Luns``."""
        lun = self._lun(wwid)
        has_type, has_aptpl = await lun.work.read("capabilities", lun.reservations.capabilities())
        return LunAbilities(
            has_type=has_type,
            has_aptpl=has_aptpl,
            reports_aborts=await lun.work.read("mode", lun.reservations.reports_aborts()),
            is_registered_by_multipath=await survey.is_registered_by_multipath(devices.find_lun(wwid)),
        )

    async def read_reservation(self, wwid: str) -> LunReservation:
        """See ``Luns``."""
        lun = self._lun(wwid)
        return await lun.work.read("reservation", lun.reservations.read())

    async def register(self, wwid: str, key: str) -> None:
        """See ``Luns``."""
        lun = self._lun(wwid)
        await lun.change(lun.registration, partial(lun.reservations.register, key))

    async def wait_for_commands(self, wwid: str) -> None:
        """See ``Luns``."""
        await self._lun(wwid).work.wait_for_lock()

    async def preempt(self, wwid: str, own_key: str, key: str, *, aborts: bool = True) -> bool:
        """See ``Luns``."""
        lun = self._lun(wwid)
        return await lun.work.attempt(lun.reservations.preempt(own_key, key, aborts=aborts))

    async def reset(self, wwid: str) -> None:
        """See ``Luns``."""
        lun = self._lun(wwid)
        await lun.work.attempt(lun.reservations.reset())

    async def clear(self, wwid: str, own_key: str) -> None:
        """See ``Luns``."""
        lun = self._lun(wwid)
        await lun.change(lun.registration, partial(lun.reservations.clear, own_key))

    async def try_paths(self, wwid: str, *, is_empty: bool = False) -> tuple[PathTrial, ...]:
        """See ``Luns``."""
        work, device = self._lun(wwid).work, devices.find_lun(wwid)

        if not is_empty and device.connected_paths():
            await work.read("stamp", contents.require_pool(device))

        async def attempt(path: str) -> PathTrial:
            try:
                return await work.read(f"trial {path}", contents.try_path(device, path))
            except HostError as error:
                return PathTrial(device=path, result="failed", detail=error.detail)

        return tuple(await asyncio.gather(*map(attempt, device.paths())))

    async def gate(self, wwid: str) -> Gate:
        """See ``Luns``."""
        return self._lun(wwid).gate.read()

    async def close_gate(self, wwid: str) -> None:
        """See ``Luns``."""
        lun = self._lun(wwid)
        await lun.work.result(lun.work.start_locked(lun.gate.close), NO_LIMIT_S)

    async def open_gate(self, wwid: str) -> None:
        """See ``Luns``."""
        lun = self._lun(wwid)
        await lun.work.result(lun.work.start_locked(lun.gate.open), CHANGE_WAIT_S)

    async def remove_gate(self, wwid: str) -> None:
        """See ``Luns``."""
        lun = self._lun(wwid)
        for path, device in active_volumes.list_devices(wwid).items():
            if not device.has_table:
                await self.deactivate(path)
        await lun.work.result(lun.work.start_locked(lun.gate.remove), CHANGE_WAIT_S)

    async def create_group(self, wwid: str, *, wipe: bool = False) -> None:
        """See ``Luns``."""
        lun = self._lun(wwid)
        await lun.change(lun.metadata, partial(lun.group.create, wipe=wipe))

    async def remove_group(self, wwid: str) -> None:
        """See ``Luns``."""
        lun = self._lun(wwid)
        await lun.change(lun.metadata, lun.group.remove)

    async def grow_group(self, wwid: str) -> None:
        """See ``Luns``."""
        lun = self._lun(wwid)
        await lun.change(lun.metadata, lun.group.grow)

    async def read_notes(self, wwid: str) -> dict[str, str]:
        """See ``Luns``."""
        device = devices.find_lun(wwid)
        device.require_paths()
        return await self._lun(wwid).work.read("notes", contents.read_notes(device))

    async def write_note(self, wwid: str, name: str, text: str | None) -> None:
        """See ``Luns``."""
        lun, device = self._lun(wwid), devices.find_lun(wwid)
        device.require_paths()
        await lun.change(lun.notes, partial(contents.write_note, device, name, text))

    async def read_group(self, wwid: str) -> LunGroup:
        """See ``Luns``."""
        lun = self._lun(wwid)
        return await lun.work.read("group", lun.group.read())

    async def create_volume(self, path: str, size_bytes: int, node: str) -> None:
        """See ``Luns``."""
        lun, name = self._volume(path)
        await lun.change(lun.metadata, lambda lock: lun.group.create_volume(lock, name, size_bytes, node))

    async def finish_volume(self, path: str) -> None:
        """See ``Luns``."""
        lun, name = self._volume(path)
        await lun.change(lun.metadata, lambda lock: lun.group.finish_volume(lock, name))

    async def absorb_volume(self, path: str, scratch: str, size_bytes: int) -> None:
        """See ``Luns``."""
        (lun, name), (_, scratch_name) = self._volume(path), self._volume(scratch)
        await lun.change(lun.metadata, lambda lock: lun.group.absorb_volume(lock, name, scratch_name, size_bytes))

    async def remove_volume(self, path: str) -> None:
        """See ``Luns``."""
        lun, name = self._volume(path)
        await lun.change(lun.metadata, lambda lock: lun.group.remove_volume(lock, name))

    async def active_volumes(self, wwid: str) -> dict[str, bool]:
        """See ``Luns``."""
        found = active_volumes.list_devices(wwid)
        return {path: device.is_open for path, device in found.items() if device.has_table}

    async def activate(self, paths: Collection[str]) -> None:
        """See ``Luns``. No device appears after this call has ended: the command is killed if it takes too long."""
        volumes = [self._volume(path) for path in sorted(paths)]
        if not volumes:
            return
        lun, names = volumes[0][0], [name for _, name in volumes]
        task = lun.work.start_locked(lambda lock: lun.group.activate(lock, names))
        await lun.work.finish_or_kill(task, READ_WAIT_S + len(names))

    async def deactivate(self, path: str) -> bool:
        """See ``Luns``."""
        work = self._volume(path)[0].work
        return await work.finish_or_kill(work.start(active_volumes.remove(path)), READ_WAIT_S)

    async def end_users(self, path: str) -> None:
        """See ``Luns``."""
        self._volume(path)
        await asyncio.to_thread(active_volumes.kill_users, path)

    async def fill(self, spec: VolumeSpec) -> None:
        """See ``Luns``."""
        self._volume(spec.path)
        wwid = wwid_of(spec.path)
        if spec.path not in await self.active_volumes(wwid):
            raise HostError("volume-lost", phrase("the disk {path} is not active on this node", path=spec.path))
        devices.find_lun(wwid).require_paths()
        try:
            await lvm.fill_with_zeros(spec.path, spec.size_bytes)
            await lvm_pool.copy_image(spec)
            output = await programs.run(
                "sync", spec.path, timeout_s=lvm.time_limit_s(spec.size_bytes), ends_with_us=True
            )
            contents.require_success(wwid, "sync", output)
        except HostError as error:
            raise contents.write_error(wwid, error) from error

    def _lun(self, wwid: str) -> _Lun:
        if not devices.is_wwid(wwid):
            detail = phrase(
                "the WWID {wwid} is too long for a storage pool, or has unusual characters; use another LUN",
                wwid=repr(wwid[:80]),
            )
            raise HostError("pool-unavailable", detail)
        if wwid not in self._luns:
            self._luns[wwid] = _Lun(wwid, self._runtime_dir)
        return self._luns[wwid]

    def _volume(self, path: str) -> tuple[_Lun, str]:
        """Return the LUN and the name of a volume. Without a name, LVM would act on all volumes of the group."""
        name = lvm_names(path)[1]
        if not path.startswith(LUN_PREFIX) or not _VOLUME_NAME.fullmatch(name):
            raise HostError("volume-failed", phrase("{path} is not a disk on a LUN", path=path))
        return self._lun(wwid_of(path)), name
