"""The driver ``Luns`` of the fake host."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterator
from typing import Final, Literal

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.storage.lun import (
    FoundLun,
    Gate,
    LunAbilities,
    LunGroup,
    LunPath,
    LunReservation,
    LunSurvey,
    LunVolume,
    PathTrial,
    wwid_of,
)
from girginosvm.hypervisor.fake.lun.array import FakeLun
from girginosvm.hypervisor.fake.lun.group import EXTENT_BYTES, Group, Volume, count_extents, without
from girginosvm.hypervisor.fake.lun.hosts import Attachment, Device, Request, Result
from girginosvm.hypervisor.fake.lun.link import POLL_S, LunLink, close_volume, missing_lun
from girginosvm.hypervisor.fake.state import FakeHostState

_NO_PATH_LIMIT_S: Final = 5
_TIME_LIMIT_S: Final = 30
_LOCKED: Final = ("register", "metadata", "note", "open", "close")  # the programs that hold the file lock
# In virtual time, how long a program works before its write leaves it.
_PROGRAM_S: Final = {"metadata": 0.1, "fill": 0.5}


class FakeLuns:
    """The interface ``Luns``. A test can set ``problem`` in the section ``iscsi``; ``link`` has the other changes."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state
        self.link = LunLink(state)

    async def survey(self) -> LunSurvey:
        """See ``Luns``."""
        await self._state.apply_faults("luns.survey")
        if problem := self._state.section("iscsi").get("problem"):
            return LunSurvey(problem=problem)
        found = []
        for wwid in self.link.wwids():
            lun = self.link.read(wwid)
            if (host := lun.hosts[self.link.address]).is_attached:
                found.append(_with_contents(self._describe(wwid, lun, host), lun, host))
        return LunSurvey(initiators=(self.link.initiator,), luns=tuple(found))

    async def find(self, wwid: str) -> FoundLun:
        """See ``Luns``."""
        await self._state.apply_faults("luns.find")
        with self._edit(wwid) as (lun, host):
            pass
        return self._describe(wwid, lun, host)

    def _describe(self, wwid: str, lun: FakeLun, host: Attachment) -> FoundLun:
        paths = tuple(
            LunPath(device=self._device(wwid, port), is_up=port in host.ports_up()) for port in range(len(host.paths))
        )
        return FoundLun(wwid=wwid, size_bytes=lun.size_bytes, model="FAKE LUN", paths=paths, is_in_use=host.is_mounted)

    def _device(self, wwid: str, port: int) -> str:
        """The host's own disks are sda to sdc."""
        wwids = self.link.wwids()
        return f"sd{chr(ord('d') + port * len(wwids) + wwids.index(wwid))}"

    async def abilities(self, wwid: str) -> LunAbilities:
        """See ``Luns``."""
        lun, host = await self._ask("abilities", wwid)
        return LunAbilities(
            has_type=not {"reservations", "type"} & set(lun.lacks),
            has_aptpl=not {"reservations", "aptpl"} & set(lun.lacks),
            reports_aborts=lun.reports_aborts,
            is_registered_by_multipath=bool(host.multipath_key),
        )

    async def read_reservation(self, wwid: str) -> LunReservation:
        """See ``Luns``."""
        lun, _ = await self._ask("read_reservation", wwid)
        _require_abilities(lun)
        return LunReservation(type=lun.reservations.type, keys=lun.reservations.all_keys())

    async def register(self, wwid: str, key: str) -> None:
        """See ``Luns``."""
        _require_abilities((await self._ask("register", wwid))[0], "type", "aptpl")
        await self._run(wwid, Request(kind="register", host=self.link.address, key=key))

    async def wait_for_commands(self, wwid: str) -> None:
        """See ``Luns``."""
        await self._state.apply_faults("luns.wait_for_commands")
        while any(each.kind in _LOCKED for each in self.link.read(wwid).pending(self.link.address)):  # noqa: ASYNC110 - another process may change the file
            await asyncio.sleep(POLL_S)

    async def preempt(self, wwid: str, own_key: str, key: str, *, aborts: bool = True) -> bool:
        """See ``Luns``."""
        _require_abilities((await self._ask("preempt", wwid))[0], "abort" if aborts else "reservations")
        request = Request(kind="preempt", host=self.link.address, own_key=own_key, key=key, aborts=aborts)
        return await self._run(wwid, request) == "done"

    async def reset(self, wwid: str) -> None:
        """See ``Luns``."""
        if "reset" in (await self._ask("reset", wwid))[0].lacks:
            raise HostError("pool-unsuitable", f"{wwid}: Operation not supported")
        await self._run(wwid, Request(kind="reset", host=self.link.address))

    async def clear(self, wwid: str, own_key: str) -> None:
        """See ``Luns``."""
        _require_abilities((await self._ask("clear", wwid))[0])
        with self._edit(wwid) as (lun, host):
            if any(lun.reservations.key_of(host.nexus(port)) == own_key for port in host.ports_up()):
                lun.reservations.clear()
            elif lun.reservations.registrations:
                raise _error(wwid, "refused")

    async def try_paths(self, wwid: str, *, is_empty: bool = False) -> tuple[PathTrial, ...]:
        """See ``Luns``."""
        await self._state.apply_faults("luns.try_paths")
        with self._edit(wwid) as (lun, host):
            if not is_empty and not lun.group:
                raise _no_group(wwid)
        ports = range(len(host.paths))
        return tuple(PathTrial(device=self._device(wwid, port), result=_try_path(lun, host, port)) for port in ports)

    async def gate(self, wwid: str) -> Gate:
        """See ``Luns``."""
        await self._state.apply_faults("luns.gate")
        host = self._known(wwid)
        return Gate(state=host.gate, size_bytes=host.gate_bytes) if host else Gate()

    async def close_gate(self, wwid: str) -> None:
        """See ``Luns``."""
        await self._state.apply_faults("luns.close_gate")
        await self._write(wwid, Request(kind="close", host=self.link.address))

    async def open_gate(self, wwid: str) -> None:
        """See ``Luns``."""
        await self._state.apply_faults("luns.open_gate")
        await self._write(wwid, Request(kind="open", host=self.link.address))

    async def remove_gate(self, wwid: str) -> None:
        """See ``Luns``."""
        await self._state.apply_faults("luns.remove_gate")
        if self._known(wwid):
            with self.link.edit(wwid) as lun:
                host = lun.hosts[self.link.address]
                if host.devices or any(each.passes_gate for each in lun.pending(self.link.address)):
                    raise HostError("pool-in-use", f"{wwid}: Device or resource busy")
                host.gate, host.gate_bytes = "missing", 0

    async def create_group(self, wwid: str, *, wipe: bool = False) -> None:
        """See ``Luns``."""
        lun, host = await self._read_through_gate("create_group", wwid)
        if lun.data and not wipe:
            raise HostError("disk-not-empty", f"{wwid}: {lun.data}")
        if lun.group and wipe:
            await self._write_group(wwid, None)
        if not lun.group or wipe:
            await self._write_group(wwid, Group(device_bytes=host.gate_bytes))

    async def remove_group(self, wwid: str) -> None:
        """See ``Luns``."""
        lun, _ = await self._read_through_gate("remove_group", wwid)
        if lun.group and lun.group.volumes:
            raise HostError("disk-not-empty", f"{wwid}: Directory not empty")
        if lun.group:
            await self._write_group(wwid, None)

    async def grow_group(self, wwid: str) -> None:
        """See ``Luns``."""
        group = await self._read_group("grow_group", wwid)
        group.device_bytes = max(group.device_bytes, self.link.attachment(wwid).gate_bytes)
        await self._write_group(wwid, group)

    async def read_notes(self, wwid: str) -> dict[str, str]:
        """See ``Luns``."""
        return (await self._ask("read_notes", wwid, needs_multipath=True))[0].notes

    async def write_note(self, wwid: str, name: str, text: str | None) -> None:
        """See ``Luns``."""
        if not name.replace("-", "").isalnum():
            raise ValueError(f"{name!r} cannot be the name of a note")
        if not (await self._ask("write_note", wwid))[0].group:
            raise _no_group(wwid)
        await self._write(wwid, Request(kind="note", host=self.link.address, name=name, text=text))

    async def read_group(self, wwid: str) -> LunGroup:
        """See ``Luns``."""
        group = await self._read_group("read_group", wwid)
        return LunGroup(
            capacity_bytes=group.capacity_bytes,
            free_bytes=count_extents(group.free_extents()) * EXTENT_BYTES,
            device_bytes=group.device_bytes,
            volumes=tuple(
                LunVolume(path=path, size_bytes=volume.size_bytes, unfinished_on=volume.unfinished_on)
                for path, volume in sorted(group.volumes.items())
            ),
        )

    async def create_volume(self, path: str, size_bytes: int, node: str) -> None:
        """See ``Luns``."""
        group = await self._read_group("create_volume", wwid_of(path))
        if path in group.volumes:
            raise HostError("volume-failed", f"{path}: File exists")
        if (extents := group.allocate(size_bytes)) is None:
            raise HostError("disk-full", f"{path}: No space left on device")
        with self.link.edit(wwid_of(path)) as lun:
            group.volumes[path] = Volume(lun.new_number(), extents, node)
        await self._write_group(wwid_of(path), group)

    async def finish_volume(self, path: str) -> None:
        """See ``Luns``."""
        group = await self._read_group("finish_volume", wwid_of(path))
        group.volumes[path] = msgspec.structs.replace(_volume(group, path), unfinished_on="")
        await self._write_group(wwid_of(path), group)

    async def absorb_volume(self, path: str, scratch: str, size_bytes: int) -> None:
        """See ``Luns``. These are two commands, and the extents are free in between."""
        wwid = wwid_of(path)
        group = await self._read_group("absorb_volume", wwid)
        _volume(group, path)
        extents = _volume(group, scratch).extents
        await self._remove(group, scratch)
        group = await self._read_group("extend_volume", wwid)
        volume = _volume(group, path)
        if (
            without(extents, group.free_extents())
            or volume.size_bytes + count_extents(extents) * EXTENT_BYTES < size_bytes
        ):
            raise HostError("disk-full", f"{path}: No space left on device")
        group.volumes[path] = grown = msgspec.structs.replace(volume, extents=[*volume.extents, *extents])
        await self._write_group(wwid, group)
        with self._edit(wwid) as (_, host):
            if path in host.devices:  # the devices of other hosts keep the old size
                host.devices[path].volume = grown

    async def remove_volume(self, path: str) -> None:
        """See ``Luns``. LVM does not know whether another host has the volume active."""
        group = await self._read_group("remove_volume", wwid_of(path))
        if path in group.volumes:
            await self._remove(group, path)

    async def _remove(self, group: Group, path: str) -> None:
        if path in self.link.attachment(wwid_of(path)).devices:
            raise HostError("volume-failed", f"{path}: Device or resource busy")
        del group.volumes[path]
        await self._write_group(wwid_of(path), group)

    async def active_volumes(self, wwid: str) -> dict[str, bool]:
        """See ``Luns``."""
        await self._state.apply_faults("luns.active_volumes")
        if wwid not in self.link.wwids():
            return {}
        lun, address = self.link.read(wwid), self.link.address
        return {path: lun.is_open(address, path) for path in sorted(lun.hosts[address].devices)}

    async def activate(self, paths: Collection[str]) -> None:
        """See ``Luns``. A device that exists keeps its extents."""
        if not paths:
            return
        wwid = wwid_of(min(paths))
        group = await self._read_group("activate", wwid)
        with self._edit(wwid) as (_, host):
            for path in sorted(set(paths) & group.volumes.keys()):
                if host.devices.setdefault(path, Device(group.volumes[path])).volume.uuid != group.volumes[path].uuid:
                    raise HostError("volume-failed", f"{path}: Device or resource busy")
        for path in paths:
            _volume(group, path)

    async def deactivate(self, path: str) -> bool:
        """See ``Luns``."""
        await self._state.apply_faults("luns.deactivate")
        with self.link.edit(wwid_of(path)) as lun:
            devices = lun.hosts[self.link.address].devices
            if path in devices and not lun.is_open(self.link.address, path):
                del devices[path]
        return path not in devices

    async def end_users(self, path: str) -> None:
        """See ``Luns``. What a program has already sent stays on its way."""
        await self._state.apply_faults("luns.end_users")
        with self.link.edit(wwid_of(path)) as lun:
            device = lun.hosts[self.link.address].devices.get(path)
            for program in device.programs if device else ():
                close_volume(lun, self.link.address, program, path)
            for request in lun.pending(self.link.address):
                if (request.kind, request.name, request.stage) == ("fill", path, "program"):
                    request.result = "killed"

    async def fill(self, spec: VolumeSpec) -> None:
        """See ``Luns``. As with other fake disks, the text of an image is empty."""
        _, host = await self._ask("fill", wwid := wwid_of(spec.path))
        if spec.path not in host.devices:
            raise HostError("volume-lost", f"{spec.path}: No such file or directory")
        extents = host.devices[spec.path].volume.extents
        await self._write(wwid, Request(kind="fill", host=self.link.address, name=spec.path, extents=extents))

    def _known(self, wwid: str) -> Attachment | None:
        return self.link.attachment(wwid) if wwid in self.link.wwids() else None

    @contextlib.contextmanager
    def _edit(self, wwid: str) -> Iterator[tuple[FakeLun, Attachment]]:
        with self.link.edit(wwid) as lun:
            host = lun.hosts[self.link.address]
            if not host.is_attached or self._state.section("iscsi").get("problem"):
                raise missing_lun(wwid)
            yield lun, host

    async def _ask(self, method: str, wwid: str, *, needs_multipath: bool = False) -> tuple[FakeLun, Attachment]:
        """Return the state when the array answers. That fails at once without a path; a read waits for multipath."""
        await self._state.apply_faults(f"luns.{method}")
        if needs_multipath and self.link.attachment(wwid).ports_up():
            await self._wait(wwid, lambda lun: bool(lun.hosts[self.link.address].ports_used(lun.now_s)))
        with self._edit(wwid) as (lun, host):
            if not host.ports_up():
                raise _error(wwid, "")
        return lun, host

    async def _read_through_gate(self, method: str, wwid: str) -> tuple[FakeLun, Attachment]:
        lun, host = await self._ask(method, wwid, needs_multipath=self.link.attachment(wwid).gate == "open")
        if host.gate != "open":
            raise _error(wwid, "closed")
        return lun, host

    async def _read_group(self, method: str, wwid: str) -> Group:
        if (group := (await self._read_through_gate(method, wwid))[0].group) is None:
            raise _no_group(wwid)
        return group

    async def _write_group(self, wwid: str, group: Group | None) -> None:
        await self._write(wwid, Request(kind="metadata", host=self.link.address, group=group))

    async def _write(self, wwid: str, request: Request) -> None:
        if (result := await self._run(wwid, request)) != "done":
            raise _error(wwid, result)

    async def _run(self, wwid: str, request: Request) -> Result:
        """Wait for the result of a request. After the time limit or a cancellation, it stays on its way."""
        with self._edit(wwid) as (lun, _):
            number = lun.submit(request, _PROGRAM_S.get(request.kind, 0) * self._state.storage.has_virtual_time)
        try:
            await self._wait(
                wwid,
                lambda lun: number not in lun.requests or bool(lun.requests[number].result),
                has_limit=request.kind != "close",
            )
        finally:
            with self.link.edit(wwid) as lun:
                if found := lun.requests.get(number):
                    found.is_awaited = False
        return found.result if found else "killed"

    async def _wait(self, wwid: str, is_over: Callable[[FakeLun], bool], *, has_limit: bool = True) -> None:
        """Wait for a state of the LUN. Without a path, only virtual time passes before the error."""
        began_s = self._state.storage.now_s()
        while not is_over(lun := self.link.read(wwid)):
            has_path = lun.hosts[self.link.address].ports_up()
            limit_s = _TIME_LIMIT_S if has_path else _NO_PATH_LIMIT_S * self._state.storage.has_virtual_time
            if has_limit and lun.now_s - began_s >= limit_s:
                raise _error(wwid, "")
            await asyncio.sleep(POLL_S)


