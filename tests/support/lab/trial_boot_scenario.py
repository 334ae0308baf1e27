"""Runs a trial boot of a VM in its virtual host, and prints the result and the VMs that the driver has listed.

Such a host has neither DRBD nor reflinks, so the guest gets a full copy of the VM's ordinary disk.
"""

import asyncio
import json
import sys

from girginosvm.core.clock import SystemClock
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.daemon.agent.wiring import _open_host
from girginosvm.features.ha.drill.trial_boot import Original, TrialBoot
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.vm.on_host.load_desired import desired_vm
from girginosvm.hypervisor.process import run_checked
from girginosvm.state import sqlite
from girginosvm.state.reader import Reader


class TrialOfOrdinaryVm(TrialBoot):
    def _reason_to_stop(self, run, reader):
        return None

    async def boot(self, vm):
        (disk,) = vm.disks
        copy = VolumeSpec(path=f"{disk.path}.trial", format=disk.format, size_bytes=disk.size_bytes)
        await run_checked("cp", disk.path, copy.path)
        await self._start(Original(vm, {disk.path: copy}, b"", await self._host.firmware.read_tpm(vm.id)))
        verdict = await self._wait_for_agent(None)
        self._write_record([copy.path])  # only now, since the agent of the host deletes what it names
        return verdict.result, [domain.id for domain in await self._host.domains.observe()]


async def main(root, vm):
    settings = Settings(root=root)
    reader = Reader(sqlite.open_reader(settings.path("db", "state.db")))

    async def read(fetch):
        return fetch(reader)

    context = NodeContext(
        node=reader.value("SELECT node FROM vm"),
        node_name="h1",
        settings=settings,
        host=_open_host(settings),
        query_database=read,
        propose=None,
        decrypt=str,
        clock=SystemClock(),
        log=Logger(sys.stderr),
        progress={},
        handlers=None,
    )
    print(json.dumps(await TrialOfOrdinaryVm(context).boot(desired_vm(reader, context, vm))))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
