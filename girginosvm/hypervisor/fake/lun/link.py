"""The way from the guests and programs of one fake host to its LUNs, and the changes that tests make from outside."""

from __future__ import annotations

import asyncio
import errno
from collections import ChainMap
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import GIB
from girginosvm.core.storage.lun import lun_pool_path, wwid_of
from girginosvm.hypervisor.fake.lun.array import OLD_DATA, FakeLun, Remains
from girginosvm.hypervisor.fake.lun.hosts import Attachment, Path, Request
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_lun
from girginosvm.hypervisor.fake.state import FakeHostState

WWID: Final = "36001405fa4e0000000000000000000a1"
SECOND_WWID: Final = "36001405fa4e0000000000000000000b2"
_DEFAULT_SIZES: Final = {WWID: 1000 * GIB, SECOND_WWID: 500 * GIB}
_ALL_EXTENTS: Final = (0, 2**31)
_PATH_CHECK_S: Final = 5  # multipathd's polling_interval
_WRITEBACK_S: Final = 30
_KILL_WAIT_S: Final = 15
POLL_S: Final = 0.1


def missing_lun(wwid: str) -> HostError:
    """Return the error for a LUN that this host does not have."""
    return HostError("pool-unavailable", f"{wwid}: No such device")


class LunLink:
    """The storage's section ``luns`` has each LUN by its WWID. All hosts see two empty ones, each over two paths.

    What cuts a host off from Ceph and NFS, stops a pool or fills it (see ``Servers``) does the same to a LUN. The
    sections ``volumes`` and ``contents`` follow LVM's metadata and the writes.
    """

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    @property
    def address(self) -> str:
        """Return the name of this host in the state of a LUN."""
        if not self._state.section("storage_link"):
            self._state.join_storage()
        return str(self._state.section("storage_link")["address"])

    @property
    def initiator(self) -> str:
        """Return the iSCSI name of this host. A test can set ``initiator`` in its section ``iscsi``."""
        return str(self._state.section("iscsi").get("initiator", f"iqn.2027-01.test.fake:{self.address}"))

    def wwids(self) -> list[str]:
        """Return the LUNs of the array."""
        _ = self.address
        return sorted({*_DEFAULT_SIZES, *self._state.storage.section("luns")})

    def _used_wwids(self) -> list[str]:
        return sorted(self._state.storage.section("luns")) if self._state.section("storage_link") else []

    def _new_lun(self, size_bytes: int) -> FakeLun:
        check_s = _PATH_CHECK_S if self._state.storage.has_virtual_time else 0
        return FakeLun(size_bytes=size_bytes, path_check_s=check_s, remains=[Remains([_ALL_EXTENTS], OLD_DATA)])

    @contextmanager
    def edit(self, wwid: str = WWID) -> Iterator[FakeLun]:
        """Change a LUN, for all hosts. The block must not change another section of the storage."""
        address, storage, initiator = self.address, self._state.storage, self.initiator
        with storage.edit("luns") as section:
            if wwid not in section and wwid not in _DEFAULT_SIZES:
                raise missing_lun(wwid)
            lun = (
                msgspec.convert(section[wwid], FakeLun, str_keys=True)
                if wwid in section
                else self._new_lun(_DEFAULT_SIZES[wwid])
            )
            lun.hosts.setdefault(address, Attachment(initiator=initiator, paths=[Path(), Path()])).initiator = initiator
            changes: dict[str, str] = {}
            contents, sizes, failure = ChainMap(changes, storage.section("contents")), _sizes(lun), None
            self._advance(wwid, lun, contents)
            try:
                yield lun
            except (HostError, OSError) as error:  # what has happened until now stays
                failure = error
            self._advance(wwid, lun, contents)
            section[wwid] = msgspec.to_builtins(lun, str_keys=True)
        self._show_volumes(sizes, _sizes(lun), changes)
        if failure:
            raise failure

    def _advance(self, wwid: str, lun: FakeLun, contents: ChainMap[str, str]) -> None:
        servers, pool = self._state.storage.section("servers"), lun_pool_path(wwid)
        cut_hosts = lun.hosts if pool in servers.get("down", ()) else servers.get("cut_since_s", ())
        lun.advance(self._state.storage.now_s(), contents, cut_hosts, is_full=pool in servers.get("full", ()))

    def _show_volumes(self, before: dict[str, int], sizes: dict[str, int], texts: dict[str, str]) -> None:
        changed = {path: size for path, size in sizes.items() if before.get(path) != size}
        gone = before.keys() - sizes.keys()
        for name, entries in (("volumes", changed), ("contents", texts)):
            if entries or gone:
                with self._state.storage.edit(name) as section:
                    section.update(entries)
                    for path in gone:
                        section.pop(path, None)

    def read(self, wwid: str = WWID) -> FakeLun:
        """Return the present state of a LUN."""
        with self.edit(wwid) as lun:
            return lun

    def attachment(self, wwid: str = WWID) -> Attachment:
        """Return the paths, the gate and the active volumes of this host."""
        return self.read(wwid).hosts[self.address]

    def has_path(self, wwid: str) -> bool:
        """Return whether reads and writes leave this host."""
        lun = self.read(wwid)
        return bool(lun.hosts[self.address].ports_used(lun.now_s))

    # For guests and programs:

    def require_active(self, *paths: str) -> None:
        """Fail as a program does that opens a volume without a device."""
        for path in filter(is_on_lun, paths):
            if path not in self.attachment(wwid_of(path)).devices:
                raise HostError("program-failed", f"Could not open '{path}': No such file or directory")

    def require_usable(self, *paths: str) -> None:
        """Fail as a program does that reads these volumes."""
        self.require_active(*paths)
        for path in filter(is_on_lun, paths):
            if self.attachment(wwid_of(path)).gate != "open":
                raise HostError("program-failed", f"{path}: Input/output error")

    def open_disks(self, owner: str, paths: Iterable[str], *, is_guest: bool = True) -> None:
        """Let a process open volumes. That needs their devices, but no open gate, and no host sees another's locks."""
        for path in filter(is_on_lun, paths):
            with self.edit(wwid_of(path)) as lun:
                if (device := lun.hosts[self.address].devices.get(path)) is None:
                    raise HostError(
                        "libvirt-refused", f"Cannot access storage file '{path}': No such file or directory"
                    )
                if owner not in device.users:
                    if is_guest and _writes_of(lun, self.address, owner):  # its killed QEMU still has the lock
                        raise HostError("disk-locked", f'Could not open {path}: Failed to get "write" lock')
                    device.users.append(owner)
                    device.programs += [] if is_guest else [owner]

    def close_disks(self, owner: str, *, keep: Iterable[str] = ()) -> None:
        """Let a process close its volumes, or end. Its last writes stay on their way, and the page cache is written."""
        kept = set(keep)
        for wwid in self._used_wwids():
            with self.edit(wwid) as lun:
                for path in lun.hosts[self.address].devices.keys() - kept:
                    close_volume(lun, self.address, owner, path)

    def stalled_disks(self, owner: str) -> list[str]:
        """Return the open volumes of a process whose reads and writes wait in multipath."""
        stalled = []
        for wwid in self._used_wwids():
            lun = self.read(wwid)
            host = lun.hosts[self.address]
            if host.gate == "open" and not host.ports_used(lun.now_s):
                stalled += [path for path, device in host.devices.items() if owner in device.users]
        return stalled

    async def drain(self, owner: str) -> None:
        """Wait for the last writes of a process, as libvirt does for a while after its signal."""
        for wwid in self._used_wwids():
            for _ in range(round(_KILL_WAIT_S / POLL_S)):
                if not _writes_of(self.read(wwid), self.address, owner):
                    break
                await asyncio.sleep(POLL_S)

    def write(self, owner: str, path: str, text: str) -> None:
        """Write as a guest does. Raises BlockingIOError while that waits, and another OSError if it has failed.

        A call with the same text asks again for the write that has waited."""
        with self.edit(wwid_of(path)) as lun:
            number = self._awaited_write(lun, owner, path)
            if number and lun.requests[number].result and lun.requests[number].text != text:
                del lun.requests[number]
                number = 0
            number = number or lun.submit(self._write_of(lun, owner, path, text))
        if result := lun.requests[number].result:
            with self.edit(wwid_of(path)) as lun:
                del lun.requests[number]
        if not result:
            raise BlockingIOError
        if result == "full":
            raise OSError(errno.ENOSPC, "No space left on device")
        if result != "done":
            raise OSError(errno.EIO, "Input/output error")

    def _awaited_write(self, lun: FakeLun, owner: str, path: str) -> int:
        own = (number for number, each in lun.requests.items() if each.is_awaited and each.host == self.address)
        return next((each for each in own if (lun.requests[each].owner, lun.requests[each].name) == (owner, path)), 0)

    def _write_of(self, lun: FakeLun, owner: str, path: str, text: str) -> Request:
        device = lun.hosts[self.address].devices.get(path)
        if device is None or owner not in device.users:
            raise OSError(errno.EBADF, "Bad file descriptor")
        first = device.volume.extents[0][0]
        return Request(kind="write", host=self.address, owner=owner, name=path, extents=[(first, first + 1)], text=text)

    def write_once(self, path: str, text: str) -> None:
        """Write as a copy does, which fails if its write has to wait. That write can still land."""
        self.open_disks("copy", (path,), is_guest=False)
        try:
            self.write("copy", path, text)
        except OSError as error:
            code = "disk-full" if error.errno == errno.ENOSPC else "program-failed"
            raise HostError(code, f"{path}: {error.strerror or 'Connection timed out'}") from error
        finally:
            self.close_disks("copy")

    # For tests: changes from outside.

    def write_through_cache(self, owner: str, path: str, text: str) -> None:
        """Let a program open a volume and write without a flush. The kernel writes that later, or at the last close."""
        self.open_disks(owner, (path,), is_guest=False)
        with self.edit(wwid_of(path)) as lun:
            request = self._write_of(lun, owner, path, text)
            request.is_awaited = False
            lun.submit(request, _WRITEBACK_S)

    def add_lun(self, wwid: str, size_bytes: int) -> None:
        """Give all hosts a further empty LUN."""
        _ = self.address
        with self._state.storage.edit("luns") as section:
            section[wwid] = msgspec.to_builtins(self._new_lun(size_bytes))

    def change(self, wwid: str = WWID, **fields: Any) -> None:
        """Set fields of ``FakeLun``, for all hosts."""
        with self.edit(wwid) as lun:
            for name, value in fields.items():
                setattr(lun, name, value)

    def change_host(self, wwid: str = WWID, **fields: Any) -> None:
        """Set fields of the ``Attachment`` of this host."""
        with self.edit(wwid) as lun:
            for name, value in fields.items():
                setattr(lun.hosts[self.address], name, value)

    def cut_paths(self, *ports: int, wwid: str = WWID) -> None:
        """Let exactly these paths of this host be down; they are numbered from 0. Without any, all return."""
        with self.edit(wwid) as lun:
            for port, path in enumerate(lun.hosts[self.address].paths):
                path.is_cut = port in ports

    def log_in_again(self, port: int, wwid: str = WWID) -> None:
        """End the login of a path and begin a new one, which has no registration of its own."""
        with self.edit(wwid) as lun:
            lun.hosts[self.address].paths[port].login += 1

    def forget_reservation(self, wwid: str = WWID) -> None:
        """Let the array lose the reservation and all registrations."""
        with self.edit(wwid) as lun:
            lun.reservations.clear()

    def advance(self) -> None:
        """Let all that is due happen now, such as a slow write. Each other call does that for its LUN."""
        for wwid in self._used_wwids():
            self.read(wwid)

    def kill_closing(self) -> None:
        """End the programs that close a gate, as the end of the agent does. The gate then stays open."""
        for wwid in self._used_wwids():
            with self.edit(wwid) as lun:
                for request in lun.pending(self.address):
                    request.result = "killed" if request.kind == "close" else ""

    def lose_power(self) -> None:
        """Let this host go off."""
        for wwid in self._used_wwids():
            with self.edit(wwid) as lun:
                lun.boot(self.address)


def close_volume(lun: FakeLun, host: str, owner: str, path: str) -> None:
    """Let one process close one active volume."""
    device = lun.hosts[host].devices[path]
    device.users = [user for user in device.users if user != owner]
    device.programs = [user for user in device.programs if user != owner]
    for request in lun.requests.values():
        if (request.host, request.name, request.kind) == (host, path, "write"):
            request.is_awaited = request.is_awaited and request.owner != owner
            if request.stage == "program" and not device.users:
                request.at_s = lun.now_s


def _writes_of(lun: FakeLun, host: str, owner: str) -> list[Request]:
    return [each for each in lun.pending(host) if each.owner == owner]


def _sizes(lun: FakeLun) -> dict[str, int]:
    return {path: volume.size_bytes for path, volume in lun.group.volumes.items()} if lun.group else {}
