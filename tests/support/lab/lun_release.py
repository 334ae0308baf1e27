"""Runs girginosvm with the LUN of a host in the lab: ``python -m tests.support.lab.lun_release agent``.

The driver ``Luns`` runs in that host, and each active volume has a block device here. All else is as for users, but
``GIB_BYTES`` can make disks smaller: the array needs 8 s to zero a GiB.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import glob
import os
import signal
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Collection
from pathlib import Path
from typing import Any

from girginosvm.core.storage.lun import LUN_PREFIX
from tests.support.lab.lun_client import RemoteLuns
from tests.support.lab.lun_volume_device import FILES, LOOP_SET_CAPACITY

KERNEL_ADDRESS = "LAB_KERNEL_ADDRESS"
GIB_BYTES = "LAB_GIB_BYTES"
CALLS_FILE = "LAB_CALLS_FILE"  # gets beginning, end and name of each call, for the benchmark
CHECKOUT = Path(__file__).resolve().parents[3]


class NodeLuns(RemoteLuns):
    """Keeps the block devices of this node in step with the active volumes of its kernel host."""

    def __init__(self, address: str) -> None:
        super().__init__(address)
        self._changes: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)  # by path

    async def call(self, method: str, *arguments: Any, **options: Any) -> Any:
        began = time.time()
        try:
            return await super().call(method, *arguments, **options)
        finally:
            with open(os.environ[CALLS_FILE], "a") as calls:  # noqa: ASYNC230 - one short line
                print(began, time.time(), method, file=calls)

    async def active_volumes(self, wwid: str) -> dict[str, bool]:
        await self.call("keep_open", set(users()))
        active: dict[str, bool] = await self.call("active_volumes", wwid)
        for path in active:
            if not os.path.exists(path):  # for a moment, or after an interrupted activation
                async with self._changes[path]:
                    if path in await self.call("active_volumes", wwid):
                        await asyncio.to_thread(add_device, path, self._address)
        return active

    async def activate(self, paths: Collection[str]) -> None:
        async with contextlib.AsyncExitStack() as locks:
            for path in sorted(set(paths)):
                await locks.enter_async_context(self._changes[path])
            await self.call("activate", list(paths))
            await asyncio.gather(*(asyncio.to_thread(add_device, path, self._address) for path in set(paths)))

    async def deactivate(self, path: str) -> bool:
        async with self._changes[path]:
            await self.call("keep_open", set(users()))
            if is_removed := await self.call("deactivate", path):
                remove_device(path)
            return bool(is_removed)

    async def absorb_volume(self, path: str, scratch: str, size_bytes: int) -> None:
        await self.call("absorb_volume", path, scratch, size_bytes)
        await asyncio.to_thread(resize_device, path)

    async def end_users(self, path: str) -> None:
        for pid in users().get(path, ()):
            with contextlib.suppress(OSError):
                if not Path(f"/proc/{pid}/comm").read_text().startswith("qemu-system"):
                    os.kill(pid, signal.SIGKILL)
        await self.call("keep_open", set(users()))
        await self.call("end_users", path)


def users() -> dict[str, list[int]]:
    """Return the processes that have each volume open. A killed one counts until its last thread has ended."""
    found: defaultdict[str, list[int]] = defaultdict(list)
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            threads = (glob.glob(f"/proc/{pid}/task/{task}/fd/*") for task in os.listdir(f"/proc/{pid}/task"))
            for link in next(filter(None, threads), ()):
                with contextlib.suppress(OSError):
                    if (path := os.readlink(link)).startswith(LUN_PREFIX):
                        found[path].append(int(pid))
    return found


def add_device(path: str, address: str) -> None:
    """Give an active volume its block device, unless it has one."""
    if os.path.exists(path):
        return
    module = (sys.executable, "-S", "-m", "tests.support.lab.lun_volume_device", path, address)
    with subprocess.Popen(("setsid", "--fork", *module), stdout=subprocess.PIPE, cwd=CHECKOUT) as process:
        if not process.stdout.readline():
            raise RuntimeError(f"the lab could not make a device for {path}")


def remove_device(path: str) -> None:
    with contextlib.suppress(FileNotFoundError):
        link = Path(FILES, os.path.basename(path))
        os.kill(int(link.readlink().parts[2]), signal.SIGKILL)
        link.unlink()
        os.unlink(path)


def resize_device(path: str) -> None:
    with contextlib.suppress(FileNotFoundError), open(path, "rb") as device:
        os.stat(Path(FILES, os.path.basename(path)))
        fcntl.ioctl(device, LOOP_SET_CAPACITY)


def main() -> int:
    from girginosvm import __main__
    from girginosvm.daemon import supervisor
    from girginosvm.features.vm.hardware import disks
    from girginosvm.features.vm.vm import service
    from girginosvm.hypervisor.lun import driver

    driver.HostLuns = lambda _: NodeLuns(os.environ[KERNEL_ADDRESS])
    service.GIB = disks.GIB = int(os.environ.get(GIB_BYTES, disks.GIB))
    supervisor.own_command = lambda *arguments: [sys.executable, "-m", __spec__.name, *arguments]
    return __main__.main()


if __name__ == "__main__":
    sys.exit(main())
