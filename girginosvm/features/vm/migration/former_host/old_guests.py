"""Ends the guests of VMs that were recovered on other nodes, and keeps their firmware. No disk is touched."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import Final
from weakref import WeakValueDictionary

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, replace_file
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.shared.newer_state import RecoveredVm
from girginosvm.features.vm.migration.former_host.queries import recovered_from
from girginosvm.features.vm.migration.former_host.reports import ReportOldGuest

# Neither a broken filter nor a disk that hangs keeps a second guest alive for longer than this, each.
_STEP_LIMIT_S: Final = 2.0
_POLL_S: Final = 0.05


class _Note(msgspec.Struct, frozen=True):
    """A guest that was powered off at this time of the host's clock, and that the event log does not have yet."""

    name: str
    ended_ms: int


def may_have_old_guest(domain: ObservedDomain, vm: RecoveredVm) -> bool:
    """Return whether a domain from before the recovery has a guest, or libvirt cannot describe it."""
    has_guest = domain.managed and domain.power in (PowerState.RUNNING, PowerState.PAUSED)
    return domain.power is PowerState.UNKNOWN or (has_guest and domain.generation <= vm.generation)


class OldGuests:
    """Every step can be repeated, and the drivers refuse a domain that is newer than the recovery."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._directory = context.settings.path("ended-guests")
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self.unreported = _read_notes(self._directory)  # by the ID of the VM

    async def end(self, vm: RecoveredVm) -> None:
        """Close the interfaces of the old guest, if there is one, and power it off. That needs no leader."""
        domains = self._context.host.domains
        async with self._locks.setdefault(vm.vm, asyncio.Lock()):
            for domain in await domains.observe((vm.vm,)):
                if may_have_old_guest(domain, vm):
                    await self._close_interfaces(domain)
                    if domain.power is not PowerState.UNKNOWN:
                        await self._write_note(vm)
                    await domains.power_off(vm.vm, generation=vm.generation)
                    self._context.log.warning("vm.old-guest-ended", vm=vm.name)

    async def report(self, vm: str) -> None:
        """Tell the cluster of a guest that was ended, if there is one and it is off by now."""
        context = self._context
        async with self._locks.setdefault(vm, asyncio.Lock()):
            note = self.unreported.get(vm)
        if note is not None:
            ago_ms = max(0, context.clock.wall_ms() - note.ended_ms)
            await context.propose(ReportOldGuest(vm=vm, name=note.name, node=context.node, ended_ago_ms=ago_ms))
            if self.unreported.get(vm) is note:
                del self.unreported[vm]
                with contextlib.suppress(OSError):  # the log ignores a second report
                    (self._directory / f"{vm}.json").unlink()

    async def prepare_removal(self, vm: str, generation: int) -> None:
        """Do what has to come before the removal of a leftover domain, if its VM was recovered.

        Its UEFI variables and its TPM are never deleted, since the retained disks may outlast the VM.
        """
        context = self._context
        for recovered in await context.read(lambda reader: recovered_from(reader, context.node)):
            if (recovered.vm, recovered.generation) == (vm, generation):
                await self.end(recovered)
                await self.report(vm)
                directory = context.settings.path("retained-firmware", vm, f"before-recovery-{generation}")
                await context.host.firmware.set_variables_aside(vm, directory, generation=generation)
                await context.host.firmware.set_tpm_aside(vm, directory, generation=generation)

    async def _close_interfaces(self, domain: ObservedDomain) -> None:
        """Wait until the taps have no filter, and so pass no frame. A QEMU that hangs may take seconds to end."""
        context, taps = self._context, {nic.tap for nic in domain.nics}
        for reconciler in ("firewall", "network"):
            context.hurry(reconciler)
        try:
            async with asyncio.timeout(_STEP_LIMIT_S):
                while taps & {each.tap for each in await context.host.filter.observe()}:  # noqa: ASYNC110 - no event
                    await asyncio.sleep(_POLL_S)
        except (HostError, TimeoutError) as error:
            context.log.warning("vm.old-guest-open", vm=domain.name, detail=str(error) or "its filter is still there")

    async def _write_note(self, vm: RecoveredVm) -> None:
        """This comes before the power-off: after a crash in between, nothing else would tell that a guest ran."""
        note = self.unreported[vm.vm] = _Note(vm.name, self._context.clock.wall_ms())
        with contextlib.suppress(OSError):  # also the end of the time limit; the note is still in memory
            async with asyncio.timeout(_STEP_LIMIT_S):
                await asyncio.to_thread(_write, self._directory / f"{vm.vm}.json", note)


def _write(path: Path, note: _Note) -> None:
    path.parent.mkdir(mode=0o700, exist_ok=True)
    fsync_path(path.parents[1])
    replace_file(path, msgspec.json.encode(note), failpoint_name="ended-guest.rename")


def _read_notes(directory: Path) -> dict[str, _Note]:
    notes = {}
    for path in sorted(path_checks.glob(directory, "*.json")):
        with contextlib.suppress(OSError, msgspec.DecodeError):
            notes[path.stem] = msgspec.json.decode(path.read_bytes(), type=_Note)
    return notes


@once_per_agent
def old_guests(context: NodeContext) -> OldGuests:
    """Return what the reconciler of former hosts shares with that of migrations, which removes the domains."""
    return OldGuests(context)
