"""Reads and changes the host's network with ip(8) and bridge(8). With thousands of routes, their batches are far faster
than netlink messages that Python builds."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.process import run, run_checked

_LISTING_BYTES: Final = 64 << 20
Listing = list[dict[str, Any]]


async def show(*words: str, program: str = "ip") -> Listing:
    """Return the objects that a command lists."""
    output = await run_checked(program, "-json", *words, max_bytes=_LISTING_BYTES)
    return msgspec.json.decode(output.strip() or "[]", type=Listing)


async def run_batch(commands: Sequence[str], program: str = "ip") -> dict[str, str]:
    """Run all commands, also after one has failed. Returns the errors by command."""
    if not commands:
        return {}
    result = await run(program, "-force", "-batch", "-", stdin="".join(f"{line}\n" for line in commands).encode())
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


def set_parameter(name: str, value: int, *, only_from: int | None = None) -> None:
    """Set a parameter below /proc/sys/net, unless it has the value. Raises HostError ``netlink``."""
    path = Path("/proc/sys/net", name)
    try:
        present = int(path.read_bytes())
        if present != value and only_from in (None, present):
            path.write_bytes(b"%d" % value)
    except OSError as error:
        raise HostError("netlink", f"cannot set {path}: {error.strerror}") from error
