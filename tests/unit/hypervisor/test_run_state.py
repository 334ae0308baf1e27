"""Each pause that libvirt or QEMU can name has a meaning, and a QEMU that does not answer delays nothing."""

from __future__ import annotations

import threading
from typing import Any

import libvirt
import pytest

from girginosvm.core.guests.pauses import pause_kind
from girginosvm.core.host.host_types import PowerState
from girginosvm.hypervisor.libvirt.states import to_power_state
from girginosvm.hypervisor.pauses import run_state

UNKNOWN = [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_UNKNOWN]
USER = [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_USER]
PANIC = [libvirt.VIR_DOMAIN_CRASHED, libvirt.VIR_DOMAIN_CRASHED_PANICKED]


class Domain:
    """What libvirt says of a domain whose QEMU is idle."""

    def __init__(self, state: list[int], job: int = libvirt.VIR_DOMAIN_JOB_NONE) -> None:
        self.state = lambda: state
        self.jobStats = lambda: {"type": job}
        self.controlInfo = lambda: [libvirt.VIR_DOMAIN_CONTROL_OK, 0, 0]


def kind_of(domain: Domain, reason: str | None = None) -> str:
    reason = reason or to_power_state(*domain.state())[1]
    return pause_kind(run_state.explained_state(domain, reason)[1])


def test_each_reason_of_libvirt_has_its_meaning() -> None:
    kinds: dict[str, set[str]] = {}
    for state in (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PMSUSPENDED, libvirt.VIR_DOMAIN_CRASHED):
        for power, reason in (to_power_state(state, number) for number in range(32)):
            assert power is PowerState.PAUSED
            kinds.setdefault(pause_kind(reason), set()).add(reason)
    assert kinds == {
        "chosen": {"user", "from snapshot", "asleep"},
        "passing": {"migration", "postcopy", "save", "dump", "snapshot", "starting up", "shutting down"},
        "storage": {"ioerror"},
        "fault": {"unexplained", "watchdog", "crashed", "postcopy failed", "api error"},
    }


@pytest.mark.parametrize(
    ("state", "status", "kind"),
    [
        (UNKNOWN, "internal-error", "crash"),
        (UNKNOWN, "guest-panicked", "crash"),
        (UNKNOWN, "prelaunch", "crash"),
        (UNKNOWN, "postmigrate", "passing"),
        (UNKNOWN, "io-error", "storage"),
        (UNKNOWN, "paused", "fault"),
        (UNKNOWN, "debug", "fault"),
        (UNKNOWN, "of-a-later-qemu", "fault"),
        (PANIC, "guest-panicked", "crash"),
        (USER, "internal-error", "crash"),
        (USER, "prelaunch", "chosen"),
        (USER, "paused", "chosen"),
    ],
)
def test_qemu_explains_a_pause(monkeypatch: pytest.MonkeyPatch, state: list[int], status: str, kind: str) -> None:
    monkeypatch.setattr(run_state, "monitor", lambda *_: {"status": status})
    assert kind_of(Domain(state)) == kind


def test_panicked_guest_is_no_crash_while_its_memory_is_dumped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_state, "monitor", lambda *_: {"status": "guest-panicked"})
    assert kind_of(Domain(PANIC, libvirt.VIR_DOMAIN_JOB_UNBOUNDED)) == "fault"


def test_answer_of_a_later_qemu_does_not_count(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_state, "monitor", lambda *_: {"status": "prelaunch"})
    assert kind_of(Domain(USER), "unexplained") == "chosen"


def test_qemus_that_hang_occupy_only_two_calls(monkeypatch: pytest.MonkeyPatch) -> None:
    released, askers = threading.Event(), []

    def hang(*_: object) -> Any:
        askers.append(threading.current_thread())
        released.wait()
        return {"status": "internal-error"}

    monkeypatch.setattr(run_state, "monitor", hang)
    monkeypatch.setattr(run_state, "_ANSWER_S", 0.05)
    try:
        assert [kind_of(Domain(UNKNOWN)) for _ in range(4)] == ["fault"] * 4
    finally:
        released.set()
    for thread in [each for each in threading.enumerate() if each.name == "qemu-run-state"]:
        thread.join()
    assert len(askers) == 2
