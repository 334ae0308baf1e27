"""Lists the domains of a host. No domain delays the list, and none is left out because it cannot be described.

These functions run in threads of the connection. libvirt-python has no types, so domains are ``Any``.
"""

from __future__ import annotations

import time
from collections.abc import Collection
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt
import msgspec

from girginosvm.core.host.host_shutdown import STOP_REASON, HostShutdown
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.hung_domains import NOT_RESPONDING
from girginosvm.core.host.selftest_names import TRIAL_VMS
from girginosvm.core.storage.write_gate import AWAITS_RECORD
from girginosvm.hypervisor.libvirt import hung_qemu
from girginosvm.hypervisor.libvirt.domain_xml import parse_domain
from girginosvm.hypervisor.libvirt.managed_domains import is_warm_standby, metadata_of, write_metadata
from girginosvm.hypervisor.libvirt.states import to_power_state
from girginosvm.hypervisor.pauses.run_state import explained_state, needs_explanation
from girginosvm.hypervisor.shared_disks.gate import HOLD_URI

# The longest time from the first guest that a host shuts down to the host's next boot.
_MAX_HOST_REBOOT_S: Final = 600
# While a domain starts or arrives from another host, other calls wait for the end of that, also between its requests.
_EXCLUSIVE_PAUSES: Final = ("starting up", "migration")


def list_domains(
    connection: Any,
    ended_by_host: Collection[str] = (),
    host_shutdown: HostShutdown | None = None,
    only: Collection[str] | None = None,
) -> tuple[ObservedDomain, ...]:
    """Return all domains, or ``only`` those with these ids, ordered by id. ``ended_by_host`` has the ids of those whose
    QEMU was ended by a signal."""
    domains = []
    for domain in connection.listAllDomains(0) if only is None else _existing_domains(connection, only):
        if domain.UUIDString() in TRIAL_VMS:  # must not be reported to the cluster as an unmanaged VM
            continue
        try:
            if not is_warm_standby(domain):
                domains.append(_observe(domain, ended_by_host, host_shutdown))
        except libvirt.libvirtError as error:
            if not connection.isAlive():
                raise
            if error.get_error_code() != libvirt.VIR_ERR_NO_DOMAIN:  # deleted since it was listed
                domains.append(_undescribed_domain(domain, str(error)))
        except (ET.ParseError, ValueError) as error:
            domains.append(_undescribed_domain(domain, str(error)))
    return tuple(sorted(domains, key=lambda domain: domain.id))


def _existing_domains(connection: Any, ids: Collection[str]) -> list[Any]:
    domains = []
    for domain_id in ids:
        try:
            domains.append(connection.lookupByUUIDString(domain_id))
        except libvirt.libvirtError as error:
            if error.get_error_code() != libvirt.VIR_ERR_NO_DOMAIN:
                raise
    return domains


def _undescribed_domain(domain: Any, reason: str) -> ObservedDomain:
    """A domain that libvirt does not describe, or whose XML we cannot read, is listed without details."""
    reason = " ".join(reason.split())[:200]
    return ObservedDomain(
        id=domain.UUIDString(), name=domain.name(), managed=False, power=PowerState.UNKNOWN, reason=reason
    )


def _observe(domain: Any, ended_by_host: Collection[str], host_shutdown: HostShutdown | None) -> ObservedDomain:
    power, reason = to_power_state(*domain.state())
    if needs_explanation(power, reason) and metadata_of(domain) is not None:  # libvirt marks a domain that was asked
        power, reason = explained_state(domain, reason)
    persistent = bool(domain.isPersistent())
    is_exclusive = power is PowerState.PAUSED and reason in _EXCLUSIVE_PAUSES
    if is_exclusive or (power is not PowerState.STOPPED and hung_qemu.is_busy(domain)):
        is_hung = hung_qemu.is_hung(domain)
        if saved := hung_qemu.saved_xml(domain):
            reason = NOT_RESPONDING if is_hung else _reason_of(power, reason, saved)
            return parse_domain(saved, power=power, reason=reason, persistent=persistent)
        if is_hung:
            return _undescribed_domain(domain, NOT_RESPONDING)
    text = domain.XMLDesc(0)
    observed = parse_domain(text, power=power, reason=_reason_of(power, reason, text), persistent=persistent)
    is_off = power is PowerState.CRASHED or (power is PowerState.STOPPED and reason in ("shutdown", "destroyed", ""))
    if is_off and host_shutdown is not None and host_shutdown.has_guest(observed.id):
        return msgspec.structs.replace(observed, power=PowerState.STOPPED, reason=STOP_REASON)
    if power is PowerState.RUNNING and host_shutdown is not None:
        host_shutdown.forget_guest(observed.id)
    has_ended = power is PowerState.CRASHED or (power is PowerState.STOPPED and reason == "shutdown")
    if has_ended and observed.id in ended_by_host:
        return msgspec.structs.replace(observed, power=PowerState.STOPPED, reason="destroyed")
    if not observed.managed or (power is not PowerState.STOPPED and " ended=" not in text):
        return observed
    return _restore_stop_reason(domain, observed)


def _reason_of(power: PowerState, reason: str, definition: str) -> str:
    """For libvirt, a user has asked for the pause at the gate."""
    return AWAITS_RECORD if (power, reason) == (PowerState.PAUSED, "user") and HOLD_URI in definition else reason


def _restore_stop_reason(domain: Any, observed: ObservedDomain) -> ObservedDomain:
    """libvirt forgets why a domain is off when libvirtd restarts. So a shutdown by the guest is kept in our
    metadata."""
    metadata = metadata_of(domain)
    if metadata is None:
        return observed
    by_guest = observed.power is PowerState.STOPPED and observed.reason == "shutdown"
    if by_guest != bool(metadata.ended) and observed.reason:
        write_metadata(domain, msgspec.structs.replace(metadata, ended=int(time.time()) if by_guest else 0))
    elif (
        not observed.reason
        and observed.power is PowerState.STOPPED
        and metadata.ended
        and not _host_rebooted_after(metadata.ended)
    ):
        return msgspec.structs.replace(observed, reason="shutdown")
    return observed


def _host_rebooted_after(ended: int) -> bool:
    """Whether the host booted soon after this time. Then the VM was shut down with the host and should run again."""
    boot_time = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)
    return ended <= boot_time < ended + _MAX_HOST_REBOOT_S
