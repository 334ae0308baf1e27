"""Reads and changes the host's network with ip(8) and bridge(8). With thousands of routes, their batches are far faster
than netlink messages that Python builds."""

from __future__ import annotations

import asyncio
import contextlib
import re
import socket
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.process import run, run_checked

_LISTING_BYTES: Final = 64 << 20
_LINK_AND_ADDRESS_GROUPS: Final = 0x11  # linux/rtnetlink.h: RTMGRP_LINK, RTMGRP_IPV4_IFADDR
_OTHER_GROUPS: Final = 0x540  # RTMGRP_IPV4_ROUTE, RTMGRP_IPV6_IFADDR, RTMGRP_IPV6_ROUTE
_SETTLE_S: Final = 1.0
Listing = list[dict[str, Any]]


async def show(*words: str, program: str = "ip") -> Listing:
    """Return the objects that a command lists."""
    output = await run_checked(program, "-json", *words, max_bytes=_LISTING_BYTES)
    return msgspec.json.decode(output.strip() or "[]", type=Listing)


async def run_batch(commands: Sequence[str], program: str = "ip") -> dict[str, str]:
    """Run all commands, also after one has failed. ``program`` may have options. Returns the errors by command."""
    if not commands:
        return {}
    result = await run(
        *program.split(), "-force", "-batch", "-", stdin="".join(f"{line}\n" for line in commands).encode()
    )
    *failures, rest = re.split(r"Command failed -:(\d+)\n", result.err)
    if result.code and not failures:
        raise HostError("netlink", f"the kernel reported a network error: {rest.strip()[:300]}")
    return {commands[int(line) - 1]: error.strip() for error, line in zip(failures[::2], failures[1::2], strict=True)}


async def find_uplink(setting: str) -> str:
    """Return the device that the setting names, else that of the default route, else an empty text."""
    for family in () if setting else ("-4", "-6"):
        for route in await show(family, "route", "show", "default"):
            return str(route.get("nexthops", [route])[0].get("dev", ""))
    return setting


class ChangeReports:
    """The kernel's reports of changed devices, addresses and routes. Asking for them starts no program."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = None

    def __del__(self) -> None:
        self._close()

    def _close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def take(self) -> bool:
        """Return whether something may have changed since the last call. At the first call it may have."""
        has_changed = True
        with contextlib.suppress(OSError):  # reports were lost, or there is no socket
            if self._socket is not None:
                try:
                    self._socket.recv(1)
                except BlockingIOError:
                    has_changed = False
        if has_changed:  # a new socket has no waiting reports, however many there were
            self._close()
            with contextlib.suppress(OSError):
                self._socket = _listen(_LINK_AND_ADDRESS_GROUPS | _OTHER_GROUPS)
        return has_changed


def _listen(groups: int) -> socket.socket:
    monitor = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
    try:
        monitor.bind((0, groups))
    except OSError:
        monitor.close()
        raise
    return monitor


async def link_changes() -> AsyncIterator[None]:
    """Yield a second after a device or an address has changed, when the program that did it is likely to be done."""
    with _listen(_LINK_AND_ADDRESS_GROUPS) as monitor:
        yield  # for the changes before it listened
        while True:
            with contextlib.suppress(OSError):  # reports were lost
                await asyncio.get_running_loop().sock_recv(monitor, 1)
            await asyncio.sleep(_SETTLE_S)
            with contextlib.suppress(OSError):  # none is left
                while monitor.recv(1):
                    pass
            yield


def get_parameter(name: str) -> int | None:
    """Return a parameter below /proc/sys/net, or None if the kernel does not have it."""
    try:
        return int(Path("/proc/sys/net", name).read_bytes())
    except OSError:
        return None


def set_parameter(name: str, value: int, *, only_from: int | None = None) -> None:
    """Set a parameter below /proc/sys/net, unless it has the value. Raises HostError ``netlink``."""
    path = Path("/proc/sys/net", name)
    try:
        present = int(path.read_bytes())
        if present != value and only_from in (None, present):
            path.write_bytes(b"%d" % value)
    except OSError as error:
        raise HostError("netlink", f"cannot set {path}: {error.strerror}") from error
