"""Questions to guest agents, and the driver ``GuestAgents`` of a real host.

A guest decides whether and when its agent answers, and libvirtd occupies one of its 20 threads meanwhile. So each
question has a time limit and a connection of its own (``call_separately``), and only a few are open at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, Literal

import libvirt

from girginosvm.core.errors import HostError
from girginosvm.core.guests.programs import EndedProgram
from girginosvm.hypervisor.guest_commands import programs
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.domain_xml import parse_domain
from girginosvm.hypervisor.libvirt.managed_domains import find_running, metadata_of, require_domain, require_running

Purpose = Literal["power", "freeze", "change", "brief", "probe"]
_MAX_QUESTIONS: Final = 3  # for each purpose, so that the long ones delay no brief one
BRIEF_TIMEOUT_S: Final = 5
_CHANGE_TIMEOUT_S: Final = 30
# libvirt reads up to 10 MiB of an answer. No more than this is passed on.
_MAX_ERROR_LENGTH: Final = 500
_MAX_ADDRESSES: Final = 64  # of one interface
_MAX_ADDRESS_LENGTH: Final = 45
# The pauses before the attempts to set a clock. Right after a restore or a migration, the agent may not be connected.
_CLOCK_PAUSES_S: Final = (0.2, 1.0, 3.0, 10.0)
_MAX_CLOCK_LAG_S: Final = 0.25
_RUN_EVENTS: Final = frozenset(
    getattr(libvirt, f"VIR_DOMAIN_EVENT_{name}") for name in ("STARTED", "SUSPENDED", "RESUMED", "STOPPED")
)

_questions: Final[dict[str, Purpose]] = {}  # the open ones of this process, by VM
_questions_changed: Final = threading.Condition()


@contextlib.contextmanager
def agent_turn(domain: Any, purpose: Purpose, *, timeout_s: int, wait_s: float) -> Iterator[None]:
    """Allow questions to a guest's agent, each of which ends after ``timeout_s``. This blocks its thread.

    Raises HostError ``guest-agent-failed`` if this guest, or too many others, are still asked after ``wait_s``."""
    vm = domain.UUIDString()

    def is_free() -> bool:
        return vm not in _questions and list(_questions.values()).count(purpose) < _MAX_QUESTIONS

    with _questions_changed:
        if not _questions_changed.wait_for(is_free, wait_s):
            detail = (
                "the guest agent was not contacted, because earlier requests to guest agents are still waiting for "
                "an answer; try again later"
            )
            raise HostError("guest-agent-failed", detail)
        _questions[vm] = purpose
    try:
        domain.agentSetResponseTimeout(timeout_s, 0)
        yield
    finally:
        with contextlib.suppress(libvirt.libvirtError):  # libvirt's default, for other programs
            domain.agentSetResponseTimeout(libvirt.VIR_DOMAIN_AGENT_RESPONSE_TIMEOUT_BLOCK, 0)
        with _questions_changed:
            del _questions[vm]
            _questions_changed.notify_all()


def has_agent(domain: Any) -> bool:
    """Whether the guest runs, and its agent is connected."""
    return parse_domain(domain.XMLDesc(0)).agent_connected and domain.state()[0] == libvirt.VIR_DOMAIN_RUNNING


def request_shutdown(domain: Any) -> str:
    """Ask a guest to shut down. Returns what was used, ``agent`` or ``acpi``."""
    flags = (libvirt.VIR_DOMAIN_SHUTDOWN_GUEST_AGENT, libvirt.VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN)
    return _by_agent_or_acpi(domain, domain.shutdownFlags, *flags)


def request_reboot(domain: Any) -> str:
    """Ask a guest to reboot. Returns what was used, ``agent`` or ``acpi``."""
    flags = (libvirt.VIR_DOMAIN_REBOOT_GUEST_AGENT, libvirt.VIR_DOMAIN_REBOOT_ACPI_POWER_BTN)
    return _by_agent_or_acpi(domain, domain.reboot, *flags)


def _by_agent_or_acpi(domain: Any, request: Callable[[int], object], agent_flag: int, acpi_flag: int) -> str:
    """libvirt waits up to 60 s for these requests, whatever limit is set. So only an agent that answers gets one."""
    if parse_domain(domain.XMLDesc(0)).agent_connected:
        try:
            with agent_turn(domain, "power", timeout_s=BRIEF_TIMEOUT_S, wait_s=1):
                if _answers(domain):
                    request(agent_flag)
                    return "agent"
        except libvirt.libvirtError, HostError:
            if not domain.isActive():  # it shut down before the agent's answer arrived
                return "agent"
    request(acpi_flag if domain.connect().getType() == "QEMU" else 0)
    return "acpi"


def _answers(domain: Any) -> bool:
    """A refusal is an answer, too. libvirt's codes for silence differ between its versions, so the time is measured."""
    began_s = time.monotonic()
    try:
        domain.getTime(0)
    except libvirt.libvirtError:
        return time.monotonic() - began_s < BRIEF_TIMEOUT_S - 1
    return True


