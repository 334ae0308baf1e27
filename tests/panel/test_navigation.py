"""The entries of the navigation, their tabs, the addresses of earlier releases, and the page of a project."""

from __future__ import annotations

from typing import Any

import pytest
from playwright.sync_api import Page, expect

from tests.support.accessibility import check
from tests.support.panel_sessions import press, send_dialog, submit, unfold

pytestmark = pytest.mark.web
ENTRIES = "overview alerts machines nodes network storage images replicas backups projects activity settings"
VM_TABS = """summary console serial graphs disks network traffic firewall snapshots backups exports schedules devices
    start-order availability history"""
# The addresses of 0.4.0, by the entry that they belong to today. ">" leads to today's address, if that is another.
RELEASED = {
    "overview": "overview",
    "alerts": "alerts alerts/silences alerts/rules alerts/channels",
    "machines": "machines machines/new machines/imports machines/imports/new machines/snapshots machines/schedules",
    "nodes": """nodes nodes/n2 nodes/n2/log nodes/n2/evacuation cluster cluster/install cluster/selftest cluster/join
        cluster/witness placement placement/balance racks racks/devices racks/cables updates updates/hosts""",
    "network": """network network/new network/vpc/new network/groups network/groups/new network/history network/hosts
        customers/rdns>network/rdns""",
    "storage": """storage storage/new storage/empty/new storage/ceph/new storage/nfs/new storage/kept storage/disks
        storage/health storage/health/n1""",
    "images": "images images/new images/upload images/url plans plans/new settings/plans/new>plans/new",
    "replicas": "replicas replicas/nodes replicas/memory replicas/decisions replicas/settings",
    "backups": """backups backups/status backups/report backups/policies backups/destinations backups/center
        backups/deleted backups/restored backups/site>backups/settings backups/key>backups/settings""",
    "projects": "customers/projects>projects customers/offers>offers settings/access>access",
    "customers": "customers customers/portal customers/mail customers/maintenance",
    "activity": "operations events",
    "settings": """settings settings/users settings/users/new settings/tokens settings/tokens/new settings/ssh-keys
        settings/sign-in settings/modules""",
}


@pytest.fixture
def vm_count() -> int:
    return 6


def visit(page: Page, path: str) -> str:
    """Open an address, wait for its page, and return the address that the browser then has."""
    page.evaluate(
        "path => new Promise((done) => { addEventListener('hashchange', () => done(), { once: true });"
        " location.hash = `#/${path}`; })",
        path,
    )
    page.wait_for_selector(".module-loading", state="detached")
    return page.url.partition("#/")[2]


def entries(page: Page, selector: str = "") -> list[str]:
    return page.locator(f".nav-list a{selector}:visible").evaluate_all("links => links.map((a) => a.dataset.place)")


def test_each_released_address_opens_its_page_in_its_entry(open_page: Any, daemon: Any) -> None:
    page = open_page("#/nodes")
    for entry, addresses in RELEASED.items():
        for old, _, new in (address.partition(">") for address in addresses.split()):
            assert (visit(page, old), entries(page, "[aria-current]")) == (new or old, [entry])
            assert page.locator(".load-failure").count() == 0, old
    assert visit(page, "customers/projects?q=x") == "projects?q=x"
    vm = next(vm["id"] for vm in daemon.items("/v1/vms") if vm["state"] == "running")
    for tab in VM_TABS.split()[1:]:
        assert visit(page, f"machines/{vm}/{tab}").startswith(f"machines/{vm}/")
        expect(page.locator(".detail .tabs [aria-current]").first).not_to_have_text("Summary")


def test_address_opens_the_same_page_from_the_list_of_its_section(open_page: Any) -> None:
    page = open_page("#/overview")
    paths = [address.rpartition(">")[2] for addresses in RELEASED.values() for address in addresses.split()]
    for path in (path for path in paths if "/" in path):
        titles = []
        for start in ("operations", path.partition("/")[0]):
            visit(page, start)
            visit(page, path)
            titles.append(page.title())
        assert titles[0] == titles[1], path


