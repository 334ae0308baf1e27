"""The panel of a node whose VMs wait for a quorum after a boot."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import expect

from girginosvm.features.vm.boot_wait.start_gate import start_gate
from girginosvm.features.vm.vm.on_host.load_desired import desired_vm
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.accessibility import UNPACKED_LOOK_PARAMS, check

pytestmark = pytest.mark.web
VM = "vm-00000"


def boot_without_quorum(daemon: Any) -> asyncio.Task[bool | None]:
    """Take the quorum and a guest from n1. Returns the task in which the start of the guest waits."""

    async def begin_start() -> asyncio.Task[bool | None]:
        vm = await context.read(lambda reader: desired_vm(reader, context, VM))
        return asyncio.create_task(start_gate(context).confirm(vm))

    context = daemon.context
    daemon.set_unreachable("n2", "n3")
    FakeDomains(context.host.state).kill(VM, reason="unknown")
    return daemon.in_agent(begin_start())


@pytest.fixture
def starts(daemon: Any) -> Iterator[list[asyncio.Task[bool | None]]]:
    tasks: list[asyncio.Task[bool | None]] = []
    yield tasks
    for task in tasks:
        task.get_loop().call_soon_threadsafe(task.cancel)


@pytest.mark.parametrize(("width", "scheme", "locale"), UNPACKED_LOOK_PARAMS)
def test_administrator_starts_the_waiting_vms_after_the_risk_is_named(
    open_page: Any, daemon: Any, starts: list[Any], width: int, scheme: str, locale: str
) -> None:
    page = open_page("#/overview", width=width, scheme=scheme, locale=locale)
    starts.append(boot_without_quorum(daemon))
    note, dialog = page.locator(".waiting-vms"), page.get_by_role("alertdialog")
    expect(note).to_contain_text("shop-web-00000", timeout=30_000)
    violations = check(page, f"waiting-{width}-{scheme}")
    note.get_by_role("button").click()
    expect(dialog).to_contain_text("iki kez çalışabilir" if locale.startswith("tr") else "can run twice")
    violations += check(page, f"waiting-dialog-{width}-{scheme}")
    dialog.locator("#typed-name").fill("n1")
    assert not starts[0].done()
    dialog.locator("button[type=submit]").click()
    expect(note).to_be_hidden(timeout=30_000)
    assert daemon.in_agent(asyncio.wait_for(starts[0], 15)) is None
    assert violations == []


def test_viewer_gets_the_command_in_place_of_the_button(open_page: Any, daemon: Any, starts: list[Any]) -> None:
    page = open_page("#/overview", user="viewer")
    starts.append(boot_without_quorum(daemon))
    expect(page.locator(".waiting-vms")).to_contain_text("girginosvm node start-waiting-vms", timeout=30_000)
    expect(page.locator(".waiting-vms button")).to_have_count(0)
