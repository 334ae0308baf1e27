"""Sign-in, brand and account in the pages of the tenant portal, with its real process and a node on a fake host."""

from __future__ import annotations

import base64
import io
import time
from collections.abc import Iterator

import pytest
import segno
from playwright.sync_api import Browser, Page, expect

from girginosvm.features.access.auth.second_factor import totp
from tests.support.accessibility import LOOK_PARAMS
from tests.support.panel_sessions import choose, press
from tests.support.portal import PortalNode, run_portal
from tests.support.portal_pages import (
    MARKUP,
    PHONE,
    Look,
    Visits,
    add_customer,
    call,
    confirm,
    email_of,
    faults_of,
    line,
    portal_visits,
    refresh,
    send_form,
    set_password,
    sign_in_link,
    visit,
)
from tests.support.tenant_users import NEW_PASSWORD, PASSWORD

pytestmark = pytest.mark.web
BRAND = f"Bulut {MARKUP}"
# The lowest contrast, in both themes, of a link on the darkest surface and of the text on a button.
LOWEST_CONTRAST = """async (colour) => {
  const tokens = (await import("./brand.js")).accentTokens(colour);
  const surfaces = ["light", "dark"].map((scheme) => {
    const probe = document.body.appendChild(document.createElement("p"));
    probe.style.colorScheme = scheme;
    probe.style.color = "var(--press)";
    return getComputedStyle(probe).color.match(/\\d+/g).map(Number);
  });
  const parse = (rgb) => new axe.commons.color.Color(...rgb);
  const pairs = [0, 1].flatMap((n) => [
    [tokens["--accent"][n], surfaces[n]],
    [tokens["--accent"][n], tokens["--accent-tint"][n]],
    [tokens["--on-accent"][n], tokens["--accent-fill"][n]],
    [tokens["--on-accent"][n], tokens["--accent-fill-hover"][n]],
  ]);
  return Math.min(...pairs.map((pair) => axe.commons.color.getContrast(...pair.map(parse))));
}"""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PortalNode]:
    with run_portal(tmp_path_factory.mktemp("portal")) as node:
        segno.make_qr("logo").save(logo := io.BytesIO(), kind="png")
        brand = {"name": BRAND, "colour": "#ffd400", "support": "help@example.net"}
        call(node, "PATCH", "/v1/portal", logo=base64.b64encode(logo.getvalue()).decode(), **brand)
        node.wait_until(lambda: node.send("GET", "/v1/brand").json["name"], "the brand")
        yield node


@pytest.fixture
def visits(chromium: Browser, node: PortalNode) -> Iterator[Visits]:
    with portal_visits(chromium, node) as opened:
        yield opened


def expect_title(page: Page, text: str) -> None:
    expect(page.get_by_role("heading", level=1)).to_have_text(text)


