"""Asks this node's host which of its VMs run, and which are frozen. It needs neither a quorum nor another node."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from msgspec.structs import replace

from girginosvm.core.errors import Problem
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.leases import ObservedLease
from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.core.host.vm_types import CopyOnHost, HostView, VmOnHost
from girginosvm.features.monitoring.diagnostics.responses import LocalVm, LocalVms
from girginosvm.features.monitoring.diagnostics.vm_checks import host_sentences
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.boot_wait.start_gate import Wait, start_gate
from girginosvm.state.reader import Reader, Viewpoint
from girginosvm.state.records import Record

_FRESH_MS: Final = 1000  # for so long, all requests share one answer of the host
_HOST_TIMEOUT_S: Final = 10.0
# A request waits for so long. Then it gets the answer before, unless that is too old.
_WAIT_S: Final = 2.0
_MAX_AGE_MS: Final = 15_000
_STORED_VMS: Final = """
SELECT vm.id, vm.name, ifnull(found.state, 'stopped') AS state, 1 AS is_managed,
  EXISTS (SELECT 1 FROM replica_set WHERE replica_set.vm = vm.id) AS is_replicated
FROM vm LEFT JOIN vm_found found ON found.vm = vm.id WHERE vm.node = ?1
UNION ALL SELECT id, name, state, 0, 0 FROM vm_foreign f
WHERE node = ?1 AND NOT EXISTS (SELECT 1 FROM vm WHERE vm.id = f.id) ORDER BY 2, 1"""


class _StoredVm(Record, frozen=True, kw_only=True):
    id: str
    name: str
    state: str
    is_managed: bool
    is_replicated: bool


class _Answers(NamedTuple):
    """What each driver has answered, by VM; None if it has not. ``problem`` says why."""

    domains: dict[str, ObservedDomain] | None = None
    replicas: dict[str, ObservedReplica] | None = None
    leases: dict[str, ObservedLease] | None = None
    problem: str = ""


def _with_wait(vm: VmOnHost, waiting: dict[str, Wait] | None) -> VmOnHost:
    if waiting is None:
        return replace(vm, waits_for_quorum=None)
    wait = waiting.get(vm.id)
    return vm if wait is None else replace(vm, waits_for_quorum=True, override_applies=wait.override_applies)


class OwnHost:
    """``is_cut_off`` returns whether this node gets no changes from the cluster, and so cannot report any either."""

    def __init__(self, context: NodeContext, is_cut_off: Callable[[], Awaitable[bool]]) -> None:
        self._context = context
        self._is_cut_off = is_cut_off
        self._asking: asyncio.Task[None] | None = None
        self._view, self._view_at_ms = HostView(), -_MAX_AGE_MS

    async def viewpoint(self) -> Viewpoint:
        """Return the viewpoint of a query on this node. The host is asked only while the node is cut off."""
        node, absent_since_ms = self._context.node, self._context.absent_since_ms()
        if not await self._is_cut_off():
            return Viewpoint(node, absent_since_ms=absent_since_ms)
        return Viewpoint(node, True, await self.view(), absent_since_ms)

    async def view(self) -> HostView:
        """Return what the host says now. What it does not say within about two seconds is unknown."""
        if self._context.settings.witness:
            return HostView(copies=())
        if self._age_ms() >= _FRESH_MS:
            if self._asking is None or self._asking.done():
                self._asking = asyncio.create_task(self._refresh())
            done, _ = await asyncio.wait({self._asking}, timeout=_WAIT_S)
            for task in done:
                task.result()
        if self._age_ms() < _MAX_AGE_MS:
            return self._view
        return await self._describe(_Answers(problem=f"the host did not answer within {_WAIT_S:g} s"))

    async def list_vms(self) -> LocalVms:
        """Return the answer of `vm list --local`."""
        view = await self.view()
        items = [
            LocalVm(
                id=vm.id,
                name=vm.name,
                state=vm.state,
                writes_wait=vm.writes_wait,
                network_waits=vm.network_waits,
                frozen_since=rfc3339(vm.frozen_since_ms) if vm.frozen_since_ms else None,
                waits_for_quorum=vm.waits_for_quorum,
                override_applies=vm.override_applies,
            )
            for vm in view.vms
            if vm.is_managed
        ]
        return LocalVms(
            node=self._context.node_name,
            outdated=await self._is_cut_off(),
            problem=view.problem,
            says=host_sentences(view),
            items=items,
        )

    def _age_ms(self) -> int:
        return self._context.clock.monotonic_ms() - self._view_at_ms

    async def _refresh(self) -> None:
        host, problems = self._context.host, list[str]()

        async def ask[T](part: str, answer: Awaitable[T]) -> T | None:
            try:
                async with asyncio.timeout(_HOST_TIMEOUT_S):
                    return await answer
            except Problem as problem:
                problems.append(problem.detail)
            except TimeoutError:
                problems.append(f"{part} did not answer within {_HOST_TIMEOUT_S:g} s")
            return None

        domains, replicas = await asyncio.gather(
            ask("libvirt", host.domains.observe()), ask("DRBD", host.replicas.observe())
        )
        leases = await ask("the guard", host.leases.observe())  # last, since a lease ends within seconds
        answers = _Answers(
            None if domains is None else {domain.id: domain for domain in domains},
            None if replicas is None else {replica.vm: replica for replica in replicas},
            leases,
            "; ".join(problems),
        )
        self._view = await self._describe(answers)
        self._view_at_ms = self._context.clock.monotonic_ms()

    async def _describe(self, answers: _Answers) -> HostView:
        def load(reader: Reader) -> list[_StoredVm]:
            return reader.load(_StoredVm, _STORED_VMS, (self._context.node,))

        now_ms = self._context.clock.monotonic_ms()
        try:
            stored = await self._context.read(load)
            domains = answers.domains
            waiting = None if domains is None else await start_gate(self._context).waiting_vms(domains)
        except Problem as problem:
            return HostView(problem=problem.detail)
        # DRBD does not say since when writes wait, so that is remembered while the host is asked again and again.
        earlier = self._view.frozen if self._age_ms() < _MAX_AGE_MS else {}
        vms = tuple(self._describe_vm(vm, answers, earlier.get(vm.id), now_ms) for vm in stored)
        vms = tuple(_with_wait(vm, waiting) for vm in vms)
        if answers.replicas is None:
            return HostView(vms=vms, problem=answers.problem)
        copies = tuple(CopyOnHost(each.vm, each.known_disk, each.connection) for each in answers.replicas.values())
        return HostView(vms=vms, copies=copies, problem=answers.problem)

    def _describe_vm(self, vm: _StoredVm, answers: _Answers, earlier: VmOnHost | None, now_ms: int) -> VmOnHost:
        domain = (answers.domains or {}).get(vm.id)
        power = domain.power if domain else PowerState.UNKNOWN if answers.domains is None else PowerState.STOPPED
        replica, lease = (answers.replicas or {}).get(vm.id), (answers.leases or {}).get(vm.id, ObservedLease())
        may_run = power in (PowerState.RUNNING, PowerState.UNKNOWN)
        writes_wait = may_run and replica is not None and replica.primary and replica.suspended
        network_waits = (power is PowerState.RUNNING or writes_wait) and lease.drops_frames(now_ms)
        state, since_ms = power.value, 0
        if writes_wait or network_waits:
            waited_ms = now_ms - lease.ends_ms if network_waits and 0 < lease.ends_ms <= now_ms else 0
            state, since_ms = "frozen", self._context.clock.wall_ms() - waited_ms
        elif may_run and vm.is_replicated and (answers.replicas is None or answers.leases is None):
            state = "unknown"
        return VmOnHost(
            id=vm.id,
            name=vm.name,
            is_managed=vm.is_managed,
            state=state,
            reason=domain.reason if domain and state == power.value else "",
            is_as_stored=state == vm.state,
            writes_wait=writes_wait,
            network_waits=network_waits,
            frozen_since_ms=earlier.frozen_since_ms if earlier and since_ms else since_ms,
        )
