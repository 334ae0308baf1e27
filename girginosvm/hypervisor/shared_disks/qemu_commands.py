"""Asks the installed QEMU, without a guest, whether it has a command of its monitor."""

from __future__ import annotations

import contextlib
import os
import re
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.libvirt.kvm_probe import qemu_binary
from girginosvm.hypervisor.process import run, run_checked

_WITHOUT_GUEST: Final = ("-nodefaults", "-no-user-config", "-display", "none", "-machine", "none,accel=kvm:tcg", "-S")
_REQUESTS: Final = b'{"execute":"qmp_capabilities"}\n{"execute":"query-commands"}\n{"execute":"quit"}\n'
_TIMEOUT_S: Final = 10


class QemuCommand:
    """One command, which QEMU has from the major version ``since`` on. A vendor may have added it to an older one."""

    def __init__(self, name: str, *, since: int) -> None:
        self.name, self._since = name, since
        self._answer: tuple[tuple[int, int], bool] | None = None  # with the inode and the time of the program

    async def exists(self) -> bool:
        """Ask QEMU, unless it is the same program as at the last call. Raises HostError."""
        try:
            status = os.stat(binary := qemu_binary())
        except OSError as error:
            raise HostError("program-missing", str(error)) from error
        if self._answer is None or self._answer[0] != (status.st_ino, status.st_mtime_ns):
            self._answer = (status.st_ino, status.st_mtime_ns), await self._ask(binary)
        return self._answer[1]

    async def _ask(self, binary: str) -> bool:
        """Without KVM, the limits of the agent's service keep QEMU from starting. Its version then has to do."""
        with contextlib.suppress(HostError):
            result = await run(binary, *_WITHOUT_GUEST, "-qmp", "stdio", stdin=_REQUESTS, timeout_s=_TIMEOUT_S)
            if '"query-commands"' in result.out and not result.truncated:
                return f'"{self.name}"' in result.out
        version = re.search(r"version (\d+)", await run_checked(binary, "--version", timeout_s=_TIMEOUT_S))
        return version is not None and int(version[1]) >= self._since
