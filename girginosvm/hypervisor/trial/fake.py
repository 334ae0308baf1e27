"""The driver ``Trials`` of the fake host, whose guest keeps its marker in the text at the start of its first disk."""

from __future__ import annotations

import errno
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskCopySpec, Firmware, MigrationSpec, PowerState
from girginosvm.core.host.pool_paths import DATA_DIRECTORY, path_on_host
from girginosvm.core.host.probes import ProbePath
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.migration import FakeMigrations
from girginosvm.hypervisor.fake.replicas import FakeReplicas
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_lun
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.trial.interface import (
    WITH_TPM,
    WITHOUT_TPM,
    Denials,
    FrameProbe,
    GuestAnswer,
    GuestRequest,
    PathFacts,
)

_PREFIX: Final = "marker "
_DRBD: Final = "/dev/drbd"


class FakeTrials:
    """The interface ``Trials``. Tests can write to the section ``trials``: ``closed`` TCP ports of other nodes, the
    ``largest_bytes`` that reach them, the ``largest_frames`` by bridge, and ``denials``."""

    def __init__(self, state: FakeHostState, domains: FakeDomains, replicas: FakeReplicas) -> None:
        self._state, self._domains, self._replicas = state, domains, replicas

    async def ask_guest(self, vm: str, request: GuestRequest, marker: str = "") -> GuestAnswer:
        """See ``Trials``."""
        await self._state.apply_faults("trials.ask_guest")
        self._domains.require_running(vm)
        domain = self._domains.guest(vm)
        if domain is None or domain.power is not PowerState.RUNNING:
            raise HostError("console-missing", "the guest does not answer on its serial port")
        if domain.firmware is Firmware.UEFI:
            return GuestAnswer(WITH_TPM if vm in self._state.section("tpms") else WITHOUT_TPM, 0)
        path = domain.disks[0].path
        try:
            if request == "write":
                self._write(vm, path, _PREFIX + marker)
            found = self._read(vm, path).removeprefix(_PREFIX) or "-" * 8
        except OSError as error:
            raise HostError("volume-failed", f"the guest's disk has failed: {error}") from error
        size_bytes = self._state.section("device_sizes" if path.startswith(_DRBD) else "volumes").get(path, 0)
        return GuestAnswer(found, size_bytes, 1000 if request == "flush" else 0)

    def _read(self, vm: str, path: str) -> str:
        return self._replicas.read(vm) if path.startswith(_DRBD) else self._state.section("contents").get(path, "")

    def _write(self, vm: str, path: str, text: str) -> None:
        if not is_on_lun(path):
            _write(self._state, vm, path, text)
        elif not self._domains.write_as_guest(vm, path, text):
            raise HostError("console-missing", "the guest does not answer on its serial port")

    async def is_echoed(self, probe: FrameProbe) -> bool:
        """A fake host carries no frames, so it knows only what its own bridge lacks."""
        await self._state.apply_faults("trials.is_echoed")
        if probe.bridge not in self._state.section("bridges"):
            raise HostError("netlink", f"cannot send through bridge {probe.bridge}: {os.strerror(errno.ENODEV)}")
        largest_bytes: int = self._state.section("trials").get("largest_frames", {}).get(probe.bridge, probe.size_bytes)
        return probe.size_bytes <= largest_bytes and probe.bridge not in self._state.section("lost_uplinks")

    async def closed_ports(self, path: ProbePath, tcp: Sequence[int], udp: int) -> tuple[list[int], bool]:
        """See ``Trials``."""
        await self._state.apply_faults("trials.closed_ports")
        closed = self._state.section("trials").get("closed", ())
        return [port for port in tcp if port in closed], False

    async def measure(self, path: ProbePath) -> PathFacts:
        """See ``Trials``."""
        await self._state.apply_faults("trials.measure")
        return PathFacts(mtu=1500, largest_bytes=self._state.section("trials").get("largest_bytes", 1500), delay_us=100)

    async def denials(self, since_s: float) -> Denials:
        """See ``Trials``."""
        texts = msgspec.convert(self._state.section("trials").get("denials", ()), tuple[str, ...])
        return Denials("enforcing" if texts else "disabled", texts)


class MigrationsWithMarkers(FakeMigrations):
    """Takes the marker along when a guest gets other disks, also on a fake host below another root of this computer."""

    async def _send(self, spec: MigrationSpec) -> None:
        await super()._send(spec)
        target = Path(path_on_host(DATA_DIRECTORY, spec.target_root), self._state.path.name)
        for old, new in spec.disks.items():
            if (text := self._marker(old)) and target.exists():
                _write(FakeHostState(target), spec.vm, new, text)

    def _switch_disks(self, spec: DiskCopySpec, used: set[str]) -> None:
        for old, new in spec.disks.items():
            if old in used and (text := self._marker(old)):
                _write(self._state, spec.vm, new.path, text)
        super()._switch_disks(spec, used)

    def _marker(self, path: str) -> str:
        text: str = self._state.section("contents").get(path, "")
        return text if text.startswith(_PREFIX) else ""


def _write(state: FakeHostState, vm: str, path: str, text: str) -> None:
    if path.startswith(_DRBD):
        FakeReplicas(state).write(vm, text)
        return
    with state.edit("contents") as contents:
        contents[path] = text
