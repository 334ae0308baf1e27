"""Questions to guest agents are limited in number and size, and guests are told the time after a pause.

libvirt's test driver has no guest agent, so a domain is imitated here. ``tests/e2e`` asks real ones.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from types import SimpleNamespace

import libvirt
import pytest

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.libvirt import guest_agents
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.guest_agents import GuestClocks, agent_turn

MAC = "52:54:00:00:00:01"
XML = f"""<domain type="kvm"><name>a</name><uuid>a</uuid><memory>1024</memory><vcpu>1</vcpu><devices>
<interface type="bridge"><mac address="{MAC}"/></interface>
<channel><target type="virtio" name="org.qemu.guest_agent.0" state="connected"/></channel></devices></domain>"""


class Domain:
    """A running guest whose agent answers with ``interfaces``, and whose clock is ``lag_s`` behind."""

    def __init__(self, vm="a", *, lag_s=0.0, interfaces=None):
        self.vm, self.lag_s, self.interfaces, self.timeout_s, self.requests = vm, lag_s, interfaces, -2, []

    def __getattr__(self, name):
        values = {
            "UUIDString": self.vm,
            "XMLDesc": XML,
            "isActive": True,
            "state": [libvirt.VIR_DOMAIN_RUNNING, 1],
            "connect": SimpleNamespace(getType=lambda: "QEMU"),
        }
        return lambda *_: values[name]

    def agentSetResponseTimeout(self, seconds, _flags):
        self.timeout_s = seconds

    def getTime(self, _flags):
        assert self.timeout_s > 0
        seconds, nanoseconds = divmod(int((time.time() - self.lag_s) * 1e9), 10**9)
        return {"seconds": seconds, "nseconds": nanoseconds}

    def setTime(self, _time, _flags):
        self.requests.append("time")

    def shutdownFlags(self, flags):
        self.requests.append(flags)

    def interfaceAddresses(self, _source):
        assert self.timeout_s > 0
        if isinstance(self.interfaces, str):
            raise libvirt.libvirtError(self.interfaces)
        return self.interfaces


@pytest.fixture(autouse=True)
def domain_is_its_own_connection(monkeypatch):
    for name in ("find_running", "require_domain"):
        monkeypatch.setattr(guest_agents, name, lambda domain, _vm: domain)
    monkeypatch.setattr(guest_agents, "metadata_of", lambda domain: None if domain.vm == "unmanaged" else object())


def test_guests_that_do_not_shut_down_delay_neither_the_shutdown_of_another_nor_its_clock():
    other = Domain(lag_s=60)
    with contextlib.ExitStack() as waiting:
        for vm in "xyz":
            waiting.enter_context(agent_turn(Domain(vm), "power", timeout_s=5, wait_s=0))
        assert guest_agents.request_shutdown(other) == "acpi"
        guest_agents.advance_clock(other, "a")
    assert guest_agents.request_shutdown(other) == "agent"
    by_acpi, by_agent = libvirt.VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN, libvirt.VIR_DOMAIN_SHUTDOWN_GUEST_AGENT
    assert other.requests == [by_acpi, "time", by_agent]


def test_guest_has_one_open_question():
    with (
        agent_turn(Domain(), "change", timeout_s=5, wait_s=0),
        pytest.raises(HostError, match="still waiting for an answer"),
        agent_turn(Domain(), "brief", timeout_s=5, wait_s=0),
    ):
        pytest.fail("it was asked twice")


def test_large_answers_are_cut():
    addresses = [{"addr": "1" * 10_000}] * 2000
    interfaces = {f"eth{n}": {"hwaddr": MAC if n == 7 else f"other{n}", "addrs": addresses} for n in range(2000)}
    assert guest_agents.read_addresses(Domain(interfaces=interfaces), "a") == {MAC: ("1" * 45,) * 64}
    with pytest.raises(HostError) as raised:
        guest_agents.read_addresses(Domain(interfaces="x" * 1_000_000), "a")
    assert len(raised.value.detail) < 600


@pytest.mark.parametrize(
    ("vm", "lag_s", "requests"), [("a", 15, ["time"]), ("a", 0, []), ("a", -3600, []), ("unmanaged", 15, [])]
)
def test_only_a_managed_guest_that_is_behind_gets_the_time(vm, lag_s, requests):
    domain = Domain(vm, lag_s=lag_s)
    assert guest_agents.advance_clock(domain, vm)
    assert domain.requests == requests


async def test_clock_is_set_when_libvirt_resumes_a_guest_and_not_when_it_boots(monkeypatch):
    asked = asyncio.Queue()
    loop, connection = asyncio.get_running_loop(), LibvirtConnection("test:///default")
    monkeypatch.setattr(guest_agents, "advance_clock", lambda _, vm: loop.call_soon_threadsafe(asked.put_nowait, vm))
    clocks = GuestClocks(connection)
    connection.lifecycle_handlers.append(clocks.on_lifecycle)
    clocks.on_lifecycle("booted", libvirt.VIR_DOMAIN_EVENT_RESUMED, 0)
    clocks.on_lifecycle("booted", libvirt.VIR_DOMAIN_EVENT_STARTED, libvirt.VIR_DOMAIN_EVENT_STARTED_BOOTED)

    def pause(opened):
        domain = opened.lookupByName("test")
        domain.suspend()
        domain.resume()
        return domain.UUIDString()

    try:
        vm = await connection.call("pausing", pause)
        assert await asyncio.wait_for(asked.get(), 30) == vm
        assert asked.empty()
    finally:
        await connection.close()
        await clocks.close()