def test_tabs_of_an_entry_keep_their_keys_and_are_found(open_page: Any) -> None:
    page = open_page("#/nodes", user="viewer")
    tabs = page.locator(".tabbed-header .tab")
    expect(tabs).to_have_text(["Nodes", "Cluster", "Placement", "Updates", "Racks"])
    for key, title, tab in (("c", "Nodes", "Cluster"), ("p", "Images", "Plans"), ("e", "Activity", "Events")):
        page.keyboard.type(f"g{key}")
        expect(page.locator(".tabbed-header [aria-current]")).to_have_text(tab)
        expect(page.locator("h1")).to_have_text(title)
        assert check(page, f"tabs-{key}") == []
    page.keyboard.press("Control+k")
    page.keyboard.type("placement")
    page.get_by_role("option", name="Placement Nodes").click()
    expect(page.locator("main .views .tab")).to_have_text(["Rules", "Balancing"])
    visit(page, "projects")
    expect(tabs).to_have_text(["Projects", "Offers"])
    visit(page, "backups")
    expect(tabs).to_have_text(["Backups", "Policies", "Destinations", "Settings"])


@pytest.mark.parametrize("node_count", [1])
def test_first_customer_adds_its_entry_and_gets_a_quota_that_fits(open_page: Any, daemon: Any) -> None:
    page = open_page()
    assert entries(page) == ENTRIES.split()
    page.keyboard.press("Control+k")
    page.keyboard.type("create customer")
    page.get_by_role("option", name="Create customer").click()
    page.check("dialog [name=self_service]")
    submit(page, name="acme", email="ops@acme.example")
    expect(page.locator("h1")).to_have_text("acme")
    limits = {line["resource"]: line["limit"] for line in daemon.send("GET", "/v1/quota?customer=acme")["items"]}
    # The node has 256 GiB of memory and 2 TiB of storage, less than the default quota.
    assert (limits["vms"], limits["memory"], limits["disk"]) == (25, 64 << 30, 512 << 30)
    visit(page, "overview")
    expect(page.locator(".nav-list [data-place=customers]")).to_be_visible()


def test_project_has_its_members_quota_offers_and_vms(open_page: Any, daemon: Any) -> None:
    for name in ("new", "other"):  # "new" is also the end of the address of a form
        daemon.post("/v1/projects", name=name)
        daemon.create_vm(f"{name}-web", project=name)
    daemon.post("/v1/offers", plans=["vds-2"], projects=["other"])
    page = open_page()
    visit(page, "projects")
    page.get_by_role("link", name="new", exact=True).click()
    press(page, "Grant a role…")
    page.select_option("dialog [name=who]", "viewer@example.org")
    page.select_option("dialog [name=role]", "operator")
    send_dialog(page)
    press(page.locator("dialog", has_text="only what is offered"), "Add offer")
    page.check("dialog [name=plans][value=vds-1]")
    submit(page)
    expect(page.locator(".entry-line .name b")).to_have_text(["viewer@example.org", "vds-1", "new-web"])
    expect(page.locator(".quota")).to_contain_text("VMs (1 in use)")
    assert check(page, "project") == []


def test_forms_of_backups_fold_their_rare_fields_until_one_has_an_error(open_page: Any) -> None:
    page = open_page()
    rows = page.locator("dialog .row:visible")
    visit(page, "backups/destinations")
    press(page, "Add destination")
    page.get_by_role("menuitem", name="S3…").click()
    expect(rows).to_have_count(4)
    page.route("**/v1/backup-destinations", lambda route: route.fulfill(json={"name": "vm-backups", "nodes": []}))
    with page.expect_request("**/v1/backup-destinations") as request:
        submit(page, url="https://s3.example.org", bucket="vm.backups", access_key="key", secret_key="secret")
    assert request.value.post_data_json["name"] == "vm-backups"

    page.route(
        "**/v1/backup-destinations?*", lambda route: route.fulfill(json={"items": [{"name": "nas"}], "next": ""})
    )
    visit(page, "backups")
    expect(page.locator(".empty")).to_contain_text("A policy makes backups regularly.")
    visit(page, "backups/policies")
    press(page, "Create policy…")
    expect(rows).to_have_count(6)
    expect(page.locator("#s-destination")).to_contain_text("The policy keeps 7 daily, 4 weekly")
    unfold(page)
    page.fill("dialog [name=keep_daily]", "many")
    unfold(page)
    expect(rows).to_have_count(6)
    send_dialog(page)
    expect(page.locator("#e-keep_daily")).to_be_visible()
