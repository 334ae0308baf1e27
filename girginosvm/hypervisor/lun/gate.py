"""The gate of a LUN: a device of device mapper that either passes all requests to multipath, or lets all fail."""

from __future__ import annotations

import asyncio

from girginosvm.core.errors import HostError
from girginosvm.core.storage.lun import Gate
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.disks.block_devices import read_text
from girginosvm.hypervisor.lun import devices, mapper, programs
from girginosvm.hypervisor.lun.devices import SECTOR_BYTES


class GateDevice:
    """Changes the gate of one LUN. Changes run in the order of their calls, so a late opening undoes no closing."""

    def __init__(self, wwid: str) -> None:
        self._wwid, self._name = wwid, devices.gate_name(wwid)
        self._changing = asyncio.Lock()

    def read(self) -> Gate:
        """Return what the table in use says. A gate that is being closed is open until its last write has ended."""
        if (gate := mapper.describe(self._name)) is None:
            return Gate()
        is_closed = all(target.kind == "error" for target in gate.targets)
        size_bytes = sum(target.sectors for target in gate.targets) * SECTOR_BYTES
        return Gate(state="closed" if is_closed else "open", size_bytes=size_bytes)

    async def close(self, lock: int) -> None:
        """Replace the table by one that lets all fail. The kernel does that after the last request has ended."""
        async with self._changing:
            gate = self.read()
            if gate.state == "missing":
                await self._create(lock)
            elif gate.state == "open" or not gate.size_bytes:  # one without a table was being created
                await self._replace(lock, gate.size_bytes or devices.find_lun(self._wwid).size_bytes, "error")
            if self.read().state != "closed":
                raise programs.failure(self._wwid, "dmsetup", phrase("the gate is still open"))

    async def open(self, lock: int) -> None:
        """Let the gate pass the whole LUN."""
        async with self._changing:
            lun, gate = devices.find_lun(self._wwid), self.read()
            if gate.state == "missing":
                await self._create(lock)
            if gate != Gate(state="open", size_bytes=lun.size_bytes) or self._is_suspended():
                await self._replace(lock, lun.size_bytes, f"linear {read_text(lun.directory / 'dev')} 0")

    async def remove(self, lock: int) -> None:
        """Remove the gate. Raises HostError ``pool-in-use`` while a volume has a device."""
        async with self._changing:
            directory = devices.find_mapped(self._name)
            if directory is None:
                return
            if any(directory.glob("holders/*")):
                detail = phrase(
                    "this node still has active volumes on LUN {wwid}; dmsetup ls shows them", wwid=self._wwid
                )
                raise HostError("pool-in-use", detail)
            await self._dmsetup("remove", "--retry", self._name, lock=lock)

    def _is_suspended(self) -> bool:
        gate = mapper.describe(self._name)
        return gate is not None and gate.is_suspended

    async def _create(self, lock: int) -> None:
        table = f"0 {devices.find_lun(self._wwid).size_bytes // SECTOR_BYTES} error"
        await self._dmsetup("create", self._name, "--table", table, lock=lock)

    async def _replace(self, lock: int, size_bytes: int, target: str) -> None:
        await self._dmsetup("load", self._name, "--table", f"0 {size_bytes // SECTOR_BYTES} {target}", lock=lock)
        await self._dmsetup("resume", "--nolockfs", self._name, lock=lock)

    async def _dmsetup(self, command: str, *arguments: str, lock: int) -> None:
        """It ends with this process, so that it cannot come after those of the next one."""
        output = await programs.run(
            "dmsetup", command, *arguments, lock=lock, timeout_s=programs.NO_LIMIT_S, ends_with_us=True
        )
        if output.code:
            raise programs.failure(self._wwid, f"dmsetup {command}", output.reason)


def not_open(wwid: str) -> HostError:
    """Return the error for work that needs an open gate."""
    detail = phrase(
        "this node is not admitted to LUN {wwid}; it asks the cluster for that after a boot or a fence", wwid=wwid
    )
    return HostError("pool-unavailable", detail)
