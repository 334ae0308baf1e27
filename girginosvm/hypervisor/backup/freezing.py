"""Freezes the file systems of a guest for the moment of a backup, and thaws them whatever happens.

A file marks each guest that may be frozen. It is written before the request, and deleted when the guest has answered
the request to thaw, or has ended. Until then this process, or the next one, keeps asking.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final, Literal

import libvirt
import libvirt_qemu

from girginosvm.core.errors import HostError
from girginosvm.core.failpoints import failpoint
from girginosvm.core.system import path_checks
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.guest_agents import BRIEF_TIMEOUT_S, agent_turn, has_agent
from girginosvm.hypervisor.libvirt.managed_domains import find_running

FREEZE_TIMEOUT_S: Final = 60
_RETRY_S: Final = 1.0
_MAX_RETRY_S: Final = 10.0
# libvirt's codes for a refusal and for silence differ between its versions; this text does not.
REFUSAL: Final = "unable to execute QEMU agent command"
_SUFFIX: Final = ".frozen"


class Freezer:
    """Keeps its marks in ``directory``."""

    def __init__(self, connection: LibvirtConnection, directory: Path) -> None:
        self._connection, self._directory = connection, directory
        self._thawing: dict[str, asyncio.Task[None]] = {}

    def run_frozen(self, domain: Any, action: Callable[[], object]) -> tuple[int, str]:
        """Run ``action`` while the guest is frozen, and return for how many milliseconds it was. This blocks.

        A guest cannot prevent the action. Without a freeze the result is 0, with the reason if it has an agent."""
        mark, began_s, is_frozen, problem = self._mark(domain.UUIDString()), 0.0, False, ""
        try:
            if has_agent(domain):
                try:
                    with agent_turn(domain, "freeze", timeout_s=FREEZE_TIMEOUT_S, wait_s=FREEZE_TIMEOUT_S):
                        _ask(domain, "guest-ping", BRIEF_TIMEOUT_S)  # one that is slow now may not hear the thaw
                        mark.touch()
                        began_s = time.monotonic()
                        _ask(domain, "guest-fsfreeze-freeze", FREEZE_TIMEOUT_S)
                        is_frozen = True
                except (libvirt.libvirtError, HostError) as error:
                    problem = error.detail if isinstance(error, HostError) else str(error)
            failpoint("disk_exports.frozen")
            action()
        finally:
            has_thawed_early = _thaw(domain, mark) == "refused"  # Windows does that after 10 s, and reports it here
        if not is_frozen:
            return 0, problem
        if has_thawed_early:
            return 0, "the guest has thawed its file systems by itself"
        return max(1, round((time.monotonic() - began_s) * 1000)), ""

    def marked_vms(self) -> list[str]:
        """Return the VMs whose guests may be frozen."""
        return [path.stem for path in path_checks.glob(self._directory, f"*{_SUFFIX}")]

    def keep_thawing(self, vm: str) -> None:
        """Ask a guest that may be frozen to thaw, in the background, until it answers."""
        if path_checks.exists(self._mark(vm)) and vm not in self._thawing:
            self._thawing[vm] = asyncio.create_task(self._thaw_until_confirmed(vm))
            self._thawing[vm].add_done_callback(lambda _: self._thawing.pop(vm))

    async def stop_thawing(self, vm: str) -> None:
        """End those attempts, which would thaw the guest in the middle of its next freeze. The mark stays."""
        if task := self._thawing.get(vm):
            task.cancel()
            await asyncio.wait([task])

    async def close(self) -> None:
        """End all attempts. The next process continues them."""
        for vm in list(self._thawing):
            await self.stop_thawing(vm)

    def thaw(self, connection: Any, vm: str) -> None:
        """Ask a guest once to thaw, if it may be frozen. This blocks."""
        if (domain := find_running(connection, vm)) is None:
            self._mark(vm).unlink(missing_ok=True)
        else:
            _thaw(domain, self._mark(vm))

    async def _thaw_until_confirmed(self, vm: str) -> None:
        pause_s = _RETRY_S
        while path_checks.exists(self._mark(vm)):
            call = asyncio.create_task(self._connection.call_separately(f"thawing {vm}", partial(self.thaw, vm=vm)))
            try:
                await asyncio.wait([call])
            finally:  # also at a cancellation, so that no request is still under way afterwards
                await asyncio.gather(call, return_exceptions=True)
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, _MAX_RETRY_S)

    def _mark(self, vm: str) -> Path:
        return self._directory / f"{vm}{_SUFFIX}"


def _ask(domain: Any, command: str, timeout_s: int) -> None:
    libvirt_qemu.qemuAgentCommand(domain, f'{{"execute": "{command}"}}', timeout_s, 0)


def _thaw(domain: Any, mark: Path) -> Literal["thawed", "refused", "unanswered"]:
    """A frozen guest cannot wait for a turn to be asked. Asking again would not change a refusal."""
    answer: Literal["thawed", "refused"] = "thawed"
    if path_checks.exists(mark):
        try:
            _ask(domain, "guest-fsfreeze-thaw", BRIEF_TIMEOUT_S)
        except libvirt.libvirtError as error:
            if REFUSAL not in str(error):
                return "unanswered"
            answer = "refused"
        mark.unlink(missing_ok=True)
    return answer
