"""Lets a guest on local disks boot only after an entry of its node has gone through the log.

The node may have been off while its VM was recovered or moved elsewhere. Replicated and shared disks do not pass this
gate: their node needs an entry of its own before it may write to them. Starts that do not pass it are checked by
``NodeContext.check_ownership``, which also allows them without a quorum.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from functools import partial
from typing import Final

from girginosvm.core.errors import Unavailable
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.features.cluster.node.own_entry import is_only_member, read_after_own_entry
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host.load_desired import is_current, readable_vms, vms_to_leave_alone
from girginosvm.features.vm.vm.on_host.plan import has_guest
from girginosvm.state.reader import Reader

_RETRY_S: Final = 0.5


class StartGate:
    """What it knows is only in memory. A boot of the host has to end it, and a new agent errs towards waiting."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._in_service: set[str] = set()  # their guests have run since the boot, and were not meant to be off since
        self._overridden: set[str] = set()  # a user has let them start, and their guests have not run yet
        self._refused: set[str] = set()  # they are at the gate, and the log has not taken their entry

    def note_guest(self, vm: DesiredVm, domain: ObservedDomain | None) -> None:
        """Take what the host shows of a VM. libvirt forgets a crash when the host boots."""
        if vm.power == "off":
            self.forget((vm.id,))
        elif domain is not None and (has_guest(domain) or domain.power is PowerState.CRASHED):
            self._in_service.add(vm.id)
            self._overridden.discard(vm.id)

    def forget(self, vms: Collection[str]) -> None:
        """Let the next start of these VMs need an entry."""
        self._in_service.difference_update(vms)
        self._overridden.difference_update(vms)

    def override(self, vms: Collection[str]) -> None:
        """Let these VMs start without an entry."""
        self._overridden.update(vms)

    def is_overridden(self, vm: DesiredVm) -> bool:
        """Return whether a user has let a VM start without an entry."""
        return vm.id in self._overridden

    async def confirm(self, vm: DesiredVm) -> bool | None:
        """Wait for an entry of this node, however long that takes, and return whether the VM is still to be started in
        this generation. Returns None if the start needs no entry, or no longer does."""
        context = self._context
        is_wanted = partial(is_current, context=context, vm=vm)
        try:
            while self._concerns(vm) and await self._is_on():
                try:
                    return await read_after_own_entry(context, is_wanted)
                except Unavailable as error:
                    if not self._refused:
                        context.log.warning("vm.waits-for-quorum", vm=vm.name, detail=error.detail)
                    self._refused.add(vm.id)
                if not await context.read(is_wanted):
                    return False
                await asyncio.sleep(_RETRY_S)
            return None
        finally:
            self._refused.discard(vm.id)

    async def waiting_vms(self, domains: Mapping[str, ObservedDomain]) -> dict[str, str]:
        """Return the names, by ID, of the VMs that wait at the gate, and of those that will when it is their turn."""

        def load(reader: Reader) -> list[DesiredVm]:
            leaving, _ = vms_to_leave_alone(reader, self._context)
            return [vm for vm in readable_vms(reader, self._context, None)[0] if vm.id not in leaving]

        def is_to_boot(vm: DesiredVm) -> bool:
            domain = domains.get(vm.id)
            is_off = domain is None or (domain.power is PowerState.STOPPED and domain.reason != "shutdown")
            return vm.id in self._refused or (vm.power == "on" and not vm.deletion and is_off)

        vms = await self._context.read(load) if self._refused else ()
        return {vm.id: vm.name for vm in vms if self._concerns(vm) and is_to_boot(vm)}

    def _concerns(self, vm: DesiredVm) -> bool:
        is_local = not any(disk.is_replicated or disk.is_shared for disk in vm.disks)
        return is_local and vm.id not in self._in_service and vm.id not in self._overridden

    async def _is_on(self) -> bool:
        """The log cannot have gone on without the only member, or without one of two voters."""
        context = self._context
        if not await context.read(partial(is_safeguard_on, name="boot-quorum")):
            return False
        try:
            voters = (await context.control.view()).voters
            return not (len(voters) == 2 and context.node in voters) and not await is_only_member(context)
        except Unavailable:  # without the Raft process, only the database says who else is a member
            sql = "SELECT 1 FROM member WHERE id <> ? LIMIT 1"
            return await context.read(lambda reader: reader.one(sql, (context.node,)) is not None)


@once_per_agent
def start_gate(context: NodeContext) -> StartGate:
    """Return the gate that the reconciler of VMs shares with `vm local` and `node start-waiting-vms`."""
    return StartGate(context)
