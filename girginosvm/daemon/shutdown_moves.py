"""Lets a host that goes off wait while the agent moves its VMs with high availability to their standby nodes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.host.host_shutdown import HostShutdown
from girginosvm.core.logger import Logger
from girginosvm.hypervisor.lease.files import LeaseFiles

_POLL_S: Final = 0.25
# The agent reports twice a second, but only while it has a quorum.
_SILENCE_MS: Final = 10_000
# For the VMs that were shut down here to start on their standby nodes.
HANDOVER_TIMEOUT_S: Final = 60


@contextlib.asynccontextmanager
async def moving_vms_away(
    record: HostShutdown, clock: Clock, log: Logger, *, migration_timeout_s: float
) -> AsyncIterator[None]:
    """Wait for live migrations before the block, which shuts the guests down, and for handovers after it.

    Nothing that fails here keeps the block from running.
    """
    try:
        record.ask_for_moves()
    except OSError as error:
        log.error("guests.not-recorded", detail=str(error))
    if record.wants_moves() and not await _wait_for_moves(record, clock, log, migration_timeout_s):
        record.end_moves()  # a move that began later would be cut off
    try:
        yield
        if record.wants_moves():
            await _wait_for_moves(record, clock, log, HANDOVER_TIMEOUT_S)
    finally:
        record.end_moves()


async def _wait_for_moves(record: HostShutdown, clock: Clock, log: Logger, timeout_s: float) -> bool:
    """Wait until no move is left, for ``timeout_s`` at most. Returns False if the agent has fallen silent."""
    began_ms = heard_ms = clock.monotonic_ms()
    shown = None
    while (now_ms := clock.monotonic_ms()) - heard_ms < _SILENCE_MS:
        left, as_of_ms = record.reported_moves()
        if as_of_ms > began_ms:
            heard_ms = as_of_ms
            if left != shown:
                log.info("vms.moving", left=left, after_s=(now_ms - began_ms) // 1000)
            if not (shown := left):
                return True
        if now_ms - began_ms >= timeout_s * 1000:
            log.warning("vms.not-moved", left=shown, detail=f"they have not moved within {timeout_s:g} s")
            return True
        await asyncio.sleep(_POLL_S)
    log.warning("vms.not-moved", detail="the agent does not answer, or has no quorum")
    return False


async def wait_for_end_of_grants(files: LeaseFiles, clock: Clock, timeout_s: float) -> None:
    """Wait until the leases that this host has granted as a standby node have ended, for ``timeout_s`` at most.

    Its guard grants no more, so the other hosts end the protection of their VMs before that. This needs a quorum, and
    if all hosts go off together it is gone with this one. Their guests could then no longer write, nor shut down.
    """
    end_ms = clock.monotonic_ms() + timeout_s * 1000
    while (now_ms := clock.monotonic_ms()) < end_ms:
        if not any(files.observe(spec).is_granted(now_ms) for spec in files.specs().values()):
            return
        await asyncio.sleep(_POLL_S)
