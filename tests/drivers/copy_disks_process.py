"""Copies disks in a process of its own: ``python -m tests.drivers.copy_disks_process URI SPEC [KILL]``.

``SPEC`` is a ``DiskCopySpec`` as JSON. The process kills itself when it is ``copying``, or when the guest is ``paused``
or ``switched`` to the new disks. Prints the error, if there is one.
"""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from typing import Any

import libvirt
import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskCopySpec
from girginosvm.hypervisor.libvirt import disk_copy
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.migration import LibvirtMigrations


def kill_this_process(*_arguments: Any) -> None:
    os.kill(os.getpid(), signal.SIGKILL)


async def main(uri: str, spec: DiskCopySpec) -> None:
    connection = LibvirtConnection(uri)
    try:
        await LibvirtMigrations(connection).copy_disks(spec)
    except HostError as error:
        print(error.detail)
    await connection.close()


if __name__ == "__main__":
    if "copying" in sys.argv:
        disk_copy.asyncio.sleep = kill_this_process
    if "paused" in sys.argv:
        disk_copy._wait_until_equal = kill_this_process
    if "switched" in sys.argv:
        libvirt.virConnect.defineXML = kill_this_process
    asyncio.run(main(sys.argv[1], msgspec.json.decode(sys.argv[2], type=DiskCopySpec)))
