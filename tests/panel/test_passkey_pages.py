"""Passkeys in the panel and the portal of a real node, with Chromium's virtual authenticator.

Both have the host name localhost, so that the browser offers each of them the passkeys of the other.
"""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.integration.test_center import promote_center
from tests.panel.test_sign_in import enter, recovery_codes, sign_out
from tests.support import portal_pages as portal
from tests.support.accessibility import check
from tests.support.panel_sessions import choose, press, send_dialog, submit
from tests.support.portal import PortalNode
from tests.support.portal_pages import DESKTOP, MARKUP, PHONE, call, faults_of, send_form
from tests.support.ports import free_port
from tests.support.tenant_users import PASSWORD

pytestmark = pytest.mark.web
MODERN = {"protocol": "ctap2", "hasResidentKey": True, "hasUserVerification": True, "isUserVerified": True}
WITHOUT_PIN = {"protocol": "u2f"}
USE, USE_TURKISH = "Use a passkey", "Geçiş anahtarı kullan"
CANCEL_ONCE = """() => {
  navigator.credentials.create = async () => {
    delete navigator.credentials.create;
    throw new DOMException("", "NotAllowedError");
  };
}"""


def name_center(node, host):
    node.center = f"https://{host}:{node.center_port}"
    promote_center(node, {"bind": f"127.0.0.1:{node.center_port}", "public_url": node.center})


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with PortalNode(tmp_path_factory.mktemp("passkeys")) as node:
        node.center_port, node.url = free_port(), f"https://localhost:{node.portal_port}"
        name_center(node.ready(), "localhost")
        call(node, "POST", "/v1/portal/enable", public_url=node.url)
        node.start_process()
        yield node


@pytest.fixture
def browse(chromium, node):
    """``browse(url, look, device)`` opens a browser that has this security key."""

    def open_browser(url, look=DESKTOP, device=MODERN):
        page = visits.open(url, look)
        debugger = page.context.new_cdp_session(page)
        debugger.send("WebAuthn.enable")
        key = debugger.send("WebAuthn.addVirtualAuthenticator", {"options": {"transport": "usb", **device}})
        page.set_pin = lambda has_pin: debugger.send("WebAuthn.setResponseOverrideBits", key | {"isBadUV": not has_pin})
        return page

    with portal.portal_visits(chromium, node) as visits:
        yield open_browser


def new_operator(node, name, role="operator"):
    call(node, "POST", "/v1/users", email=f"{name}@example.org", password=PASSWORD, role=role, must_change=False)
    return {"username": f"{name}@example.org", "password": PASSWORD}


def keep_codes(page):
    codes = recovery_codes(page)
    page.click("dialog .primary")
    return codes


def expect_error(page, text):
    expect(page.get_by_role("alert").filter(has_text=text)).to_be_visible()


def test_operator_adds_uses_and_deletes_a_passkey_that_does_not_open_the_portal(node, browse):
    page = enter(browse(f"{node.center}/#/settings"), **new_operator(node, "ada"))
    press(page, "Add passkey")
    send_dialog(page, name="Laptop", password=PASSWORD)
    keep_codes(page)
    sign_out(page)
    expect(page.get_by_role("button", name=USE)).to_be_visible()
    page.goto(node.url)
    press(page, USE)
    expect_error(page, "This passkey is not accepted")
    assert faults_of(page, "passkey-refused") == []

    page.goto(f"{node.center}/#/settings")
    press(page, USE)
    choose(page.locator(".entry-line"), "Rename")
    submit(page, name=MARKUP)
    expect(page.locator(".entry-line")).to_contain_text(MARKUP)
    assert check(page, "passkey-list") == []
    press(page, "Add passkey")
    send_dialog(page, name="Again")
    expect_error(page, "already has a passkey")
    assert check(page, "passkey-dialog") == []
    press(page, "Cancel")
    choose(page.locator(".entry-line"), "Delete")
    submit(page)
    expect(page.get_by_role("button", name="Set up second factor")).to_be_visible()


def test_tenant_adds_uses_and_deletes_a_passkey_that_does_not_open_the_panel(node, browse):
    page = browse(portal.sign_in_link(node, portal.add_customer(node)))
    page.get_by_role("link", name="Account").click()
    press(page, "Add passkey")
    send_form(page, name="Phone")
    old_codes = keep_codes(page)
    page.context.clear_cookies()
    page.goto(node.center)
    press(page, USE)
    expect_error(page, "this passkey is not accepted")
    assert check(page, "passkey-refused") == []

    page.goto(f"{node.url}/#/account")
    press(page, USE)
    press(page, "New codes")
    send_form(page)
    assert keep_codes(page) != old_codes
    page.evaluate("void import('./pages/account/confirmation.js').then((module) => module.confirmIdentity())")
    submit(page)
    choose(portal.line(page, "Phone"), "Rename")
    submit(page, name=MARKUP)
    expect(portal.line(page, MARKUP)).to_contain_text("Last used")
    assert faults_of(page, "passkey-list") == []
    choose(portal.line(page, MARKUP), "Delete")
    portal.confirm(page, "was deleted")
    expect(portal.line(page, "Second factor")).to_contain_text("Off")


