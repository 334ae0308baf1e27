"""Translates libvirt's constants: virDomainState with its reasons, and virDomainEventType."""

from __future__ import annotations

from typing import Final

import libvirt

from girginosvm.core.guests.pauses import ASLEEP, UNEXPLAINED
from girginosvm.core.host.host_types import PowerState

_POWER_STATES: Final = {
    libvirt.VIR_DOMAIN_RUNNING: PowerState.RUNNING,
    libvirt.VIR_DOMAIN_BLOCKED: PowerState.RUNNING,
    libvirt.VIR_DOMAIN_SHUTDOWN: PowerState.RUNNING,  # the guest is shutting down
    libvirt.VIR_DOMAIN_PAUSED: PowerState.PAUSED,
    libvirt.VIR_DOMAIN_PMSUSPENDED: PowerState.PAUSED,
    libvirt.VIR_DOMAIN_SHUTOFF: PowerState.STOPPED,
    libvirt.VIR_DOMAIN_CRASHED: PowerState.PAUSED,  # the guest has panicked, and its QEMU still exists
}
_REASON_PREFIX: Final = {
    libvirt.VIR_DOMAIN_RUNNING: "VIR_DOMAIN_RUNNING_",
    libvirt.VIR_DOMAIN_PAUSED: "VIR_DOMAIN_PAUSED_",
    libvirt.VIR_DOMAIN_SHUTDOWN: "VIR_DOMAIN_SHUTDOWN_",
    libvirt.VIR_DOMAIN_SHUTOFF: "VIR_DOMAIN_SHUTOFF_",
}
# VIR_DOMAIN_SHUTDOWN_* also names the flags of virDomainShutdownFlags.
_NO_REASONS: Final = ("ACPI_POWER_BTN", "GUEST_AGENT", "INITCTL", "SIGNAL", "PARAVIRT")
_REASON_OF_STATE: Final = {libvirt.VIR_DOMAIN_PMSUSPENDED: ASLEEP, libvirt.VIR_DOMAIN_CRASHED: "crashed"}
_EVENTS: Final = (
    "defined",
    "undefined",
    "started",
    "suspended",
    "resumed",
    "stopped",
    "shutdown",
    "pmsuspended",
    "crashed",
)


# The names of all reasons, collected once because every domain needs one in every pass.
_REASONS: Final = {
    (state, getattr(libvirt, name)): name.removeprefix(prefix)
    for state, prefix in _REASON_PREFIX.items()
    for name in sorted(dir(libvirt), reverse=True)  # of two names for one number the first in the alphabet counts
    if name.startswith(prefix) and not name.endswith(_NO_REASONS)
} | {(libvirt.VIR_DOMAIN_PAUSED, 14): "API_ERROR"}  # of libvirt 9.2; the compiled build has the names of 9.0


def to_power_state(state: int, reason: int) -> tuple[PowerState, str]:
    """Return the power state, and libvirt's name of the reason or an empty string. A pause always has a reason."""
    name = _REASONS.get((state, reason), "")
    if (state, name) == (libvirt.VIR_DOMAIN_SHUTOFF, "CRASHED"):
        return PowerState.CRASHED, "crashed"
    power = _POWER_STATES.get(state, PowerState.UNKNOWN)
    words = _REASON_OF_STATE.get(state) or name.lower().replace("_", " ").replace("unknown", "")
    return power, words or (UNEXPLAINED if power is PowerState.PAUSED else "")


def event_name(number: int) -> str:
    """Return the name of a lifecycle event, for the log."""
    return _EVENTS[number] if 0 <= number < len(_EVENTS) else f"event {number}"


class Switchovers:
    """Finds the lifecycle events that show a guest to be paused at the end of its live migration."""

    def __init__(self) -> None:
        self._arriving: set[str] = set()

    def note_event(self, vm: str, event: int, detail: int) -> bool:
        """Return whether this is such an event. On the target, libvirt defines the domain when it has all of it."""
        if (event, detail) == (libvirt.VIR_DOMAIN_EVENT_STARTED, libvirt.VIR_DOMAIN_EVENT_STARTED_MIGRATED):
            self._arriving.add(vm)
        elif vm in self._arriving and event in (libvirt.VIR_DOMAIN_EVENT_DEFINED, libvirt.VIR_DOMAIN_EVENT_STOPPED):
            self._arriving.remove(vm)
            return bool(event == libvirt.VIR_DOMAIN_EVENT_DEFINED)
        return (event, detail) == (libvirt.VIR_DOMAIN_EVENT_SUSPENDED, libvirt.VIR_DOMAIN_EVENT_SUSPENDED_MIGRATED)
