"""The life of a VM in the panel, on real libvirt and QEMU."""

from __future__ import annotations

import socket
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect

from girginosvm.hypervisor.cloud_init_iso import build_iso
from tests.support.lab import guest_image, port_forward
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.panel_sessions import press, submit

pytestmark = [pytest.mark.lab, pytest.mark.web]
BOOT_MS = 180_000


@pytest.fixture(scope="module")
def product() -> Iterator[LabNode]:
    """girginosvm on a host with an image and a network."""
    with LabHost(name="panelhost") as host:
        product = LabNode(host)
        product.write_settings({"tiny": guest_image.tiny_image()})
        product.start()
        product("image", "pull", "tiny")
        product("net", "pool", "add", *NETWORK_OPTIONS)
        yield product


@pytest.fixture(scope="module")
def address(product: LabNode) -> str:
    """The panel's address outside the network namespace of the host."""
    listener = socket.create_server(("127.0.0.1", 0))
    argv = (sys.executable, str(Path(port_forward.__file__)), str(listener.fileno()), "127.0.0.1", "1996")
    product.host.spawn(*argv, log="forward.log", pass_fds=(listener.fileno(),))
    port = listener.getsockname()[1]
    listener.close()
    return f"https://127.0.0.1:{port}/"


@pytest.fixture
def page(chromium: Browser, page_errors: list[str]) -> Iterator[Page]:
    context = chromium.new_context(
        reduced_motion="reduce", ignore_https_errors=True, locale="en-US", viewport={"width": 1440, "height": 900}
    )
    context.set_default_timeout(30_000)
    new_page = context.new_page()
    new_page.on("pageerror", lambda error: page_errors.append(str(error)))
    new_page.on(
        "console",
        lambda message: (
            page_errors.append(f"{message.text} {message.location['url']}") if message.type == "error" else None
        ),
    )
    yield new_page
    context.close()


def sign_in_first_time(page: Page, product: LabNode) -> None:
    """Sign in with the one-time password and choose another."""
    one_time_password = (product.host.root / "var/lib/girginosvm/pki/first-password").read_text().strip()
    page.fill("input[name=username]", "admin@local")
    page.fill("input[name=password]", one_time_password)
    page.keyboard.press("Enter")
    page.fill("input[name=new-password]", "a password of my own")
    page.fill("input[name=repeat-password]", "a password of my own")
    page.keyboard.press("Enter")
    page.wait_for_selector("h1:has-text('Overview')")


def create(page: Page, name: str) -> None:
    """Create a VM with the form that the empty list links to."""
    page.get_by_role("link", name="Create VM").first.click()
    page.fill("#f-name", name)
    page.fill("#f-memory_mb", "0.25")
    page.select_option("#f-network", "lab")
    page.get_by_role("button", name=f"Create {name}").click()


def use_cd_drive(page: Page, product: LabNode, directory: Path) -> None:
    """Insert an ISO image at the console of web01, boot with it and eject it. The firmware falls back to the disk."""
    (iso := directory / "rescue.iso").write_bytes(build_iso({"readme": b"not bootable"}))
    product("image", "upload", "rescue", "--file", str(iso))
    page.get_by_role("link", name="Console", exact=True).click()
    drive = page.locator(".vm-drive")
    press(drive, "Insert ISO image…")
    submit(page)
    expect(drive).to_contain_text("CD drive: rescue")
    press(drive, "Boot from it…")
    submit(page)
    expect(drive).to_contain_text("the VM boots from it", timeout=BOOT_MS)
    page.get_by_role("link", name="Summary").click()
    expect(page.locator("dt:text-is('Guest agent') + dd")).to_have_text("responds", timeout=BOOT_MS)
    assert not product("vm", "show", "web01")["restart_needed"]
    page.get_by_role("link", name="Open console").click()
    press(drive, "Eject")
    expect(drive).to_contain_text("CD drive: empty")
    assert product("vm", "show", "web01")["boot"] == "disk"


def test_vm_lifecycle_on_real_qemu(
    page: Page, product: LabNode, address: str, page_errors: list[Any], tmp_path: Path
) -> None:
    page.goto(address)
    sign_in_first_time(page, product)
    create(page, "web01")
    page.wait_for_selector("#detail .badge.run:has-text('Running')", timeout=BOOT_MS)
    page.get_by_role("link", name="Console", exact=True).click()
    page.get_by_role("link", name="Serial log").click()
    page.wait_for_selector(".serial:has-text('TINY READY web01')", timeout=BOOT_MS)
    use_cd_drive(page, product, tmp_path)
    page.get_by_role("button", name="Shut down…").click()
    page.get_by_role("button", name="Shut down web01").click()
    page.wait_for_selector("#detail .badge.stop:has-text('Stopped')", timeout=BOOT_MS)
    assert product.host.qemu_pids() == []
    page.get_by_role("button", name="More for web01").click()
    page.get_by_role("menuitem", name="Delete…").click()
    page.get_by_label("Also delete its disks").check()
    page.get_by_label("Type web01").fill("web01")
    page.get_by_role("button", name="Delete web01").click()
    page.wait_for_selector("#detail", state="detached")
    page.get_by_role("heading", name="No VMs yet").wait_for()
    assert product("vm", "list") == []
    assert product("storage", "disk", "list") == []
    assert page_errors == []
