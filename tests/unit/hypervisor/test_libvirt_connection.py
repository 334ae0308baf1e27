"""Calls to libvirt that hang, on its test driver."""

from __future__ import annotations

import asyncio
import itertools
import threading
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import libvirt
import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import PowerState
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection, first_answer
from girginosvm.hypervisor.libvirt.domain_list import list_domains
from girginosvm.hypervisor.libvirt.domains import LibvirtDomains
from girginosvm.hypervisor.libvirt.managed_domains import look_up_domain, warm_standby_mark


@pytest.fixture
def answer() -> Iterator[threading.Event]:
    """Calls that wait for this event hang until the test sets it, or ends."""
    event = threading.Event()
    yield event
    event.set()


async def hang_calls(link: LibvirtConnection, answer: threading.Event, count: int) -> None:
    hanging = [link.call("hanging", lambda _: answer.wait(60), timeout_s=0.5) for _ in range(count)]
    for error in await asyncio.gather(*hanging, return_exceptions=True):
        assert "did not answer" in str(error)


async def test_hanging_calls_block_neither_list_nor_power_off(
    answer: threading.Event, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("girginosvm.hypervisor.libvirt.connection._STALLED_AFTER_S", 0.1)
    link = LibvirtConnection("test:///default")
    domains = LibvirtDomains(link, look := LibvirtConnection("test:///default"))
    (found,) = [one for one in await domains.observe() if one.name == "test"]
    try:
        await hang_calls(link, answer, 4)
        assert await link.call("for another VM", lambda _: "answered") == "answered"
        await hang_calls(link, answer, 8)
        with pytest.raises(HostError, match="too many earlier libvirt calls have not finished"):
            await link.call("one more", lambda _: None, timeout_s=0.3)
        assert found in await domains.observe()
        with pytest.raises(HostError, match="is an unmanaged VM"):  # it was looked at
            await domains.power_off(found.id, generation=1)
        answer.set()
        assert await link.call("one more", lambda _: "answered") == "answered"
    finally:
        await link.close()
        await look.close()


async def test_question_that_got_stuck_is_asked_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("girginosvm.hypervisor.libvirt.connection._ATTEMPT_PAUSES_S", (0.01, 60))
    attempts = itertools.count(1)

    async def ask() -> int:
        if (attempt := next(attempts)) == 1:
            await asyncio.Event().wait()
        return attempt

    assert await first_answer(ask) == 2
    assert asyncio.all_tasks() == {asyncio.current_task()}


def test_unreadable_domain_does_not_hide_others() -> None:
    def no_metadata(*_: object) -> str:
        error = libvirt.libvirtError("metadata not found")
        error.err = (libvirt.VIR_ERR_NO_DOMAIN_METADATA,)
        raise error

    def domain(number: int, text: str | Exception) -> Any:
        def described(_: int) -> str:
            if isinstance(text, Exception):
                raise text
            return text

        return SimpleNamespace(
            UUIDString=lambda: f"id{number}",
            name=lambda: f"d{number}",
            state=lambda: (1, 1),
            controlInfo=lambda: (libvirt.VIR_DOMAIN_CONTROL_OK, 0, 0),
            isPersistent=lambda: 1,
            XMLDesc=described,
            metadata=no_metadata,
        )

    whole = "<domain type='qemu'><uuid>id0</uuid><name>d0</name></domain>"
    domains = [
        domain(0, whole),
        domain(1, "<domain>"),
        domain(2, libvirt.libvirtError("no")),
        domain(3, whole.replace("<name>", "<vcpu>many</vcpu><name>")),
    ]
    connection = SimpleNamespace(listAllDomains=lambda _: domains, isAlive=lambda: 1)
    powers = [one.power for one in list_domains(connection)]
    assert powers == [PowerState.RUNNING, PowerState.UNKNOWN, PowerState.UNKNOWN, PowerState.UNKNOWN]


@pytest.mark.parametrize("call", ["metadata", "look-up"])
async def test_error_keeps_its_code_when_the_garbage_collector_frees_a_domain_before_it_is_read(
    call: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    read_error, garbage = libvirt.libvirtError.__init__, []

    def collect_and_read_error(error: libvirt.libvirtError, default: str) -> None:
        garbage.clear()
        read_error(error, default)

    def work(connection: Any) -> object:
        garbage.append(connection.lookupByName("test"))
        if call == "look-up":
            return look_up_domain(connection, "00000000-0000-7000-8000-000000000001")
        return warm_standby_mark(connection.lookupByName("test"))

    def count_frees(connection: Any) -> int:
        with patch.object(libvirt.libvirtmod, "virDomainFree", wraps=libvirt.libvirtmod.virDomainFree) as free:
            connection.lookupByName("test")
        return free.call_count

    monkeypatch.setattr(libvirt.libvirtError, "__init__", collect_and_read_error)
    connection = LibvirtConnection("test:///default")
    try:
        assert await connection.call("reading", work) is None
        assert await connection.call("freeing", count_frees) > 1
    finally:
        await connection.close()
