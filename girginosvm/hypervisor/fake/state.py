"""The state of a fake host: one JSON file that several processes may share.

Each driver has a section, a dict (``domains``, ``volumes``, ...). Tests write two more: ``faults`` (method -> code,
detail, times) and ``delays`` (method -> milliseconds).
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.pool_paths import DATA_DIRECTORY
from girginosvm.core.storage.shared import RecordClients
from girginosvm.hypervisor.fake.shared_storage.sections import SHARED_SECTIONS, joined_section

if TYPE_CHECKING:
    from girginosvm.hypervisor.lun.interface import Luns
    from girginosvm.hypervisor.lun.pools import LunPools

Sections = dict[str, Any]
_DECODER: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])
_EMPTY: Final = msgspec.Raw(b"{}")


def _section(parts: dict[str, msgspec.Raw], name: str) -> Sections:
    return msgspec.json.decode(parts.get(name, _EMPTY), type=Sections)


class AgentMemory(msgspec.Struct):
    """What the drivers know of shared pools only while the agent runs, by the path of the pool."""

    recorder: RecordClients | None = None
    ceph_clients: dict[str, str] = {}  # the address of the pool's process, once it is recorded
    luns: Luns | None = None  # a simulation can name a slower driver
    lun_pools: LunPools | None = None


class FakeHostState:
    """The state file at ``path``, created by the first write. ``<path>.lock`` excludes concurrent writers."""

    has_virtual_time = False

    def __init__(self, path: Path | str) -> None:
        self.path = Path(path)
        self.waiting: list[str] = []  # methods that are delayed now, in this process
        self.agent = AgentMemory()
        self.now_s = time.time

    @cached_property
    def storage(self) -> FakeHostState:
        """Return the state of Ceph, NFS and LUNs. Nodes whose roots are in one directory share it."""
        directory = str(self.path.absolute().parent)
        root = directory.removesuffix(DATA_DIRECTORY)
        place = Path(directory) if root in ("", directory) else Path(root).parent
        return FakeHostState(place / f"girginosvm-fake-storage-{os.getuid()}" / "state.json")

    def join_storage(self) -> None:
        """Give this host an address at the storage, which begins empty if all its earlier hosts have been deleted."""
        storage, directory = self.storage, self.storage.path.parent
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if directory.lstat().st_uid != os.getuid():  # it may be in /tmp
            raise HostError("pool-access-denied", f"{directory}: Permission denied")
        with FakeHostState(directory / "hosts.json").edit("hosts") as hosts:
            if not any(FakeHostState(path).section("storage_link") for path in hosts.values()):
                hosts.clear()
                storage.path.unlink(missing_ok=True)
            with self.edit("storage_link") as link:
                hosts[link.setdefault("address", f"192.0.2.{len(hosts) + 1}")] = str(self.path.absolute())

    def read(self) -> Sections:
        """Return all sections; none for a missing file."""
        return msgspec.json.decode(self._data(), type=Sections)

    def _parts(self) -> dict[str, msgspec.Raw]:
        """Return all sections undecoded, since most calls need one section and a host may have many VMs."""
        return _DECODER.decode(self._data())

    def _data(self) -> bytes:
        try:
            return self.path.read_bytes()
        except FileNotFoundError:
            return b"{}"

    def section(self, name: str) -> Sections:
        """Return one section, empty when it was never written."""
        parts = self._parts()
        if name in SHARED_SECTIONS and "storage_link" in parts:
            return joined_section(name, _section(parts, name), self.storage.section(name))
        return _section(parts, name)

    @contextmanager
    def edit(self, name: str) -> Iterator[Sections]:
        """Change one section. It is saved when the block ends without an exception and has changed something."""
        self.path.parent.mkdir(parents=True, exist_ok=True)
        with open(f"{self.path}.lock", "w", encoding="utf-8") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            parts = self._parts()
            section = _section(parts, name)
            before = msgspec.json.encode(section, order="sorted")
            if name in SHARED_SECTIONS and "storage_link" in parts:
                with self.storage.edit(name) as shared:
                    yield joined_section(name, section, shared)
            else:
                yield section
            after = msgspec.json.encode(section, order="sorted")
            if after != before or name not in parts:
                parts[name] = msgspec.Raw(after)
                fresh = Path(f"{self.path}.new")
                fresh.write_bytes(msgspec.json.format(msgspec.json.encode(parts, order="sorted"), indent=1))
                os.replace(fresh, self.path)

    def fail(self, method: str, code: str, detail: str, *, times: int = 1) -> None:
        """Let the next ``times`` calls of ``method`` (for example ``domains.start``) raise this HostError without
        effect."""
        with self.edit("faults") as errors:
            errors[method] = {"code": code, "detail": detail, "times": times}

    def delay(self, method: str, delay_ms: int) -> None:
        """Delay each call of ``method`` before its effect; 0 ends that."""
        with self.edit("delays") as delays:
            delays[method] = delay_ms

    async def apply_faults(self, method: str) -> None:
        """Apply the injected delay and error of this method. Each method of a fake driver calls this first."""
        parts = self._parts()
        delay_ms = _section(parts, "delays").get(method, 0)
        if delay_ms:
            self.waiting.append(method)
            try:
                await asyncio.sleep(delay_ms / 1000)
            finally:
                self.waiting.remove(method)
        if method not in _section(parts, "faults"):
            return
        with self.edit("faults") as errors:
            error = errors.pop(method, None)
            if error and error["times"] > 1:
                errors[method] = {**error, "times": error["times"] - 1}
        if error:
            raise HostError(error["code"], error["detail"])