def _with_contents(found: FoundLun, lun: FakeLun, host: Attachment) -> FoundLun:
    if not host.ports_used(lun.now_s):
        return msgspec.structs.replace(found, contents_detail="Connection timed out")
    contents = "data" if lun.data else "pool" if lun.group else "empty"
    return msgspec.structs.replace(found, contents=contents, contents_detail=lun.data)


def _try_path(lun: FakeLun, host: Attachment, port: int) -> Literal["written", "refused", "down"]:
    if port not in host.ports_up():
        return "down"
    return "written" if lun.ignores_reservation or lun.reservations.allows_write(host.nexus(port)) else "refused"


def _require_abilities(lun: FakeLun, *needed: str) -> None:
    if lacking := sorted({"reservations", *needed} & set(lun.lacks)):
        raise HostError("pool-unsuitable", f"{lacking[0]}: Operation not supported")


def _volume(group: Group, path: str) -> Volume:
    if path not in group.volumes:
        raise HostError("volume-lost", f"{path}: No such file or directory")
    return group.volumes[path]


def _no_group(wwid: str) -> HostError:
    return HostError("pool-unavailable", f"{wwid}: No medium found")


def _error(wwid: str, result: Result) -> HostError:
    """Return the error for a request that has failed, or that has no result yet."""
    if result == "refused":
        return HostError("pool-access-denied", f"{wwid}: Invalid exchange")
    if result == "full":
        return HostError("disk-full", f"{wwid}: No space left on device")
    return HostError("pool-unavailable", f"{wwid}: {'Input/output error' if result else 'Connection timed out'}")