def test_key_without_a_pin_is_the_required_second_factor_of_an_operator(node, browse):
    call(node, "POST", "/v1/auth/settings", require_totp=["viewer"])
    user = new_operator(node, "eda", "viewer")
    page = enter(browse(f"{node.center}/#/settings", PHONE, WITHOUT_PIN), **user)
    press(page, "Bunun yerine")
    assert len(recovery_codes(page)) == 10
    page.reload()
    enter(page, **user)
    expect(page.locator("[name=code]")).to_be_visible()
    assert check(page, "passkey-second-390") == []
    press(page, USE_TURKISH)
    expect(page.locator(".entry-line")).to_contain_text("localhost")
    assert check(page, "passkey-list-390") == []
    press(page, "Doğrulama uygulamasını kur")
    send_dialog(page, password=PASSWORD)
    expect(page.locator(".qr-code")).to_be_visible()


def test_key_without_a_pin_is_the_required_second_factor_of_a_tenant(node, browse):
    customer = portal.add_customer(node, require_second_factor=True)
    portal.set_password(node, customer)
    page = browse(portal.sign_in_link(node, customer), PHONE, WITHOUT_PIN)
    press(page, "Bunun yerine")
    assert faults_of(page, "passkey-dialog") == []
    send_form(page, name="Anahtar", password=PASSWORD)
    codes = keep_codes(page)
    expect(page.locator(".places")).to_be_visible()
    page.goto(portal.sign_in_link(node, customer))
    press(page, "Bunun yerine kod")
    send_form(page, code=codes[0])
    expect(page.locator(".places")).to_be_visible()
    page.goto(portal.sign_in_link(node, customer))
    expect(page.get_by_role("button", name=USE_TURKISH)).to_be_focused()
    assert faults_of(page, "passkey-second") == []
    press(page, USE_TURKISH)
    expect(page.locator(".places")).to_be_visible()
    portal.visit(page, "account")
    page.get_by_text("Son kullanım").scroll_into_view_if_needed()
    assert faults_of(page, "passkey-list") == []


@pytest.mark.soak
def test_key_that_gets_its_pin_later_works_alone_after_one_sign_in_with_the_password(node, browse):
    user = new_operator(node, "ece")
    page = enter(browse(f"{node.center}/#/settings"), **user)
    page.set_pin(False)
    press(page, "Add passkey")
    send_dialog(page, name="Key", password=PASSWORD)
    keep_codes(page)
    expect(page.locator(".entry-line")).to_contain_text("To use it alone, sign in once")
    page.set_pin(True)
    for needs_password in (True, False):
        sign_out(page)
        expect(page.get_by_role("button", name=USE)).to_be_visible()
        page.goto(f"{node.center}/#/settings")
        press(page, USE)
        if needs_password:
            expect_error(page, "does not work alone yet")
            expect(enter(page, **user).locator("[name=code]")).to_be_visible()
            press(page, USE)
        expect(page.locator(".entry-line")).to_contain_text("Key")
        expect(page.locator(".passkey-warning")).to_have_count(0)


def test_pages_explain_that_a_passkey_needs_a_new_password_once(node, browse):
    user = new_operator(node, "efe")
    page = enter(browse(f"{node.center}/#/settings"), **user)
    press(page, "Add passkey")
    send_dialog(page, name="Laptop", password=PASSWORD)
    codes = keep_codes(page)
    sign_out(page)
    expect(page.get_by_role("button", name=USE)).to_be_visible()
    call(node, "POST", f"/v1/users/{user['username']}/password", password=PASSWORD, must_change=False)
    page.goto(f"{node.center}/#/settings")
    press(page, USE)
    expect_error(page, "sign in once with your password")
    expect(enter(page, **user).locator("[name=code]")).to_be_visible()
    expect(enter(page, code=codes[0]).locator(".entry-line")).to_contain_text("works only as a second factor until")
    assert check(page, "passkey-after-reset") == []


def test_pages_explain_an_ip_address_and_a_changed_name(node, browse, request):
    request.addfinalizer(lambda: name_center(node, "localhost"))
    page, user = browse(f"https://127.0.0.1:{node.center_port}"), new_operator(node, "can")
    press(page, USE)
    expect_error(page, f"open {node.center}")
    page.goto(f"{node.center}/#/settings")
    press(enter(page, **user), "Add passkey")
    send_dialog(page, name="Laptop", password=PASSWORD)
    codes = keep_codes(page)

    name_center(node, "new.localhost")
    page.goto(f"{node.center}/#/settings")
    expect(enter(page, **user).locator("[name=code]")).to_be_visible()
    press(page, USE)
    expect_error(page, "works only at localhost")
    press(enter(page, code=codes[0]), "Add passkey")
    page.evaluate(CANCEL_ONCE)
    send_dialog(page, name="New", password=PASSWORD, code=codes[1])
    expect_error(page, "was cancelled")
    submit(page)
    expect(page.locator(".entry-line")).to_contain_text(["It no longer works", "For new.localhost"])
    assert check(page, "passkey-old-name") == []
