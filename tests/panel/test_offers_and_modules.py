"""Modules, offers, enforced groups and reverse DNS in the panel of a real node."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.support.accessibility import LOOKS, check
from tests.support.licences import PUBLIC_KEY, licence_file
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import MARKUP, add_users, choose, panel_sessions, press, send_dialog, submit

pytestmark = pytest.mark.web


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Node(root := tmp_path_factory.mktemp("offers")) as node:
        add_users(node.ready())
        node.upload_image("tiny", create_qcow2(root / "image.qcow2"))
        node.call("POST", "/v1/customers", {"name": "acme", "email": "it@acme.example"})
        yield node


@pytest.fixture
def open_panel(chromium, node):
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def line_of(page, text):
    return page.locator(".entry-line", has_text=text)


def send_file(page, text):
    page.set_input_files("dialog [type=file]", {"name": "file", "mimeType": "text/plain", "buffer": text.encode()})
    send_dialog(page)


def test_administrator_licenses_and_disables_modules(open_panel, node):
    page = open_panel("#/settings")
    page.get_by_role("link", name="Modules").click()
    choose(page.locator(".section-head"), "Set the vendor's key")
    send_file(page, PUBLIC_KEY)
    expect(line_of(page, "ha-vm")).to_contain_text("it has no licence")
    choose(line_of(page, "ha-vm"), "Install licence")
    send_file(page, licence_file("ha-vm"))
    expect(page.locator("dialog")).to_contain_text("the licence is for the cluster c1")
    cluster = node.call("GET", "/v1/membership")["cluster"]
    send_file(page, licence_file("ha-vm", cluster=cluster, licensee=MARKUP, expires="2099-12-31"))
    expect(line_of(page, "ha-vm")).to_contain_text(f"{MARKUP} · until 2099-12-31")
    choose(line_of(page, "converter"), "Disable")
    submit(page)
    expect(line_of(page, "converter")).to_contain_text("Disabled")
    narrow = open_panel("#/settings/modules", "viewer", LOOKS[1])
    expect(line_of(narrow, "vpc")).to_contain_text("lisansı yok")
    assert check(page, "modules-1440") + check(narrow, "modules-390") == []


def test_first_grant_leads_to_an_offer_of_several_objects_to_several_projects(open_panel, node):
    for project in ("shop", "blog"):
        node.call("POST", "/v1/projects", {"name": project})
    node.call("POST", "/v1/tokens", {"name": "ci", "role": "none"})
    page = open_panel("#/access")
    press(page, "Grant a role…")
    page.select_option("dialog [name=project]", "shop")
    page.select_option("dialog [name=who]", label="API token ci")
    send_dialog(page)
    expect(page.locator("dialog[open]")).to_contain_text("only what is offered to its project")
    violations = check(page, "grant-reach")
    press(page, "Add offer")
    for field, name in (("networks", "default"), ("pools", "default"), ("projects", "blog")):
        page.check(f"dialog [name={field}][value={name}]")
    violations += check(page, "offer-several")
    submit(page)
    offers = {(each["kind"], each["project"]) for each in node.call("GET", "/v1/offers")["items"]}
    assert offers == {(kind, project) for kind in ("network", "pool") for project in ("shop", "blog")}
    narrow = open_panel("#/offers", "admin", LOOKS[1])
    press(narrow, "Seçenek ekle")
    narrow.wait_for_selector("dialog [name=projects]")
    violations += check(narrow, "offer-dialog-390")
    page = open_panel("#/offers")
    for left in (3, 2, 1, 0):
        line_of(page, "Project ").first.get_by_role("button").click()
        submit(page)
        expect(line_of(page, "Project ")).to_have_count(left)
    assert violations == []


def test_administrator_offers_an_image_and_enforces_a_group(open_panel, node):
    node.call("POST", "/v1/security-groups", {"name": "no-smtp", "rules": []})
    page = open_panel("#/offers")
    press(page, "Add offer")
    page.check("dialog [name=images][value=tiny]")
    page.check("dialog [name=customers][value=acme]")
    assert check(page, "offer-dialog") == []
    submit(page)
    expect(line_of(page, "tiny")).to_contain_text("acme")
    press(page, "Enforce no-smtp")
    submit(page, **{"except": "acme"})
    expect(line_of(page, "no-smtp")).to_contain_text("all customers except acme")
    narrow = open_panel("#/offers", "admin", LOOKS[1])
    expect(narrow.locator(".entry-line")).to_have_count(2)
    assert check(page, "offers-1440") + check(narrow, "offers-390") == []
    for button in ("Withdraw tiny", "Stop enforcing no-smtp"):
        press(page, button)
        submit(page)
    expect(page.locator(".entry-line")).to_contain_text(["Not enforced"])
    assert node.call("GET", "/v1/offers")["items"] == []


def test_operator_sets_and_deletes_a_reverse_name(open_panel, node):
    node.call("POST", "/v1/networks", {"name": "lan", "bridge": "br0", "cidr": "192.0.2.0/24", "gateway": "192.0.2.1"})
    node.call("POST", "/v1/vms", {"name": "mail", "image": "tiny", "network": "lan", "memory_mb": 64})
    page = open_panel("#/machines", "operator")
    expect(page.locator("main")).to_contain_text("mail")
    page.evaluate("location.hash = '#/network/rdns'")
    press(page, "Set name")
    submit(page, name="Mail.Example.com")
    expect(line_of(page, "mail.example.com")).to_contain_text("192.0.2.")
    assert check(page, "rdns-1440") == []
    choose(line_of(page, "mail.example.com"), "Delete")
    submit(page)
    expect(page.locator("main")).to_contain_text("No address has a reverse DNS name")
