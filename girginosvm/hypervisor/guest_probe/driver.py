"""The driver ``GuestProbes`` of a real host."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any, Final

import libvirt

from girginosvm.core.errors import HostError
from girginosvm.core.host.probe_types import GuestActivity, IsolatedNic, NicAnswers, ProbedInterface
from girginosvm.hypervisor.guest_probe.isolated_probes import IsolatedProbes
from girginosvm.hypervisor.guest_probe.png import as_png
from girginosvm.hypervisor.guest_probe.tap_probes import TapProbes
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.guest_agents import agent_turn, has_agent
from girginosvm.hypervisor.libvirt.managed_domains import require_running

_MAX_CALLS: Final = 2  # of each kind, since every call occupies one of libvirt's threads
_AGENT_TIMEOUT_S: Final = 2
_CALL_TIMEOUT_S: Final = 10
_MAX_IMAGE_BYTES: Final = 16 << 20  # the memory of the display adapter
_GROUPS: Final = (
    libvirt.VIR_DOMAIN_STATS_STATE
    | libvirt.VIR_DOMAIN_STATS_BALLOON
    | libvirt.VIR_DOMAIN_STATS_INTERFACE
    | libvirt.VIR_DOMAIN_STATS_BLOCK
)


class LibvirtGuestProbes:
    """The interface ``GuestProbes``. Each call to libvirt has its own connection, so it delays no other work."""

    def __init__(self, connection: LibvirtConnection) -> None:
        self._connection = connection
        self._taps, self._ports = TapProbes(), TapProbes(must_accept=True)
        self._isolated = IsolatedProbes()
        self._questions, self._calls = asyncio.Semaphore(_MAX_CALLS), asyncio.Semaphore(_MAX_CALLS)

    async def exchange(self, interfaces: tuple[ProbedInterface, ...]) -> frozenset[str]:
        """See ``GuestProbes``."""
        return await asyncio.to_thread(self._taps.exchange, interfaces)

    async def open_ports(self, interfaces: tuple[ProbedInterface, ...]) -> frozenset[ProbedInterface]:
        """See ``GuestProbes``."""
        return await asyncio.to_thread(self._ports.answering, interfaces)

    async def probe_isolated(self, vm: str, nics: tuple[IsolatedNic, ...]) -> dict[str, NicAnswers]:
        """See ``GuestProbes``."""
        return self._isolated.exchange(vm, nics)

    async def ask_agent(self, vm: str) -> bool:
        """See ``GuestProbes``."""
        async with self._questions:
            return await self._connection.call_separately(
                f"probing the guest agent of {vm}", partial(_ask_agent, vm=vm), timeout_s=_CALL_TIMEOUT_S
            )

    async def activity(self, vm: str) -> GuestActivity:
        """See ``GuestProbes``."""
        async with self._calls:
            return await self._connection.call_separately(
                f"reading the counters of {vm}", partial(_activity, vm=vm), timeout_s=_CALL_TIMEOUT_S
            )

    async def screenshot(self, vm: str) -> bytes:
        """See ``GuestProbes``."""
        async with self._calls:
            return await self._connection.call_separately(
                f"taking a screenshot of {vm}", partial(_screenshot, vm=vm), timeout_s=_CALL_TIMEOUT_S
            )


def _ask_agent(connection: Any, vm: str) -> bool:
    domain = require_running(connection, vm)
    if not has_agent(domain):
        return False
    with agent_turn(domain, "probe", timeout_s=_AGENT_TIMEOUT_S, wait_s=1):
        try:
            domain.getTime(0)
        except libvirt.libvirtError:
            return False
    return True


def _activity(connection: Any, vm: str) -> GuestActivity:
    domain = require_running(connection, vm)
    ((_, values),) = connection.domainListGetStats([domain], _GROUPS, libvirt.VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT)
    if values.get("state.state") != libvirt.VIR_DOMAIN_RUNNING:
        raise HostError("domain-off", "the VM is not running")
    if values.get("block.count") and not any(name.endswith(".rd.reqs") for name in values):
        raise HostError("libvirt-timeout", f"libvirt is busy with {domain.name()}")

    def total(*endings: str) -> int:
        return sum(value for name, value in values.items() if name.endswith(endings))

    return GuestActivity(
        sent_frames=total(".tx.pkts"),
        disk_requests=total(".rd.reqs", ".wr.reqs", ".fl.reqs"),
        memory_report_s=values.get("balloon.last-update", 0),
    )


def _screenshot(connection: Any, vm: str) -> bytes:
    domain, stream, image = require_running(connection, vm), connection.newStream(0), bytearray()
    domain.screenshot(stream, 0, 0)
    while chunk := stream.recv(256 * 1024):
        image += chunk
        if len(image) > _MAX_IMAGE_BYTES:
            stream.abort()
            raise HostError("libvirt-refused", f"the screenshot of {domain.name()} is too large")
    stream.finish()
    try:
        return as_png(bytes(image))
    except ValueError as error:
        raise HostError("libvirt-refused", f"cannot read the screenshot of {domain.name()}: {error}") from error
