"""An administrator sets up the tenant portal in the panel, with a real daemon."""

from __future__ import annotations

import socket
import ssl
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.panel.test_real_daemon import sign_in_first_time
from tests.support.accessibility import check
from tests.support.pebble import Pebble
from tests.support.portal import PortalNode, run_portal
from tests.support.public_ca import PublicCa

pytestmark = pytest.mark.web
LOGO = b"\x89PNG\r\n\x1a\n" + bytes(range(256))


def click(page: Page, *buttons: str) -> None:
    for name in buttons:
        page.get_by_role("button", name=name, exact=True).click()


def change_brand(page: Page, node: PortalNode) -> None:
    click(page, "Change…")
    page.fill("dialog [name=name]", "<b>Örnek</b>")
    page.fill("dialog [name=colour]", "green")
    page.set_input_files("dialog [name=logo]", {"name": "logo.png", "mimeType": "image/png", "buffer": LOGO})
    click(page, "Save")
    expect(page.locator("dialog")).to_contain_text("is not a colour")
    page.fill("dialog [name=colour]", "#0f766e")
    click(page, "Save")
    expect(page.locator("main")).to_contain_text("<b>Örnek</b>")
    node.wait_until(lambda: node.send("GET", "/v1/brand/logo").body == LOGO, "the logo")


def change_certificate(page: Page, node: PortalNode, folder: Path) -> None:
    _, chain, key = PublicCa().write_files(folder, "127.0.0.1")
    click(page, "From files…")
    page.set_input_files("dialog [name=cert]", chain)
    page.set_input_files("dialog [name=key]", key)
    click(page, "Use certificate")
    expect(page.locator("main")).not_to_contain_text("Self-signed")
    address = ("127.0.0.1", node.portal_port)
    node.wait_until(lambda: ssl.get_server_certificate(address) in chain.read_text(), "the new certificate")
    click(page, "Remove…", "Remove certificate")
    expect(page.locator("main")).to_contain_text("Self-signed")


def test_administrator_changes_disables_and_enables_the_portal(
    chromium: Browser, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    with (
        run_portal(tmp_path_factory.mktemp("portal")) as node,
        chromium.new_context(ignore_https_errors=True, locale="en-US") as context,
    ):
        page, errors = context.new_page(), []
        page.on("pageerror", lambda error: errors.append(str(error)))
        sign_in_first_time(page, node.root)
        page.goto(page.url.partition("#")[0] + "#/customers/portal")
        expect(page.locator("main")).to_contain_text("Serving")
        change_brand(page, node)
        change_certificate(page, node, tmp_path)

        click(page, "Disable…", "Disable portal")
        click(page, "Enable…")
        page.get_by_label("Public URL").fill("https://portal.example.net")
        click(page, "Serve portal")
        expect(page.get_by_role("link", name="https://portal.example.net")).to_be_visible()
        assert errors == []


def test_administrator_orders_the_certificate_and_sees_why_an_order_fails(
    chromium: Browser, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    with (
        Pebble(tmp_path / "pebble") as pebble,
        run_portal(
            tmp_path_factory.mktemp("portal"),
            SSL_CERT_FILE=str(pebble.api_ca),
            GIRGINOSVM_ACME_PORT=str(pebble.http_port),
        ) as node,
        chromium.new_context(
            ignore_https_errors=True, locale="en-US", viewport={"width": 390, "height": 844}
        ) as context,
    ):
        node.call("POST", "/v1/portal/enable", {"public_url": "https://portal.example.net"})
        page = context.new_page()
        sign_in_first_time(page, node.root)
        page.goto(page.url.partition("#")[0] + "#/customers/portal")
        with socket.create_server(("127.0.0.1", pebble.http_port)):
            click(page, "Order by ACME…")
            page.fill("dialog [name=directory]", pebble.url)
            page.check("dialog [name=agree]")
            click(page, "Order certificate")
            expect(page.locator("main .bad")).to_contain_text("Address already in use", timeout=60_000)
        page.locator("main .bad").scroll_into_view_if_needed()
        assert check(page, "portal-acme") == []
        click(page, "Order by ACME…")
        expect(page.locator("dialog [name=directory]")).to_have_value(pebble.url)
        click(page, "Order certificate")
        expect(page.locator("main")).to_contain_text("Renewal")
