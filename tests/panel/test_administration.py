"""The settings, the search for pages and actions, and rare tasks of operators, in the panel of a real node."""

from __future__ import annotations

import csv
import hashlib
import ssl
import tarfile

import pytest
from playwright.sync_api import expect

from tests.support.accessibility import LOOK_PARAMS, check
from tests.support.file_server import file_server
from tests.support.lab.image_mirror import create_mirror
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import (
    PASSWORD,
    add_users,
    choose,
    expect_toast,
    panel_sessions,
    press,
    send_dialog,
    submit,
)

pytestmark = pytest.mark.web


@pytest.fixture(scope="module")
def mirror(tmp_path_factory):
    directory = tmp_path_factory.mktemp("mirror")
    image = create_qcow2(directory / "source.qcow2")
    key = create_mirror(directory, dict.fromkeys(("almalinux-10", "debian-13", "stalled", "tiny"), image))
    with file_server(directory) as url:
        yield url, key


@pytest.fixture(scope="module")
def node(tmp_path_factory, mirror):
    root, (url, key) = tmp_path_factory.mktemp("administration"), mirror
    with Node(root, GIRGINOSVM_IMAGE_MIRROR=url, GIRGINOSVM_IMAGE_TRUST_KEY=str(key)) as node:
        add_users(node.ready())
        node.upload_image("tiny", create_qcow2(root / "image.qcow2"))
        node.call("POST", "/v1/networks", {"name": "lan", "bridge": "br0", "cidr": "203.0.113.0/24"})
        node.call("POST", "/v1/customers", {"name": "acme", "email": "it@acme.example"})
        for name, options in (("web010", {"network": "lan"}), ("web01", {"firmware": "uefi", "start": False})):
            created = node.call("POST", "/v1/vms", {"name": name, "image": "tiny", "memory_mb": 128, **options})
            node.wait_for(f"/v1/operations/{created['operation']}", lambda operation: operation["state"] == "done")
        yield node


@pytest.fixture
def open_panel(chromium, node):
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def visit(page, address):
    page.evaluate("(address) => { location.hash = address }", address)


def search(page, text, first):
    """Open the first result of the palette, once that has this text."""
    page.keyboard.press("Control+k")
    page.locator(".palette input").fill(text)
    expect(page.get_by_role("option").first).to_contain_text(first)
    page.keyboard.press("Enter")


def save(page, button, scope=None):
    with page.expect_download() as download:
        press(scope or page, button)
    return download.value.path()


def has_event(node, kind):
    return node.wait_for(f"/v1/events?filter=kind~{kind}", lambda events: events["items"])


def test_palette_finds_pages_and_actions_in_both_languages(open_panel, node):
    page = open_panel("#/overview")
    search(page, "users", "UsersSettings")
    expect(page.locator(".tab[aria-current]")).to_have_text("Users")
    search(page, "snapshot web01", "Create snapshot web01")
    submit(page, name="before")
    node.wait_for("/v1/vms/web01/snapshots", lambda snapshots: snapshots["items"])  # not of web010
    press(page, "Türkçe")
    expect(page.locator("h1")).to_have_text("Ayarlar")
    search(page, "kullanicilar", "Kullanıcılar")
    search(page, "API tokens", "Ayarlar")
    search(page, "console web01", "Konsol web01")
    expect(page).to_have_url(
        f"{page.url.partition('#')[0]}#/machines/{node.call('GET', '/v1/vms/web01')['id']}/console"
    )


def test_palette_offers_no_longer_name_in_place_of_the_typed_one(open_panel):
    page = open_panel("#/overview")
    page.keyboard.press("Control+k")
    page.locator(".palette input").fill("console web0")
    expect(page.get_by_role("option").filter(has_text="Console")).to_have_count(2)
    page.locator(".palette input").fill("console web01")
    expect(page.get_by_role("option").filter(has_text="Console")).to_have_count(1)


def test_palette_offers_migration_in_a_cluster(open_page):
    page = open_page()
    search(page, "migrate crm", "crm-00")
    expect(page.locator("dialog[open] pre").first).to_contain_text("girginosvm vm migrate")


def test_viewer_gets_only_the_tabs_and_tasks_of_that_role(open_panel):
    page = open_panel("#/settings", "viewer")
    expect(page.locator("main .tab")).to_have_text(["General", "SSH keys", "Sign-in", "Safeguards", "Modules"])
    page.keyboard.press("Control+k")
    page.locator(".palette input").fill("download")
    expect(page.get_by_role("option")).to_have_text(["Download the CA certificate"])
    page.keyboard.press("Escape")
    visit(page, "#/settings/users")
    expect(page.locator("main")).to_contain_text("Only administrators")


def test_administrator_unlocks_disables_and_enables_a_user(open_panel, node):
    node.call("POST", "/v1/users", {"email": "ada@example.org", "password": PASSWORD, "role": "viewer"})
    page = open_panel("#/settings/users")
    line = page.locator(".entry-line", has_text="ada@example.org")
    choose(line, "Unlock")
    submit(page)
    has_event(node, "user.unlock")
    choose(line, "Password")
    page.locator("#f-must_change").uncheck()
    submit(page, password="a password for Ada")
    expect(line).to_contain_text("0 sessions")
    choose(line, "Disable")
    submit(page)
    expect(line).to_contain_text("Disabled")
    choose(line, "Enable")
    expect(line).not_to_contain_text("Disabled")


