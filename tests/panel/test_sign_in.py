"""Second factors, identity providers and the settings for signing in, in the panel of a real node."""

from __future__ import annotations

import time

import pytest
from playwright.sync_api import expect

from tests.integration.test_center import promote_center
from tests.support.accessibility import LOOKS, check
from tests.support.identity_servers import OLD_AUTHLIB, USER_PASSWORD, oathtool, run_directory, run_oidc_provider
from tests.support.node_processes import Node
from tests.support.panel_sessions import MARKUP, PASSWORD, add_users, choose, expect_toast, press, send_dialog, submit
from tests.support.ports import free_port

pytestmark = [pytest.mark.web, OLD_AUTHLIB]
NEW_PASSWORD = "a password of my own"


@pytest.fixture(scope="module")
def origin():
    return f"https://127.0.0.1:{free_port()}"


@pytest.fixture(scope="module")
def node(tmp_path_factory, origin):
    root = tmp_path_factory.mktemp("sign-in")
    with Node(root, GIRGINOSVM_ADDRESS="127.0.0.1", GIRGINOSVM_RAFT_PORT=str(free_port())) as node:
        add_users(node.ready())
        promote_center(node, {"bind": origin.removeprefix("https://"), "public_url": origin})
        yield node


@pytest.fixture
def visit(chromium, node, origin):
    """``visit(address, look)`` opens the center in a new browser. Errors of its scripts fail the test."""
    contexts, errors = [], []

    def open_browser(address="#/settings", look=LOOKS[0]):
        width, scheme, locale = look
        options = {"locale": locale, "color_scheme": scheme, "viewport": {"width": width, "height": 900}}
        contexts.append(chromium.new_context(reduced_motion="reduce", ignore_https_errors=True, **options))
        page = contexts[-1].new_page()
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.goto(f"{origin}/{address}")
        return page

    yield open_browser
    for context in contexts:
        context.close()
    assert errors == []


def enter(page, **fields):
    for name, value in fields.items():
        page.fill(f"[name={name}]", value)
    page.keyboard.press("Enter")
    return page


def sign_in(page, name="admin@example.org", password=PASSWORD):
    return enter(page, username=name, password=password)


def sign_out(page):
    page.locator(".account").click()
    page.get_by_role("menuitem", name="Sign out").click()


def scan(page):
    """Return the key beside the QR code, once that is drawn."""
    expect(page.locator(".qr-code")).not_to_have_js_property("naturalWidth", 0)
    return page.inner_text(".secret")


def code_of(secret, later_s=0):
    return oathtool(secret, (time.time() + later_s) * 1000)


def recovery_codes(page):
    expect(page.locator(".secret")).to_contain_text("-")
    return page.inner_text(".secret").split()


def add_provider(page, kind, body):
    press(page, "Add provider")
    page.get_by_role("menuitem", name=kind).click()
    page.get_by_text("More options").click()
    assert check(page, f"provider-dialog-{body['kind']}") == []
    fields = {name: value for name, value in body.items() if name != "kind"}
    submit(page, **fields | {"map": "\n".join(body["map"])})
    return page.locator(".entry-line", has_text=body["server"])


def test_user_sets_up_uses_and_turns_off_a_second_factor(visit):
    page = sign_in(visit(), "operator@example.org")
    press(page, "Set up second factor")
    send_dialog(page, password="not the password")
    expect(page.locator("dialog")).to_contain_text("the current password is wrong")
    send_dialog(page, password=PASSWORD)
    secret = scan(page)
    assert check(page, "factor-dialog") == []
    send_dialog(page, code=code_of(secret))
    old_codes = recovery_codes(page)
    press(page.locator("dialog"), "Close")
    press(page, "New recovery codes")
    send_dialog(page, code=old_codes[0])
    codes = recovery_codes(page)
    press(page.locator("dialog"), "Close")
    sign_out(page)

    enter(sign_in(page, "operator@example.org"), code=old_codes[1])
    expect(page.get_by_role("alert")).to_contain_text("the code is wrong")
    assert check(page, "sign-in-code") == []
    enter(page, code=codes[0])
    expect(page.locator("main")).to_contain_text("On. 9 recovery codes are left.")
    press(page, "Turn off second factor")
    submit(page, code=code_of(secret, 30))
    expect(page.get_by_role("button", name="Set up second factor")).to_be_visible()


