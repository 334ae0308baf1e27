"""The driver ``GuestProbes`` of the fake host."""

from __future__ import annotations

import itertools

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import PowerState
from girginosvm.core.host.probe_types import GuestActivity, IsolatedNic, NicAnswers, ProbedInterface
from girginosvm.core.host.selftest_names import DRILL_VM
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.guest_probe.png import as_png


class FakeGuestProbes:
    """In the section ``guest_faults``, by VM, a ``deaf`` guest answers no probe, and a ``hung`` one does nothing."""

    def __init__(self, state: FakeHostState, domains: FakeDomains) -> None:
        self._state, self._domains = state, domains
        self._answers: frozenset[ProbedInterface] = frozenset()
        self._accepted: frozenset[ProbedInterface] = frozenset()
        self._frames = itertools.count(1)

    async def exchange(self, interfaces: tuple[ProbedInterface, ...]) -> frozenset[str]:
        """See ``GuestProbes``."""
        await self._state.apply_faults("guest_probes.exchange")
        answered = frozenset(interface.vm for interface in self._answers.intersection(interfaces))
        answering = await self._running() - self._state.section("guest_faults").keys() if interfaces else set()
        self._answers = frozenset(interface for interface in interfaces if interface.port and interface.vm in answering)
        return answered

    async def open_ports(self, interfaces: tuple[ProbedInterface, ...]) -> frozenset[ProbedInterface]:
        """Every port of a guest without a fault is open."""
        await self._state.apply_faults("guest_probes.open_ports")
        answering = await self._running() - self._state.section("guest_faults").keys() if interfaces else set()
        accepted, self._accepted = self._accepted, frozenset(each for each in interfaces if each.vm in answering)
        return accepted.intersection(interfaces)

    async def probe_isolated(self, vm: str, nics: tuple[IsolatedNic, ...]) -> dict[str, NicAnswers]:
        """A guest without a fault answers on the addresses that are asked for, and uses DHCP if there are none."""
        await self._state.apply_faults("guest_probes.probe_isolated")
        if not nics or vm not in await self._running():
            return {}
        if vm in self._state.section("guest_faults"):
            return {nic.mac: NicAnswers() for nic in nics}
        return {
            nic.mac: NicAnswers(addresses=nic.addresses, has_ssh=bool(nic.addresses), asks_dhcp=not nic.addresses)
            if nic.is_connected
            else NicAnswers()
            for nic in nics
        }

    async def ask_agent(self, vm: str) -> bool:
        """See ``GuestProbes``."""
        await self._state.apply_faults("guest_probes.ask_agent")
        self._domains.require_running(vm)
        return vm in await self._running() and vm not in self._state.section("guest_faults")

    async def activity(self, vm: str) -> GuestActivity:
        """See ``GuestProbes``."""
        await self._state.apply_faults("guest_probes.activity")
        self._domains.require_responding(vm)
        if vm not in await self._running():
            raise HostError("domain-off", "the VM is not running")
        is_hung = self._state.section("guest_faults").get(vm) == "hung"
        return GuestActivity(sent_frames=0 if is_hung else next(self._frames))

    async def screenshot(self, vm: str) -> bytes:
        """The screen is black."""
        await self._state.apply_faults("guest_probes.screenshot")
        self._domains.require_running(vm)
        return as_png(b"P6 720 400 255\n" + bytes(720 * 400 * 3))

    async def _running(self) -> set[str]:
        domains = (*await self._domains.observe(), self._domains.guest(DRILL_VM))
        return {domain.id for domain in domains if domain and domain.power is PowerState.RUNNING}