def set_up_second_factor(page: Page) -> tuple[str, list[str]]:
    """Go on from the QR code. Returns the secret and the recovery codes."""
    secret = page.locator(".steps code").inner_text()
    send_form(page, code=totp.code_at(secret, int(time.time() * 1000) // totp.STEP_MS))
    codes = page.locator(".secret").inner_text().split()
    page.locator(".steps .primary").click()
    return secret, codes


def test_pages_have_name_logo_and_readable_colours_of_the_operator(visits: Visits) -> None:
    page = visits.open()
    expect(page).to_have_title(f"Sign in · {BRAND}")
    expect(page.locator(".brand")).to_have_text(BRAND)
    expect(page.locator(".brand img")).not_to_have_js_property("naturalWidth", 0)
    expect(page.get_by_role("link", name="help@example.net")).to_have_attribute("href", "mailto:help@example.net")
    expect(page.locator("[type=submit]")).to_have_css("background-color", "rgb(255, 212, 0)")
    assert faults_of(page, "sign-in") == []
    for colour in ("#ffffff", "#000000", "#777777", "#ffd400", "#0000ff", "#d50c2d", "#00ff00"):
        assert page.evaluate(LOWEST_CONTRAST, colour) >= 4.5, colour

    press(page, "Türkçe")
    press(page, "Açık ya da koyu")
    page.reload()
    expect_title(page, "Oturum aç")
    expect(page.locator("html")).to_have_attribute("data-theme", "dark")


def test_user_signs_in_changes_the_password_and_signs_out(visits: Visits, node: PortalNode) -> None:
    set_password(node, customer := add_customer(node))
    page = visits.open(f"{node.url}/#/account")
    send_form(page, email=f" {email_of(customer).title()} ", password="not the right one")
    expect(page.get_by_role("alert")).to_have_text("The e-mail address or the password is wrong.")
    send_form(page, password=PASSWORD)
    expect_title(page, "Account")
    assert page.evaluate("[document.cookie, {...localStorage}, {...sessionStorage}]") == ["", {}, {}]

    press(line(page, "Password"), "Change…")
    send_form(page, current="not the right one", new=NEW_PASSWORD, repeated=NEW_PASSWORD + "s")
    expect(page.get_by_role("alert")).to_have_text("The two passwords are different.")
    expect(page.locator("[name=repeated]")).to_be_focused()
    send_form(page, repeated=NEW_PASSWORD)
    expect(page.get_by_role("alert")).to_have_text("Your current password is wrong.")
    confirm(page, "Your password was changed.", current=PASSWORD)

    press(page, "Sign out")
    expect_title(page, "Sign in")
    page.reload()
    send_form(page, email=email_of(customer), password=NEW_PASSWORD)
    expect_title(page, "Account")

    set_password(node, customer)
    refresh(page)
    expect(page.get_by_role("alert")).to_contain_text("Your session has ended.")


@pytest.mark.parametrize("look", LOOK_PARAMS)
def test_user_gives_the_password_again_and_ends_another_session(visits: Visits, node: PortalNode, look: Look) -> None:
    set_password(node, customer := add_customer(node))
    other = visits.enter(customer)
    page = visits.enter(customer, "account/sessions", look)
    expect(page.locator(".rows > li")).to_have_count(2)
    assert faults_of(page, "sessions") == []
    # The test cannot wait until the sign-in is five minutes old.
    refusal = {"status": 403, "json": {"code": "identity-unconfirmed", "detail": "enter your password again"}}
    page.route("**/v1/sessions/*", lambda route: route.fulfill(**refusal), times=1)
    page.locator(".rows > li button").click()
    expect(page.locator("dialog")).to_be_visible()
    send_form(page, password="not the right one")
    expect(page.locator("dialog").get_by_role("alert")).to_be_visible()
    assert faults_of(page, "confirmation") == []
    send_form(page, password=PASSWORD)
    expect(page.locator(".rows > li")).to_have_count(1)
    refresh(other)
    expect(other.get_by_role("alert")).to_contain_text("Your session has ended.")
    visit(page, "activity/account")
    expect(page.locator(".rows > li").first).to_contain_text(email_of(customer))
    assert faults_of(page, "account-activity") == []


def test_user_of_two_customers_chooses_one(visits: Visits, node: PortalNode) -> None:
    first, second = add_customer(node), add_customer(node)
    set_password(node, first)
    call(node, "POST", f"/v1/customers/{second}/users", email=email_of(first), password=PASSWORD)
    page = visits.open()
    send_form(page, email=email_of(first), password=PASSWORD)
    page.get_by_label(second).check()
    send_form(page)
    expect(page.locator(".top .tools")).to_contain_text(second)


def test_second_factor_is_asked_for_after_a_password_and_after_a_link(visits: Visits, node: PortalNode) -> None:
    set_password(node, customer := add_customer(node))
    page = visits.enter(customer, "account")
    press(page, "Set up…")
    send_form(page, password=PASSWORD)
    expect(page.locator(".qr")).not_to_have_js_property("naturalWidth", 0)
    assert faults_of(page, "second-factor") == []
    secret, codes = set_up_second_factor(page)
    expect(line(page, "Second factor")).to_contain_text(f"Recovery codes left: {len(codes)}")

    press(page, "Sign out")
    send_form(page, email=email_of(customer), password=PASSWORD)
    send_form(page, code="12345")
    expect(page.get_by_role("alert")).to_contain_text("This code is wrong or already used.")
    code = totp.code_at(secret, int(time.time() * 1000) // totp.STEP_MS + 1)  # the present one is used up
    send_form(page, code=f"{code[:3]} {code[3:]}")
    expect_title(page, "Account")

    page.goto(sign_in_link(node, customer))
    press(page, "Use a recovery code")
    send_form(page, code=codes[0])
    expect(page.locator(".places")).to_be_visible()
    visit(page, "account")
    press(page, "Remove…")
    confirm(page, "The second factor was removed.", password=PASSWORD, code=codes[1])


def test_required_second_factor_comes_before_all_pages(visits: Visits, node: PortalNode) -> None:
    customer = add_customer(node, require_second_factor=True)
    page = visits.open(look=PHONE)
    expect_title(page, "Oturum aç")
    assert faults_of(page, "sign-in") == []
    page.goto(sign_in_link(node, customer))
    expect_title(page, "İkinci faktörü kurun")
    send_form(page)
    expect(page.locator(".qr")).to_be_visible()
    assert faults_of(page, "second-factor") == []
    set_up_second_factor(page)
    expect_title(page, "Sanal makineleriniz")


def test_link_leaves_the_address_and_its_second_use_ends_no_session(visits: Visits, node: PortalNode) -> None:
    page = visits.enter(add_customer(node))
    page.goto(link := sign_in_link(node, other := add_customer(node)))
    expect(page.locator(".top .tools")).to_contain_text(other)
    assert page.url == f"{node.url}/#/vms"

    # The back button of the browser opens the link again.
    page.goto(link)
    expect(page.get_by_role("alert")).to_contain_text("This link has expired or was already used.")
    press(page, f"Continue as {email_of(other)}")
    expect_title(page, "Your VMs")


def test_owner_invites_a_user_changes_the_role_and_removes_the_user(visits: Visits, node: PortalNode) -> None:
    owner = visits.enter(add_customer(node), "account/users")
    press(owner, "Invite…")
    send_form(owner, email="bora")
    expect(owner.locator("[name=email]")).to_have_attribute("aria-invalid", "true")
    assert faults_of(owner, "invite") == []
    send_form(owner, email="bora@example.org ")
    guest = visits.open(owner.locator(".secret").inner_text(), PHONE)
    owner.keyboard.press("Escape")
    expect(line(owner, "bora")).to_contain_text("Member · Invited")

    send_form(guest, new="kısa", repeated="kısa")
    expect(guest.get_by_role("alert")).to_contain_text("12 karakterden kısa")
    assert faults_of(guest, "invitation") == []
    send_form(guest, new=PASSWORD, repeated=PASSWORD)
    guest.get_by_role("link", name="Hesap").click()
    expect(guest.locator(".tabs a")).to_have_text(["Profil", "Oturumlar", "SSH anahtarları", "API token'ları"])
    expect(guest.locator(".facts")).to_contain_text("Üye")
    assert faults_of(guest, "account") == []

    choose(line(owner, "bora"), "Change role…")
    owner.get_by_label("Reader").check()
    confirm(owner, "Saved.")
    expect(line(owner, "bora")).to_contain_text("Reader")
    assert faults_of(owner, "users") == []
    choose(line(owner, "bora"), "Remove…")
    confirm(owner, "bora@example.org was removed.", typed="Bora@example.org ")
    expect(line(owner, "bora")).to_have_count(0)


def test_token_works_until_it_is_deleted(visits: Visits, node: PortalNode) -> None:
    page = visits.enter(add_customer(node, "member"), "account/tokens")
    press(page, "Create token…")
    expect(page.locator(".choice b")).to_have_text(["Reader", "Member"])
    send_form(page, name="backup-script")
    header = {"Authorization": f"Bearer {page.locator('.secret').inner_text()}"}
    assert node.send("GET", "/v1/auth/whoami", headers=header).json["role"] == "reader"
    page.keyboard.press("Escape")

    choose(line(page, "backup-script"), "Delete…")
    send_form(page, typed="backup")
    expect(page.get_by_role("alert")).to_contain_text("Nothing was changed.")
    confirm(page, "backup-script was deleted.", typed="backup-script")
    assert node.send("GET", "/v1/auth/whoami", headers=header).status == 401