def test_required_second_factor_is_set_up_at_the_sign_in_and_reset_by_an_administrator(visit, node):
    node.call("POST", "/v1/users", {"email": "new@example.org", "password": PASSWORD, "role": "viewer"})
    without_factor, admin = sign_in(visit(), "viewer@example.org"), sign_in(visit())
    without_factor.wait_for_selector(".app")
    admin.get_by_role("link", name="Sign-in").click()
    press(admin, "Edit")
    admin.get_by_label("Viewers need a second factor").check()
    send_dialog(admin, session_length="2 days")
    expect(admin.locator("#e-session_length")).to_contain_text("expected 10m to 24h")
    assert check(admin, "sign-in-settings-dialog") == []
    submit(admin, session_length="2h")
    expect(admin.locator(".facts dd")).to_have_text(["2h", "Required for: Viewer"])
    expect(without_factor.locator("[name=username]")).to_be_visible()

    page = sign_in(visit(look=LOOKS[1]), "new@example.org")
    enter(page, **{"new-password": NEW_PASSWORD, "repeat-password": NEW_PASSWORD})
    secret = scan(page)
    enter(page, code="000")
    expect(page.get_by_role("alert")).to_contain_text("kod hatalı")
    assert check(page, "enrolment-390") == []
    enter(page, code=code_of(secret))
    assert len(recovery_codes(page)) == 10
    assert check(page, "recovery-codes-390") == []
    press(page, "Kodları sakladım")
    expect(page.locator("main")).to_contain_text("10 kurtarma kodu kaldı")

    # One code is enough for a sign-in that also replaces a one-time password.
    node.call("POST", "/v1/users/new@example.org/password", {"password": PASSWORD})
    enter(sign_in(page, "new@example.org"), code=code_of(secret, 30))
    enter(page, **{"new-password": NEW_PASSWORD, "repeat-password": NEW_PASSWORD})
    page.wait_for_selector(".app")

    admin.get_by_role("link", name="Users").click()
    admin.set_viewport_size({"width": 390, "height": 900})
    line = admin.locator(".entry-line", has_text="new@example.org")
    expect(line).to_contain_text("Second factor")
    assert check(admin, "users-390") == []
    choose(line, "Reset")
    submit(admin)
    expect(line).not_to_contain_text("Second factor")
    assert scan(sign_in(page, "new@example.org", NEW_PASSWORD)) != secret
    node.call("POST", "/v1/auth/settings", {"require_totp": ["none"]})


def test_administrator_adds_tests_changes_and_removes_a_directory(visit, node, tmp_path):
    admin = sign_in(visit("#/settings/sign-in"))
    with run_directory(tmp_path) as directory:
        line = add_provider(admin, "LDAP", directory.provider("corp"))
        choose(line, "Edit")
        admin.get_by_text("More options").click()
        admin.get_by_label("Count the primary group").check()
        submit(admin, map="vm-admins=operator", domains="EXAMPLE")  # the stored password and certificate stay
        stored = node.call("GET", "/v1/identity-providers/corp")
        assert (stored["domains"], stored["primary_group"]) == (["example"], True)
        press(line, "Test corp")
        send_dialog(admin, user="ada")
        expect(admin.locator("dialog .facts")).to_contain_text("Operator")
        assert check(admin, "provider-test") == []
        press(admin.locator("dialog"), "Close")
        page = visit()
        expect(page.get_by_label("E-mail or user name")).to_be_visible()
        expect(sign_in(page, "EXAMPLE\\Ada", USER_PASSWORD).locator(".facts").first).to_contain_text("ada@corp")
    expect(page.get_by_role("button", name="Set up second factor")).to_be_visible()
    expect(page.get_by_role("button", name="Change password")).to_have_count(0)
    press(line, "Test corp")
    send_dialog(admin)
    expect(admin.locator("dialog").get_by_role("alert")).to_contain_text(directory.url)
    press(admin, "Cancel")
    choose(line, "Remove")
    submit(admin, typed="corp")
    expect(admin.locator("main")).to_contain_text("Only local users sign in")
    expect(page.locator("[name=username]")).to_be_visible()


def test_user_signs_in_through_openid_connect_and_returns_to_the_page(visit, origin, tmp_path):
    admin = sign_in(visit("#/settings/sign-in"))
    with run_oidc_provider(tmp_path) as provider:
        provider.set_user("u1", email="lin@example.org", groups=["support"])
        body = provider.provider("sso", f"{origin}/sign-in-sso") | {"label": MARKUP}
        line = add_provider(admin, "OpenID Connect", body)
        expect(line).to_contain_text(f"{origin}/sign-in-sso")
        press(line, "Test sso")
        submit(admin)
        expect_toast(admin, "sso works")
        narrow = sign_in(visit("#/settings/sign-in", LOOKS[1]))
        expect(narrow.locator(".entry-line")).to_contain_text("Redirect URI")
        assert check(admin, "providers-1440") + check(narrow, "providers-390") == []

        page = visit("sign-in-sso?code=old&state=old")
        expect(page.get_by_role("alert")).to_contain_text("did not begin in this tab")
        page.goto(f"{origin}/#/settings")
        # The provider's page names a style sheet in the internet.
        page.route(lambda url: not url.startswith("https://127.0.0.1:"), lambda route: route.abort())
        press(page, f"Sign in with {MARKUP}")
        press(page, "Deny")
        expect(page.get_by_role("alert")).to_contain_text("access_denied")
        assert check(page, "sign-in-providers") == []
        press(page, f"Sign in with {MARKUP}")
        page.fill("input[name=sub]", "u1")
        page.keyboard.press("Enter")
        expect(page.locator(".facts").first).to_contain_text("lin@sso")
    expect(page).to_have_url(f"{origin}/#/settings")
    expect(page.locator("main")).to_contain_text("The identity provider sso manages the second factor")