def test_administrator_downloads_ca_bundle_zone_and_usage(open_panel, node):
    page = open_panel("#/settings")
    pem = (node.root / "var/lib/girginosvm/pki/ca.crt").read_text()
    assert save(page, "Download the CA certificate").read_text() == pem
    fingerprint = hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).digest().hex(":").upper()
    expect(page.locator(".cluster-ca")).to_contain_text(fingerprint)

    visit(page, "#/cluster")
    with tarfile.open(save(page, "Download support bundle")) as bundle:
        assert {"nodes.json", "manifest.json"} <= {name.rpartition("/")[2] for name in bundle.getnames()}

    address = node.call("GET", "/v1/vms/web010")["addresses"][0]
    node.call("POST", "/v1/vms/web010/reverse-names", {"address": address, "name": "mail.example.org"})
    visit(page, "#/network/rdns")
    press(page, "Zone file")
    page.fill("[name=cidr]", "203.0.113.0/24")
    assert "mail.example.org." in save(page, "Download", page.locator("dialog")).read_text()
    press(page, "Zone file")
    page.fill("[name=cidr]", address)
    page.fill("[name=zone]", "rev.example.net")
    assert ".rev.example.net. IN PTR mail." in save(page, "Download", page.locator("dialog")).read_text()

    node.call("POST", "/v1/projects", {"name": "shop", "customer": "acme"})
    node.call("POST", "/v1/vms/web010/settings", {"project": "shop", "external_id": '=1,"2"'})
    visit(page, "#/customers/acme")
    rows = csv.DictReader(save(page, "Download the intervals").read_text().splitlines())
    assert ("web010", '\'=1,"2"') in [(row["name"], row["external_id"]) for row in rows]


def test_operator_verifies_events_and_applies_a_firewall(open_panel, node):
    page = open_panel("#/events", "operator")
    press(page, "Verify log")
    expect(page.locator("dialog")).to_contain_text("The event log was not altered")
    page.keyboard.press("Escape")
    vm = node.call("GET", "/v1/vms/web010")["id"]
    visit(page, f"#/machines/{vm}/firewall")
    press(page, "Apply again")
    page.get_by_label("End all open connections").check()
    with page.expect_response("**/firewall/apply") as answer:
        submit(page)
    assert answer.value.request.post_data_json == {"end_connections": True}
    node.call("POST", f"/v1/vms/{vm}/api-access", {})
    visit(page, "#/network/groups")
    press(page, "Access to the API")
    expect(page.locator("dialog a")).to_have_text("web010")


@pytest.mark.soak
def test_administrator_resets_uefi_variables(open_panel, node):
    """Fails if the dialog does not close, or if the event of the completed reset does not follow within 90 s."""
    page = open_panel(f"#/machines/{node.call('GET', '/v1/vms/web01')['id']}")
    choose(page, "Reset UEFI variables")
    submit(page)
    node.wait_for("/v1/events?filter=kind=vm.uefi-reset", lambda events: events["items"])


def test_administrator_imports_and_changes_networks(open_panel, node):
    page = open_panel("#/network")
    press(page, "Import")
    send_dialog(page, document="- name: Not Valid")
    expect(page.locator("dialog .form-error")).to_be_visible()
    document = b"- {name: extra, kind: routed, bridge: br-extra, addresses: [198.51.100.7]}"
    page.set_input_files("dialog [type=file]", {"name": "n.yaml", "mimeType": "text/plain", "buffer": document})
    expect(page.locator("[name=document]")).to_have_value(document.decode())
    submit(page)
    page.get_by_role("link", name="extra").click()
    press(page, "Edit")
    page.select_option("#f-firewall", "web")
    submit(page, add_addresses="198.51.100.9")
    network = node.call("GET", "/v1/networks/extra")
    assert (network["firewall"], network["addresses"]) == ("web", ["198.51.100.7", "198.51.100.9"])


def test_images_come_from_the_catalogue_and_from_a_url(open_panel, node, mirror):
    page = open_panel("#/images/new")
    expect(page.locator(".catalogue li", has_text="tiny")).to_contain_text("in the cluster")
    page.get_by_role("radio", name="debian-13").check()
    press(page, "Download debian-13")
    node.wait_for("/v1/images/debian-13", lambda image: image.get("state") == "ready")

    page.get_by_role("link", name="Add from URL").click()
    page.fill("#f-url", f"{mirror[0]}/missing.iso")
    page.keyboard.press("Enter")
    expect(page.get_by_role("alert").first).to_contain_text("status 404")
    page.fill("#f-url", f"{mirror[0]}/almalinux-10.qcow2?from=panel")
    page.keyboard.press("Enter")
    expect_toast(page, "The image almalinux-10 is ready")


@pytest.mark.soak
def test_operator_gives_up_an_operation_that_never_ends(open_panel, node):
    download = node.call("POST", "/v1/images/pull", {"name": "stalled"})
    page = open_panel(f"#/operations/{download['operation']}", "operator")
    press(page, "Mark as failed")
    submit(page)
    assert node.call("GET", f"/v1/operations/{download['operation']}")["state"] == "failed"


@pytest.mark.parametrize("look", LOOK_PARAMS)
def test_pages_are_accessible(open_panel, look):
    page, violations = open_panel("#/overview", look=look), []
    ready = {
        "settings": ".cluster-ca h2",
        "settings/users": ".entry-line",
        "plans": ".plan-line",
        "images/new": ".catalogue li",
        "images/url": "#f-url",
    }
    for address, selector in ready.items():
        visit(page, f"#/{address}")
        page.wait_for_selector(selector)
        violations += check(page, f"administration-{address.replace('/', '-')}-{look[0]}")
    assert violations == []
