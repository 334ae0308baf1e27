"""Lets firewalld forward the packets of VMs, which it rejects by default. The package has the zone and its policies."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from girginosvm.hypervisor.process import run

ZONE: Final = "--zone=girginosvm"
_RUNTIME_DIRECTORY: Final = Path("/run/firewalld")


class FirewalldZone:
    """A bridge that the administrator has put into another zone stays there."""

    def __init__(self) -> None:
        self._bridges: tuple[str, ...] = ()

    async def ensure(self, bridges: tuple[str, ...]) -> None:
        """Let the zone have these bridges, also after a restart of firewalld. Does nothing where that has not run."""
        if bridges == self._bridges or not _RUNTIME_DIRECTORY.exists():
            return
        for command in (("firewall-cmd", ZONE), ("firewall-cmd", "--permanent", ZONE)):
            listing = await run(*command, "--list-interfaces")
            if listing.code:  # it is stopped, or this is not the installed package
                break
            present = set(listing.out.split())
            for verb, names in (("remove", present - set(bridges)), ("add", set(bridges) - present)):
                if names:
                    await run(*command, *(f"--{verb}-interface={name}" for name in sorted(names)))
        self._bridges = bridges
