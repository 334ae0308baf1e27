"""Tells systemd when a process is ready, and that it still works (sd_notify(3)). Without systemd, nothing is sent."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from collections.abc import Coroutine, Mapping
from typing import Any


def report_ready() -> None:
    """Report that the service has started. Only the first report counts; restarts inside a process repeat it."""
    _notify("READY=1")


async def run_with_watchdog[Result](service: Coroutine[Any, Any, Result]) -> Result:
    """Run the service, and report regularly that the event loop works. systemd restarts a process that does not."""
    watchdog = asyncio.create_task(_report_alive(watchdog_interval_s(os.environ, os.getpid())))
    try:
        return await service
    finally:
        watchdog.cancel()


def watchdog_interval_s(environment: Mapping[str, str], process: int) -> float:
    """Return half of the time after which systemd restarts this process; 0 if it does not watch it."""
    limit_us = environment.get("WATCHDOG_USEC", "")
    watched_process = environment.get("WATCHDOG_PID") or str(process)
    return int(limit_us) / 2e6 if limit_us.isdecimal() and watched_process == str(process) else 0.0


async def _report_alive(interval_s: float) -> None:
    while interval_s:
        _notify("WATCHDOG=1")
        await asyncio.sleep(interval_s)


def _notify(state: str) -> None:
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as connection, contextlib.suppress(OSError):
        connection.setblocking(False)
        connection.sendto(state.encode(), f"\0{address[1:]}" if address.startswith("@") else address)
