"""The driver ``Trials`` of a real host."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator, Sequence
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.probes import ProbePath
from girginosvm.hypervisor import selinux, selinux_denials
from girginosvm.hypervisor.apparmor import confinement
from girginosvm.hypervisor.apparmor import denials as apparmor_denials
from girginosvm.hypervisor.trial import guest, paths
from girginosvm.hypervisor.trial.interface import APPARMOR, Denials, FrameProbe, GuestAnswer, GuestRequest, PathFacts
from girginosvm.hypervisor.vm_drivers import Consoles

_LETTERS: Final = {"read": "r", "screen": "r", "write": "w", "flush": "s"}


class HostTrials:
    """The interface ``Trials``."""

    def __init__(self, consoles: Consoles) -> None:
        self._consoles = consoles

    async def ask_guest(self, vm: str, request: GuestRequest, marker: str = "") -> GuestAnswer:
        """See ``Trials``."""
        if request == "screen":
            await self._open_screen(vm)
        serial = await self._consoles.open(vm, "serial")
        try:
            return await guest.ask(serial, _LETTERS[request], marker)
        finally:
            await serial.close()

    async def _open_screen(self, vm: str) -> None:
        screen, greeting = await self._consoles.open(vm, "vnc"), b""
        try:
            with contextlib.suppress(OSError):
                greeting = await screen.receive()
        finally:
            await screen.close()
        if not greeting.startswith(b"RFB"):
            raise HostError("console-missing", "QEMU has closed the connection to the screen")

    async def is_echoed(self, probe: FrameProbe) -> bool:
        """See ``Trials``."""
        return await asyncio.to_thread(guest.is_echoed, probe)

    async def closed_ports(self, path: ProbePath, tcp: Sequence[int], udp: int) -> tuple[list[int], bool]:
        """See ``Trials``."""
        with _sending(path):
            # First, because a firewall sends only a few rejections in a second.
            is_rejected = await asyncio.to_thread(paths.is_udp_rejected, path, udp)
            return await paths.closed_tcp_ports(path, tcp), is_rejected

    async def measure(self, path: ProbePath) -> PathFacts:
        """See ``Trials``."""
        with _sending(path):
            return await asyncio.to_thread(paths.measure, path)

    async def denials(self, since_s: float) -> Denials:
        """See ``Trials``."""
        if confinement.is_enabled():
            try:
                denied = await apparmor_denials.read_since(since_s)
            except HostError as error:
                raise HostError("program-failed", error.cause, hint=apparmor_denials.SEARCH_COMMAND) from error
            return Denials(APPARMOR, tuple(f"{APPARMOR}: {denial.text}" for denial in denied if denial.concerns_vms))
        if (mode := selinux.mode()) == "disabled":
            return Denials(mode)
        log = selinux_denials.log_path()
        try:
            found = await asyncio.to_thread(selinux_denials.read_since, log, since_s)
        except OSError as error:
            raise HostError(
                "program-failed", f"cannot read {log}: {error.strerror}", hint=selinux_denials.SEARCH_COMMAND
            ) from error
        if not found.records:  # libvirt records the start of each VM
            raise HostError(
                "program-failed", f"{log} has no new record; does auditd run?", hint=selinux_denials.SEARCH_COMMAND
            )
        return Denials(mode, tuple(denial.text for denial in found.denials if denial.concerns_vms))


@contextlib.contextmanager
def _sending(path: ProbePath) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise HostError("netlink", f"cannot send from {path.source} to {path.destination}: {error.strerror}") from error
