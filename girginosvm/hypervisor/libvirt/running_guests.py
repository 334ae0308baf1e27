"""The calls to libvirt with which a host ends its guests before it goes off.

Each call has a connection and a thread of its own, so that no guest delays another.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

import libvirt

from girginosvm.core.host.selftest_names import TRIAL_VMS
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.domains import end_guest
from girginosvm.hypervisor.libvirt.guest_agents import request_shutdown
from girginosvm.hypervisor.libvirt.managed_domains import find_running, is_warm_standby, look_up_domain, metadata_of


class Guest(NamedTuple):
    """A domain that is running or paused. ``name`` is its name in libvirt."""

    id: str
    name: str
    managed: bool


class RunningGuests:
    """Lists guests and ends them, whatever their generation is. All methods raise HostError."""

    def __init__(self, libvirt_uri: str) -> None:
        self._connection = LibvirtConnection(libvirt_uri)
        self._known: dict[str, Guest] = {}
        self._warm_standbys: set[str] = set()

    async def observe(self) -> tuple[Guest, ...]:
        """Return all guests, except that of the self-test and warm standbys, which have nothing to lose."""
        return await self._connection.call_separately("listing guests", self._list, timeout_s=15)

    async def press_power_button(self, vm: str) -> None:
        """Ask the guest to shut down by ACPI, which occupies none of libvirt's few threads for long."""
        await self._ask(vm, lambda domain: domain.shutdownFlags(libvirt.VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN))

    async def ask_to_shut_down(self, vm: str) -> None:
        """Ask the guest through its guest agent, or by ACPI if that does not answer."""
        await self._ask(vm, request_shutdown)

    async def power_off(self, vm: str) -> None:
        """End the guest at once, also if its QEMU hangs."""

        def end(connection: Any) -> None:
            if (domain := look_up_domain(connection, vm)) is not None:
                end_guest(domain)

        await self._connection.call_separately(f"powering off {vm}", end, timeout_s=60)

    async def _ask(self, vm: str, request: Callable[[Any], object]) -> None:
        def ask(connection: Any) -> None:
            domain = find_running(connection, vm)
            if domain is None:
                return
            if domain.state()[0] == libvirt.VIR_DOMAIN_PMSUSPENDED:
                domain.pMWakeup(0)
            # A paused guest may be one side of a migration, so only the agent resumes it. And a guest that was asked
            # during a migration could go off on the target, where it would count as stopped by itself.
            if domain.state()[0] == libvirt.VIR_DOMAIN_RUNNING and not _has_job(domain):
                request(domain)

        await self._connection.call_separately(f"shutting down {vm}", ask, timeout_s=70)

    def _list(self, connection: Any) -> tuple[Guest, ...]:
        """Each domain is described only once, since libvirt lists domains even while all its threads are busy."""
        domains = {
            domain.UUIDString(): domain for domain in connection.listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE)
        }
        for vm in TRIAL_VMS:
            domains.pop(vm, None)
        for vm in domains.keys() - self._known.keys():
            if vm in self._warm_standbys and domains[vm].state()[0] == libvirt.VIR_DOMAIN_PAUSED:
                continue
            if is_warm_standby(domains[vm]):
                self._warm_standbys.add(vm)
            else:
                self._known[vm] = Guest(vm, domains[vm].name(), _is_managed(domains[vm]))
        return tuple(self._known[vm] for vm in sorted(domains) if vm in self._known)


def _has_job(domain: Any) -> bool:
    """Whether libvirt is migrating or saving the guest. If it cannot tell, the guest is asked rather than cut off."""
    try:
        return bool(domain.jobInfo()[0] != libvirt.VIR_DOMAIN_JOB_NONE)
    except libvirt.libvirtError:
        return False


def _is_managed(domain: Any) -> bool:
    try:
        return metadata_of(domain) is not None
    except ValueError:  # our metadata, but damaged
        return True
