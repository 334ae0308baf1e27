"""Lets a guest on local disks boot only after an entry of its node has gone through the log.

The node may have been off while its VM was recovered or moved elsewhere. Replicated and shared disks do not pass this
gate: their node needs an entry of its own before it may write to them. Starts that do not pass it are checked by
``NodeContext.check_ownership``, which also allows them without a quorum.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection, Mapping
from functools import partial
from typing import Final, NamedTuple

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


class Wait(NamedTuple):
    """A VM that waits for a quorum. ``override_applies``: `node start-waiting-vms` starts it."""

    name: str
    override_applies: bool


def _is_local(vm: DesiredVm) -> bool:
    return not any(disk.is_replicated or disk.is_shared for disk in vm.disks)


class StartGate:
    """What it knows is only in memory. A boot of the host has to end it, and a new agent errs towards waiting."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._in_service: set[str] = set()  # their guests have run since the boot, and were not meant to be off since
        self._overridden: set[str] = set()  # a user has let them start, and their guests have not run yet
        self._refused: set[str] = set()  # they are at the gate, and the log has not taken their entry
        self._attempts: dict[str, asyncio.Timeout] = {}  # by VM; with these an override ends the wait for an entry
        self.is_database_behind = False  # while it is, the agent manages no VM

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
        """Let these VMs start without an entry, also those whose entry is under way."""
        self._overridden.update(vms)
        for vm in vms:
            if (attempt := self._attempts.pop(vm, None)) is not None:
                attempt.reschedule(0)

    def is_overridden(self, vm: DesiredVm) -> bool:
        """Return whether a user has let a VM start without an entry."""
        return vm.id in self._overridden

    async def confirm(self, vm: DesiredVm) -> bool | None:
        """Wait for an entry of this node, however long that takes, and return whether the VM is still to be started in
        this generation. Returns None if the start needs no entry, or no longer does."""
        context = self._context
        is_wanted = partial(is_current, context=context, vm=vm)
        try:
            async with asyncio.timeout(None) as attempt:
                self._attempts[vm.id] = attempt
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
        except TimeoutError:
            if not attempt.expired():
                raise
        finally:
            self._attempts.pop(vm.id, None)
            self._refused.discard(vm.id)
        return None

    async def waiting_vms(self, domains: Mapping[str, ObservedDomain]) -> dict[str, Wait]:
        """Return, by ID, the VMs that wait for a quorum, and those that will when it is their turn."""

        def load(reader: Reader) -> list[DesiredVm]:
            leaving, _ = vms_to_leave_alone(reader, self._context)
            return [vm for vm in readable_vms(reader, self._context, None)[0] if vm.id not in leaving]

        def is_to_boot(vm: DesiredVm) -> bool:
            domain = domains.get(vm.id)
            is_off = domain is None or (domain.power is PowerState.STOPPED and domain.reason != "shutdown")
            return vm.id in self._refused or (vm.power == "on" and not vm.deletion and is_off)

        is_held_up = bool(self._refused) or self.is_database_behind
        if not is_held_up and (await self._context.has_leader() or await self._is_alone()):
            return {}
        vms = [vm for vm in await self._context.read(load) if is_to_boot(vm) and vm.id not in self._in_service]
        if self.is_database_behind:
            return {vm.id: Wait(vm.name, override_applies=False) for vm in vms}
        is_on = await self._is_on()
        waiting = (vm for vm in vms if not _is_local(vm) or (is_on and self._concerns(vm)))
        return {vm.id: Wait(vm.name, override_applies=_is_local(vm)) for vm in waiting}

    def _concerns(self, vm: DesiredVm) -> bool:
        return _is_local(vm) and vm.id not in self._in_service and vm.id not in self._overridden

    async def _is_on(self) -> bool:
        """The log cannot have gone on without the only member, or without one of two voters."""
        context = self._context
        if not await context.read(partial(is_safeguard_on, name="boot-quorum")):
            return False
        with contextlib.suppress(Unavailable):
            voters = (await context.control.view()).voters
            if len(voters) == 2 and context.node in voters:
                return False
        return not await self._is_alone()

    async def _is_alone(self) -> bool:
        context = self._context
        try:
            return await is_only_member(context)
        except Unavailable:  # without the Raft process, only the database says who else is a member
            sql = "SELECT 1 FROM member WHERE id <> ? LIMIT 1"
            return await context.read(lambda reader: reader.one(sql, (context.node,)) is None)


@once_per_agent
def start_gate(context: NodeContext) -> StartGate:
    """Return the gate that the reconciler of VMs shares with `vm list --local` and `node start-waiting-vms`."""
    return StartGate(context)
