"""Begins an export in a process of its own, which a test kills. Arguments: libvirt's URI, the runtime directory, and
the request as JSON. It prints the export as JSON, and then waits."""

import asyncio
import sys
from pathlib import Path

import msgspec

from girginosvm.core.backup.exports import ExportSpec
from girginosvm.core.failpoints import enable_failpoints
from girginosvm.hypervisor.libvirt.host import LibvirtHost


async def main(uri: str, runtime: str, request: str) -> None:
    host = LibvirtHost(uri, Path(runtime))
    export = await host.disk_exports.begin(msgspec.json.decode(request, type=ExportSpec))
    print(msgspec.json.encode(export).decode(), flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    enable_failpoints("agent")
    asyncio.run(main(*sys.argv[1:]))
