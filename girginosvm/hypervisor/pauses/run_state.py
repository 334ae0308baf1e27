"""Asks QEMU why a guest is paused, where libvirt does not know it.

libvirt has no reason for a guest that KVM has stopped. After a migration of such a guest it says that a user has paused
it. These functions run in threads of the connection. libvirt-python has no types, so domains are ``Any``.
"""

from __future__ import annotations

import contextlib
import threading
from typing import Any, Final

import libvirt

from girginosvm.core.errors import HostError
from girginosvm.core.guests.pauses import INTERNAL_ERROR, IO_ERROR, PANICKED, UNEXPLAINED
from girginosvm.core.host.host_types import PowerState
from girginosvm.hypervisor.libvirt import hung_qemu
from girginosvm.hypervisor.libvirt.states import to_power_state
from girginosvm.hypervisor.qemu_monitor import monitor

_ANSWER_S: Final = 2.0
# libvirt serves five calls of a connection at once, and a question to a QEMU that hangs keeps its place.
_QUESTIONS: Final = threading.BoundedSemaphore(2)
_CRASHES: Final = {"internal-error": INTERNAL_ERROR, "guest-panicked": PANICKED}
# The reasons that QEMU's run states stand for, by the reason that libvirt gives. Other run states change nothing.
# A reset of a crashed guest leads to ``prelaunch``, and nobody resumes it there.
_REASONS: Final = {
    "user": _CRASHES,
    "crashed": {**_CRASHES, "prelaunch": PANICKED},
    UNEXPLAINED: {
        **_CRASHES,
        **dict.fromkeys(("inmigrate", "finish-migrate", "postmigrate", "colo"), "migration"),
        **dict.fromkeys(("save-vm", "restore-vm"), "save"),
        "prelaunch": INTERNAL_ERROR,
        "io-error": IO_ERROR,
        "shutdown": "shutting down",
        "watchdog": "watchdog",
    },
}


def needs_explanation(power: PowerState, reason: str) -> bool:
    """Return whether this state of libvirt may hide a crash."""
    return power is PowerState.PAUSED and reason in _REASONS


def explained_state(domain: Any, reason: str) -> tuple[PowerState, str]:
    """Return the state of a domain that libvirt has just called paused for ``reason``. It may have changed since."""
    is_occupied = hung_qemu.is_busy(domain) if reason == "user" else hung_qemu.is_hung(domain, _ANSWER_S)
    run_state = "" if is_occupied or hung_qemu.stalled_pool(domain) else _ask_briefly(domain)
    present = to_power_state(*domain.state())
    if present != (PowerState.PAUSED, reason):
        return present
    return PowerState.PAUSED, _REASONS[reason].get(run_state, reason)


def _ask_briefly(domain: Any) -> str:
    """Return QEMU's run state, or an empty text if it does not answer soon."""
    answers: list[str] = []

    def ask() -> None:
        try:
            with contextlib.suppress(libvirt.libvirtError, HostError):  # QEMU has ended
                answers.append(_run_state(domain))
        finally:
            _QUESTIONS.release()

    if _QUESTIONS.acquire(blocking=False):
        thread = threading.Thread(target=ask, name="qemu-run-state", daemon=True)
        thread.start()
        thread.join(_ANSWER_S)
    return answers[0] if answers else ""


def _run_state(domain: Any) -> str:
    """During a save, a dump or a migration, libvirt would keep the question back until that has ended."""
    job = domain.jobStats()
    is_backup = job.get("operation") == libvirt.VIR_DOMAIN_JOB_OPERATION_BACKUP
    is_free = is_backup or job["type"] == libvirt.VIR_DOMAIN_JOB_NONE
    return str(monitor(domain, "query-status")["status"]) if is_free else ""
