"""Rotates the serial logs of the VMs on this node, and deletes those of VMs that are gone."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection
from typing import Final

from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host.serial_log import remove_orphaned_logs, rotate, rotation_candidates
from girginosvm.state.reader import Reader

# Serial logs are checked for rotation at this interval, in which a serial port writes a few MiB at most.
_LOG_ROTATION_MS: Final = 10_000


class LogRotation:
    """The first run also deletes the logs that belong to no VM."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._next_log_rotation_ms = 0

    async def run_if_due(self, vms: tuple[DesiredVm, ...], domains: Collection[str]) -> None:
        """Take all VMs of this node, and the IDs of all domains of its host."""
        if self._context.clock.monotonic_ms() >= self._next_log_rotation_ms:
            copies = [] if self._next_log_rotation_ms else await self._context.read(self._load_copies)
            await asyncio.to_thread(self._rotate_serial_logs, vms, {*domains, *copies})
            self._next_log_rotation_ms = self._context.clock.monotonic_ms() + _LOG_ROTATION_MS

    def _load_copies(self, reader: Reader) -> list[str]:
        """Return the VMs that may have a warm standby here, which has opened their serial log."""
        return reader.column("SELECT vm FROM replica WHERE node = ? ORDER BY vm", (self._context.node,))

    def _rotate_serial_logs(self, vms: tuple[DesiredVm, ...], others: set[str]) -> None:
        if not self._next_log_rotation_ms:  # logs of deleted VMs that earlier releases, or a crash, have left
            with contextlib.suppress(OSError):
                remove_orphaned_logs(self._context.serial_log_path("").parent, {*others, *(vm.id for vm in vms)})
        candidates = rotation_candidates(self._context.serial_log_path("").parent)
        for vm in (vm for vm in vms if vm.id in candidates):
            with contextlib.suppress(OSError):  # one log that cannot be rotated must not stop the work on VMs
                if rotate(self._context.serial_log_path(vm.id)):
                    self._context.log.info("serial.rotated", vm=vm.name)
