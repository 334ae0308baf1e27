"""Shuts all guests of this host down. This is what stopping ``girginosvm-guests.service`` does.

It talks to libvirt only, so it works without the agent and without a quorum. docs/adr/0022 has the reasons. If the host
goes off and has both, its VMs with high availability move away (``shutdown_moves.py``).
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import math
import os
import time
from typing import Final, NoReturn

from girginosvm.core import settings
from girginosvm.core.clock import SystemClock
from girginosvm.core.errors import HostError, Problem
from girginosvm.core.host.host_shutdown import HostShutdown, ShutdownOrder
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.core.system.root import resolve_root
from girginosvm.daemon.process import raise_open_file_limit
from girginosvm.daemon.shutdown_moves import moving_vms_away, wait_for_end_of_grants
from girginosvm.hypervisor import systemd_units
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.hypervisor.libvirt.running_guests import Guest, RunningGuests

_POLL_S: Final = 0.5
# A guest that is still booting misses the request.
_REPEAT_S: Final = 10.0
# libvirt may be restarting. One that is stopped is not started again while the host shuts down.
_LIBVIRT_PATIENCE_S: Final = 20.0
# For live migrations and the guests' own shutdown together. systemd itself ends a shutdown after 30 minutes.
_TOTAL_LIMIT_S: Final = 1500
# Only the agent knows about guests on other hosts. They are not waited for if it is silent for so long.
_AGENT_SILENCE_MS: Final = 5000


class GuestShutdown:
    """Asks all guests to shut down, and powers off the VMs of girginosvm that are still on after ``timeout_s``.

    A guest is asked when those that start after it are off, and after half of that time at the latest. It still gets
    the whole time from then on.
    Unmanaged VMs are asked only ``with_unmanaged``, and are never powered off.
    """

    def __init__(
        self, guests: RunningGuests, record: HostShutdown, log: Logger, *, timeout_s: float, with_unmanaged: bool
    ) -> None:
        self._guests = guests
        self._record = record
        self._log = log
        self._timeout_s = timeout_s
        self._with_unmanaged = with_unmanaged
        self._began_s = 0.0
        self._began_ms = 0
        self._longest_wait_s = 0.0
        self._waited_s: dict[Guest, float] = {}  # how long the start order has held each guest back
        self._order = ShutdownOrder()
        self._requests: dict[Guest, asyncio.Task[None]] = {}  # for the guests that are still on

    async def run(self, *, within_s: float = math.inf) -> bool:
        """Return whether all guests are off. Raises HostError if libvirt does not answer.

        The waits of the start order are cut short if they and ``timeout_s`` would not fit into ``within_s``.
        """
        self._began_s, self._began_ms = time.monotonic(), SystemClock().monotonic_ms()
        self._longest_wait_s = min(self._timeout_s / 2, within_s - self._timeout_s)
        try:
            self._record.begin()
        except OSError as error:  # guests that the agent starts again are better than guests that lose their power
            self._log.error("guests.not-recorded", detail=str(error))
        try:
            await self._update()
            while True:  # at least twice, since the agent may have been about to start a guest
                await asyncio.sleep(_POLL_S)
                await self._update()
                if not self._has_time_left():
                    break
        finally:
            for request in self._requests.values():
                request.cancel()
        return all(await asyncio.gather(*map(self._end_late_guest, self._requests)))

    async def _update(self) -> None:
        """Begin to ask the guests that are new, and stop asking those that are off."""
        guests = [guest for guest in await self._observe() if guest.managed or self._with_unmanaged]
        self._order = self._record.order()
        for guest in self._requests.keys() - guests:
            self._requests.pop(guest).cancel()
            self._log.info("guest.off", vm=guest.name, after_s=round(self._elapsed_s()))
        for guest in guests:
            if guest not in self._requests:
                self._requests[guest] = asyncio.create_task(self._keep_asking(guest))

    async def _observe(self) -> tuple[Guest, ...]:
        give_up_s = time.monotonic() + _LIBVIRT_PATIENCE_S
        while True:
            try:
                return await self._guests.observe()
            except HostError:
                # Guests that were asked get all their time, also if nobody sees them go off.
                if time.monotonic() >= give_up_s and not self._has_time_left():
                    raise
            await asyncio.sleep(_POLL_S)

    async def _keep_asking(self, guest: Guest) -> None:
        try:
            self._record.add_guest(guest.id)
        except OSError as error:
            self._log.error("guests.not-recorded", vm=guest.name, detail=str(error))
        if self._must_wait(guest):
            self._log.info("guest.waits", vm=guest.name, detail="the VMs that start after it are shut down first")
        while self._must_wait(guest):
            await asyncio.sleep(_POLL_S)
            self._waited_s[guest] = self._elapsed_s()
        self._log.info("guest.shutting-down", vm=guest.name, managed=guest.managed, timeout_s=self._timeout_s)
        ask, last_error = self._guests.press_power_button, ""
        while True:
            try:
                await ask(guest.id)
            except HostError as error:
                if error.detail != last_error:
                    self._log.warning("guest.not-asked", vm=guest.name, detail=error.detail)
                last_error = error.detail
            ask = self._guests.ask_to_shut_down
            await asyncio.sleep(_REPEAT_S)

    def _must_wait(self, guest: Guest) -> bool:
        turn = self._order.turns.get(guest.id)
        if turn is None or self._elapsed_s() >= self._longest_wait_s * turn.share:
            return False
        is_heard = SystemClock().monotonic_ms() - max(self._order.as_of_ms, self._began_ms) < _AGENT_SILENCE_MS
        return (turn.elsewhere and is_heard) or any(other.id in turn.here for other in self._requests)

    def _has_time_left(self) -> bool:
        """Return whether a guest is on that has not had its whole time yet."""
        return any(self._elapsed_s() < self._waited_s.get(guest, 0) + self._timeout_s for guest in self._requests)

    async def _end_late_guest(self, guest: Guest) -> bool:
        """Return whether the guest is off now."""
        late = f"it did not shut down within {self._timeout_s:g} s (setting shutdown_timeout)"
        if not guest.managed:
            self._log.warning("guest.still-on", vm=guest.name, detail=f"{late}, and loses its power with the host")
            return False
        try:
            await self._guests.power_off(guest.id)
        except HostError as error:
            self._log.error("guest.still-on", vm=guest.name, detail=f"{late}; {error.detail}")
            return False
        self._log.warning("guest.powered-off", vm=guest.name, detail=late)
        return True

    def _elapsed_s(self) -> float:
        return time.monotonic() - self._began_s


def main(argv: list[str]) -> NoReturn:
    """Shut the guests down, and end with 0 if all are off."""
    parser = argparse.ArgumentParser(prog="girginosvm __shut-down-guests", description="Shut all guests down.")
    parser.add_argument("--root", metavar="DIR", help="use DIR as the file system root (GIRGINOSVM_ROOT; default: /)")
    root = resolve_root(parser.parse_args(argv).root, os.environ)
    raise_open_file_limit()
    log = Logger()
    are_off = asyncio.run(_shut_down(_load_settings(root, log), log))
    os._exit(0 if are_off else 1)  # a normal exit would wait for threads whose calls hang in libvirt


def _load_settings(root: str, log: Logger) -> Settings:
    """A mistake in the settings must not cut the power of the guests."""
    try:
        return settings.load(root, os.environ)
    except Problem as problem:
        log.warning("settings.ignored", detail=f"{problem.detail}; the defaults are used")
        return Settings(root=root)


async def _shut_down(config: Settings, log: Logger) -> bool:
    if config.witness or config.fake_host:
        return True
    # Unmanaged VMs are touched only if they would lose their power otherwise. libvirt-guests stops after this unit.
    is_going_off = await systemd_units.is_host_going_off()
    shutdown = GuestShutdown(
        RunningGuests(config.libvirt_uri),
        HostShutdown(config.runtime_path()),
        log,
        timeout_s=config.shutdown_timeout,
        with_unmanaged=is_going_off and not await systemd_units.is_active(systemd_units.LIBVIRT_GUESTS_UNIT),
    )
    moves = await _moves(config, log) if is_going_off else contextlib.nullcontext()
    left_s: float = config.shutdown_timeout
    end_s = time.monotonic() + _TOTAL_LIMIT_S
    try:
        async with moves:
            began_s = time.monotonic()
            try:
                return await shutdown.run(within_s=end_s - began_s)
            finally:
                left_s -= time.monotonic() - began_s
    except HostError as error:
        log.error("guests.unknown", detail=f"guests that are still on cannot be shut down: {error.detail}")
        return False
    finally:
        await wait_for_end_of_grants(LeaseFiles(config.runtime_path("leases")), SystemClock(), left_s)


async def _moves(config: Settings, log: Logger) -> contextlib.AbstractAsyncContextManager[None]:
    """Return the context in which the guests of a host that goes off are shut down."""
    if not (config.shutdown_migration_timeout and await systemd_units.is_active(systemd_units.AGENT_UNIT)):
        return contextlib.nullcontext()
    timeout_s = min(config.shutdown_migration_timeout, _TOTAL_LIMIT_S - config.shutdown_timeout)
    return moving_vms_away(HostShutdown(config.runtime_path()), SystemClock(), log, migration_timeout_s=timeout_s)