def _ask(domain: Any, purpose: Purpose, timeout_s: int, what: str, request: Callable[[], Any]) -> Any:
    try:
        with agent_turn(domain, purpose, timeout_s=timeout_s, wait_s=timeout_s):
            return request()
    except libvirt.libvirtError as error:
        reason = " ".join(str(error)[:_MAX_ERROR_LENGTH].split())
        raise HostError("guest-agent-failed", f"the guest agent did not {what}: {reason}") from error


def read_addresses(connection: Any, vm: str) -> dict[str, tuple[str, ...]]:
    """Return the IP addresses that a guest reports for the interfaces of its VM, by MAC address."""
    domain, source = require_domain(connection, vm), libvirt.VIR_DOMAIN_INTERFACE_ADDRESSES_SRC_AGENT
    macs = {nic.mac for nic in parse_domain(domain.XMLDesc(0)).nics}
    answer = _ask(domain, "brief", BRIEF_TIMEOUT_S, "list its addresses", lambda: domain.interfaceAddresses(source))
    return {
        item["hwaddr"]: tuple(own["addr"][:_MAX_ADDRESS_LENGTH] for own in item["addrs"][:_MAX_ADDRESSES])
        for item in answer.values()
        if item["addrs"] and item["hwaddr"] in macs
    }


def advance_clock(connection: Any, vm: str) -> bool:
    """Set the clock of a managed guest to the host's if it is behind. Returns False if its agent is not connected."""
    domain = find_running(connection, vm)
    if domain is None or metadata_of(domain) is None:
        return True
    if not has_agent(domain):
        return False

    def advance() -> None:
        asked_s, guest = time.time(), domain.getTime(0)
        if asked_s - guest["seconds"] - guest["nseconds"] / 1e9 > _MAX_CLOCK_LAG_S:
            seconds, nanoseconds = divmod(time.time_ns(), 10**9)
            domain.setTime({"seconds": seconds, "nseconds": nanoseconds}, 0)

    _ask(domain, "brief", BRIEF_TIMEOUT_S, "set the clock", advance)
    return True


class GuestClocks:
    """Tells guests the time when they continue after a pause, whatever its cause: a snapshot, a revert, a full disk, a
    migration. Nothing waits for that."""

    def __init__(self, connection: LibvirtConnection) -> None:
        self._connection = connection
        self._tasks: dict[str, asyncio.Task[None]] = {}

    def on_lifecycle(self, vm: str, event: int, detail: int) -> None:
        """Handle a lifecycle event of libvirt. A guest that boots is resumed, too, just before it counts as started."""
        if event in _RUN_EVENTS and (earlier := self._tasks.pop(vm, None)):
            earlier.cancel()
        is_loaded = event == libvirt.VIR_DOMAIN_EVENT_STARTED and detail != libvirt.VIR_DOMAIN_EVENT_STARTED_BOOTED
        if is_loaded or event == libvirt.VIR_DOMAIN_EVENT_RESUMED:
            self._tasks[vm] = asyncio.create_task(self._advance(vm))

    async def close(self) -> None:
        """End all attempts."""
        for task in self._tasks.values():
            task.cancel()
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)

    async def _advance(self, vm: str) -> None:
        for pause_s in _CLOCK_PAUSES_S:
            await asyncio.sleep(pause_s)
            with contextlib.suppress(HostError, ValueError):  # a guest need not answer; metadata can be damaged
                if await self._connection.call_separately(f"setting the clock of {vm}", partial(advance_clock, vm=vm)):
                    return


class LibvirtGuestAgents:
    """The interface ``GuestAgents``."""

    def __init__(self, connection: LibvirtConnection) -> None:
        self._connection = connection

    async def add_ssh_keys(self, vm: str, user: str, keys: tuple[str, ...]) -> None:
        """See ``GuestAgents``."""
        append = libvirt.VIR_DOMAIN_AUTHORIZED_SSH_KEYS_SET_APPEND
        await self._change(vm, "add the SSH keys", lambda domain: domain.authorizedSSHKeysSet(user, list(keys), append))

    async def set_password(self, vm: str, user: str, password: str) -> None:
        """See ``GuestAgents``."""
        await self._change(vm, "set the password", lambda domain: domain.setUserPassword(user, password, 0))

    async def start_program(self, vm: str, command: tuple[str, ...], stdin: bytes, *, has_shell: bool) -> int:
        """See ``GuestAgents``."""
        start = partial(programs.start, command=command, stdin=stdin, has_shell=has_shell, timeout_s=_CHANGE_TIMEOUT_S)
        pid: int = await self._change(vm, "start the command", start)
        return pid

    async def program_result(self, vm: str, pid: int) -> EndedProgram | None:
        """See ``GuestAgents``."""
        read = partial(programs.read_result, pid=pid, timeout_s=_CHANGE_TIMEOUT_S)
        ended: EndedProgram | None = await self._change(vm, "report on the command", read)
        return ended

    async def _change(self, vm: str, what: str, request: Callable[[Any], object]) -> Any:
        def call(connection: Any) -> Any:
            domain = require_running(connection, vm)
            return _ask(domain, "change", _CHANGE_TIMEOUT_S, what, lambda: request(domain))

        return await self._connection.call_separately(
            f"asking the guest agent of {vm}", call, timeout_s=3 * _CHANGE_TIMEOUT_S
        )
