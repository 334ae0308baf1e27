"""VMs and what belongs to them in the pages of the tenant portal, with its real process and a node on a fake host."""

from __future__ import annotations

import re
import time
import zlib
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect

from girginosvm.features.monitoring.metrics import history_files
from girginosvm.features.monitoring.metrics.requests import Load
from tests.support.accessibility import check
from tests.support.node_processes import create_qcow2
from tests.support.panel_sessions import choose, press
from tests.support.portal import PortalNode, run_portal
from tests.support.portal_pages import (
    DESKTOP,
    MARKUP,
    PHONE,
    Look,
    Visits,
    add_customer,
    call,
    confirm,
    dismiss,
    email_of,
    faults_of,
    line,
    portal_visits,
    read_disk,
    refresh,
    send_form,
    sign_in_link,
    suspend,
    visit,
    write_disk,
)

pytestmark = pytest.mark.web
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl ada@laptop"
PLANS = {"small": (1, 256, 1), "medium": (2, 512, 2), "large": (4, 1024, 4)}
OTHER_LOOKS = [
    pytest.param(look, marks=pytest.mark.soak) for look in ((1440, "dark", "tr-TR"), (390, "light", "en-US"))
]
TABS = ("console", "graphs", "network", "firewall", "snapshots", "backups", "manage", "availability", "activity")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PortalNode]:
    """A node that offers three plans, two images, a network and a backup destination to all customers."""
    with run_portal(tmp_path_factory.mktemp("portal")) as node:
        for name in ("alma", "debian"):
            node.upload_image(name, create_qcow2(node.root / f"{name}.qcow2"))
        for name, (vcpu, memory_mb, disk_gb) in PLANS.items():
            call(node, "POST", "/v1/plans", name=name, vcpu=vcpu, memory_mb=memory_mb, disk_gb=disk_gb)
        addresses = {"cidr": "192.0.2.0/24", "gateway": "192.0.2.1", "cidr6": "2001:db8:1::/64"}
        call(node, "POST", "/v1/networks", name="public", bridge="br-public", vlan=4001, **addresses)
        share = str(tmp_path_factory.mktemp("share"))
        call(node, "POST", "/v1/backup-destinations", name="nas", kind="local", path=share)
        offers = {"plans": list(PLANS), "images": ["alma", "debian"], "networks": ["public"], "destinations": ["nas"]}
        call(node, "POST", "/v1/offers", **offers)
        call(node, "PATCH", "/v1/portal", name="Example Cloud", colour="#0f766e", support="help@example.net")
        yield node


@pytest.fixture
def visits(chromium: Browser, node: PortalNode) -> Iterator[Visits]:
    with portal_visits(chromium, node) as opened:
        yield opened


def create_vm(node: PortalNode, customer: str, name: str) -> str:
    """Create a VM as an operator, and return its ID."""
    body = {"name": name, "project": customer, "image": "alma", "plan": "small", "network": "public"}
    return str(call(node, "POST", "/v1/vms", **body)["vm"])


def open_vm(visits: Visits, node: PortalNode, name: str, tab: str = "", **settings: Any) -> tuple[Page, str]:
    """Open a VM of a new customer. Returns the page and the ID of the VM."""
    customer = add_customer(node, **settings)
    vm = create_vm(node, customer, name)
    return visits.enter(customer, f"vms/{vm}/{tab}"), vm


def expect_state(page: Page, state: str) -> None:
    expect(page.locator(".vm-name .badge")).to_have_text(state)


def test_vm_is_created_resized_and_deleted_within_the_quota(visits: Visits, node: PortalNode) -> None:
    customer = add_customer(node, self_service=True)
    call(node, "PATCH", "/v1/quotas", customer=customer, vcpu=2)
    page = visits.enter(customer)
    page.get_by_role("link", name="Create VM").click()
    expect(page.locator(".choice:has(:disabled)")).to_have_text(re.compile("^large.*Exceeds your quota: vCPUs$"))
    page.get_by_label("debian").check()
    send_form(page, name="Dükkan")
    expect(page.locator("[name=name]")).to_have_attribute("aria-invalid", "true")
    send_form(page, name="shop", ssh_keys="my key")
    expect(page.locator("[name=ssh_keys]")).to_have_attribute("aria-invalid", "true")
    send_form(page, ssh_keys=f"{KEY}\n")
    dismiss(page, "shop is ready.")
    expect_state(page, "Running")
    vm = call(node, "GET", "/v1/vms/shop")
    assert (vm["project"], vm["image"], vm["vcpu"]) == (customer, "debian", 1)

    page.get_by_role("link", name="Manage").click()
    press(line(page, "Plan"), "Change…")
    page.get_by_label("Reboot now").check()
    confirm(page, "shop has rebooted.")
    press(page, "Enlarge…")
    confirm(page, "The disk of shop was enlarged.")
    vm = call(node, "GET", "/v1/vms/shop")
    assert (vm["vcpu"], vm["disks"][0]["size_gb"]) == (2, 2)
    visit(page, "quota")
    expect(page.locator(".meters li", has_text="vCPUs")).to_contain_text("2 of 2Used up")
    visit(page, "create")
    expect(page.locator(".status-note")).to_contain_text("No plan fits into your quota.")
    expect(page.locator("[type=submit]")).to_have_count(0)

    visit(page, f"vms/{vm['id']}/manage")
    press(page, "Delete…")
    confirm(page, "shop was deleted.", typed="shop")
    expect(page.get_by_role("heading", level=2)).to_have_text("No VMs yet")
    visit(page, f"vms/{vm['id']}")
    expect(page.get_by_role("heading", level=2)).to_have_text("This VM does not exist")


def test_link_opens_a_vm_whose_console_follows_its_power(visits: Visits, node: PortalNode) -> None:
    vm = create_vm(node, customer := add_customer(node), "power")
    page = visits.open(sign_in_link(node, customer, vm=vm))
    page.get_by_role("link", name="Open console").click()
    console = page.frame_locator(".console-frame")
    console.get_by_role("button", name="Serial").click()
    expect(console.get_by_role("status")).to_have_text("Connected")
    console.locator(".xterm-helper-textarea").press_sequentially("çay <b>")
    expect(console.locator(".xterm-rows")).to_contain_text("çay <b>")

    press(page, "Shut down…")
    confirm(page, "power has shut down.")
    expect_state(page, "Off")
    console.get_by_role("button", name="Serial").click()
    expect(console.get_by_role("alert")).to_contain_text("The VM is off.")
    press(page, "Start")
    expect(console.get_by_role("status")).to_have_text("Connected")
    choose(page.locator(".page-head"), "Power off…")
    confirm(page, "power is off.")
    assert call(node, "GET", f"/v1/vms/{vm}")["state"] == "stopped"
    page.get_by_role("navigation", name="Pages of this VM").get_by_role("link", name="Activity").click()
    expect(page.locator(".rows")).to_contain_text(email_of(customer))


def test_password_and_keys_reach_the_guest_and_rebuild_needs_the_name(visits: Visits, node: PortalNode) -> None:
    page, vm = open_vm(visits, node, "guest", "manage")
    expect(page.locator(".row-title")).to_have_text(["Name", "Password", "SSH keys", "Rebuild"])  # without self-service
    press(page, "Set…")
    confirm(page, "The password in guest was set.", password="şifre with blanks")
    press(page, "Add…")
    confirm(page, "The keys were added to guest.", ssh_keys=KEY)
    assert node.host_state()["passwords"][f"{vm} root"] == zlib.crc32("şifre with blanks".encode())
    assert node.host_state()["ssh_keys"][f"{vm} root"] == [KEY]

    write_disk(node, vm, "the old system")
    press(page, "Rebuild…")
    page.get_by_label("debian").check()
    send_form(page, typed="yes")
    expect(page.get_by_role("alert")).to_contain_text("Nothing was changed.")
    confirm(page, "guest was rebuilt.", typed="Guest ")
    expect(page.locator(".vm-name")).to_contain_text("debian")
    assert read_disk(node, vm) != "the old system"


def test_snapshot_and_backup_bring_the_data_back(visits: Visits, node: PortalNode) -> None:
    page, vm = open_vm(visits, node, "data", "backups", self_service=True)
    write_disk(node, vm, "the first order")
    press(page, "Back up now")
    dismiss(page, "data was backed up.")
    write_disk(node, vm, "the second order")
    visit(page, f"vms/{vm}/snapshots")
    press(page, "Take snapshot…")
    confirm(page, "The snapshot of data was taken.", name="before")
    write_disk(node, vm, "a mistake")
    choose(line(page, "before"), "Revert to it…")
    confirm(page, "data was reverted to before.", typed="data")
    assert read_disk(node, vm) == "the second order"
    choose(line(page, "before"), "Delete…")
    confirm(page, "before was deleted.", typed="before")

    for item, fields in (("Restore…", {"typed": "data"}), ("Restore as a new VM…", {"name": "copy"})):
        visit(page, "backups")
        choose(line(page, "data"), item)
        (name,) = fields.values()
        confirm(page, f"{name} was restored.", **fields)
        expect(page.get_by_role("heading", level=1)).to_have_text(name)
        assert read_disk(node, name) == "the first order"
    visit(page, "backups")
    choose(line(page, "data"), "Delete…")
    confirm(page, "The backup was deleted.", typed="data")
    expect(page.get_by_role("heading", level=2)).to_have_text("No backups")


def test_vm_of_a_billing_system_has_no_buttons_to_resize_or_delete_it(visits: Visits, node: PortalNode) -> None:
    page, vm = open_vm(visits, node, "ordered", "manage", self_service=True)
    buttons = page.get_by_role("button", name=re.compile("Delete…|Change…"))
    expect(buttons).to_have_count(2)
    call(node, "POST", f"/v1/vms/{vm}/settings", external_id="service-7")
    page.reload()
    expect(page.get_by_role("button", name="Rebuild…")).to_be_visible()
    expect(buttons).to_have_count(0)


def test_firewall_keeps_the_order_of_rules_and_the_change_of_another_user(visits: Visits, node: PortalNode) -> None:
    page, vm = open_vm(visits, node, "wall", "firewall")
    incoming, path = page.locator(".card", has_text="Incoming connections"), f"/v1/vms/{vm}/firewall"
    choose(incoming, "Change…")
    page.get_by_role("radio", name="Block Safer").check()
    confirm(page, "The firewall was changed.")
    expect(incoming.locator(".tag")).to_have_text("Block")
    press(incoming, "Add rule…")
    confirm(page, "The firewall was changed.")
    expect(line(page, "Website")).to_contain_text("From anywhere")
    press(incoming, "Add rule…")
    page.get_by_label("Service").select_option("other")
    for wrong, ports in (("ports", "80800"), ("source", "8080")):
        send_form(page, ports=ports, source="my office")
        expect(page.locator("dialog [aria-invalid]")).to_have_attribute("name", wrong)
    confirm(page, "The firewall was changed.", source="203.0.113.7, 198.51.100.0/24")
    choose(line(page, "TCP 8080"), "Move up")
    dismiss(page, "The firewall was changed.")
    policy = call(node, "GET", path)["policy"]
    assert [rule["ports"] for rule in policy["rules"]] == ["8080", "80,443"]
    assert (policy["default_in"], {rule["action"] for rule in policy["rules"]}) == ("drop", {"accept"})

    expect(incoming.locator(".row-title").first).to_have_text("TCP 8080")
    choose(line(page, "Website"), "Delete…")
    call(node, "POST", f"{path}/preset", name="ssh-only")
    send_form(page)
    expect(page.locator("dialog").get_by_role("alert")).to_contain_text("changed")
    expect(line(page, "SSH")).to_have_count(1)
    assert [rule["ports"] for rule in call(node, "GET", path)["policy"]["rules"]] == ["22"]


def test_rules_of_the_provider_stand_around_the_own_and_name_no_group(visits: Visits, node: PortalNode) -> None:
    vm = create_vm(node, customer := add_customer(node), "ruled")
    no_mail = {"direction": "out", "action": "drop", "protocol": "tcp", "ports": "25"}
    call(node, "POST", "/v1/security-groups", name="no-mail", rules=[no_mail])
    call(node, "POST", "/v1/security-groups/no-mail/enforcement", only=[customer])
    call(node, "POST", "/v1/security-groups", name="watched", rules=[{"source": "group:no-mail"}])
    call(node, "POST", f"/v1/vms/{vm}/firewall", groups=["watched"], rules=[{"source": "network"}])
    page = visits.enter(customer, f"vms/{vm}/firewall")
    texts = ["TCP 25", "From the VM's own network", "All other connections", "From VMs that your provider has chosen"]
    expect(page.locator(".card")).to_contain_text(texts)
    assert not re.search("no-mail|watched", page.locator("main").inner_text())


def test_overview_shows_the_traffic_that_counts_and_the_lower_speed(visits: Visits, node: PortalNode) -> None:
    vm = create_vm(node, customer := add_customer(node), "loud")
    page = visits.enter(customer)
    # Nodes count traffic every 15 minutes, so the figures are put into the real answer.
    gib = {"received_bytes": 5, "sent_bytes": 3, "counted_bytes": 3, "included_bytes": 2}
    figures = {name: value * 2**30 for name, value in gib.items()} | {"throttled_mbit_s": 10}

    def add_figures(route: Any) -> None:
        answer = route.fetch().json()
        assert figures.keys() <= answer.keys()
        route.fulfill(json=answer | figures)

    page.route("**/traffic", add_figures)
    visit(page, f"vms/{vm}")
    expect(page.locator(".card", has_text="Traffic")).to_contain_text("3 GiB of 2 GiB")
    expect(page.locator("main .status-note").first).to_contain_text("limited to 10 Mbit/s")


def test_turkish_errors_and_events_keep_the_name_of_the_vm(visits: Visits, node: PortalNode) -> None:
    create_vm(node, customer := add_customer(node, self_service=True), "izmir")
    page = visits.enter(customer, "activity", PHONE)
    expect(page.locator(".row-title").last).to_have_text("izmir sanal makinesi alma imajından oluşturuldu")
    visit(page, "create")
    send_form(page, name="izmir")
    expect(page.locator(".field:has([name=name]) .err")).to_contain_text("sanal makineniz")


def test_vm_joins_and_leaves_a_private_network_and_gets_a_reverse_name(visits: Visits, node: PortalNode) -> None:
    page, vm = open_vm(visits, node, "net", "network")
    press(page.locator(".rows > li").first, "Change…")
    confirm(page, "Saved.", name="mail.example.com ")
    expect(page.locator(".rows > li").first).to_contain_text("mail.example.com")
    page.get_by_role("link", name="Your networks").click()
    press(page, "Create network…")
    confirm(page, "inside was created.", name="inside")
    visit(page, f"vms/{vm}/network")
    press(page, "Connect…")
    confirm(page, "net was connected.")
    expect(page.locator("[data-key=inside]")).to_contain_text("10.10.0.0/24")
    press(page, "Disconnect…")
    confirm(page, "net was disconnected from inside.")
    visit(page, "networks")
    choose(line(page, "inside"), "Delete…")
    confirm(page, "inside was deleted.", typed="inside")
    expect(page.get_by_role("heading", level=2)).to_have_text("No private networks")


def test_reader_gets_no_button_that_changes_something(visits: Visits, node: PortalNode) -> None:
    page, vm = open_vm(visits, node, "seen", role="reader", self_service=True)
    for address in ("vms", "networks", "create", *(f"vms/{vm}/{tab}" for tab in TABS if tab != "graphs")):
        visit(page, address)
        expect(
            page.locator(
                "main :is(button:visible:not([aria-label^=Copy], :has-text('CSV')), iframe, .form-error:visible)"
            )
        ).to_have_count(0)


def test_suspension_is_shown_with_its_reason(visits: Visits, node: PortalNode) -> None:
    page, vm = open_vm(visits, node, "unpaid")
    suspend(node, f"/v1/vms/{vm}", f"abuse {MARKUP}")
    refresh(page)
    expect_state(page, "Suspended")
    expect(page.locator(".notes:not(.maintenance)")).to_contain_text(f"Reason: abuse {MARKUP}")
    expect(page.locator(".page-head button")).to_have_count(0)
    suspend(node, f"/v1/customers/{call(node, 'GET', f'/v1/vms/{vm}')['project']}", f"invoice {MARKUP}")
    refresh(page)
    expect(page.locator("main > .status-note")).to_contain_text(f"Reason: invoice {MARKUP}")
    assert faults_of(page, "suspended") == []


def test_request_whose_answer_was_lost_runs_once(visits: Visits, node: PortalNode) -> None:
    page, _ = open_vm(visits, node, "tunnel", "snapshots")
    press(page, "Take snapshot…")

    def lose_answer(route: Any) -> None:
        route.fetch()
        route.abort()

    page.route("**/v1/**", lose_answer)
    send_form(page, name="once")
    expect(page.locator("dialog").get_by_role("alert")).to_contain_text("may have been carried out")
    expect(page.locator("main .form-error")).to_contain_text("What you see may be outdated.")
    page.unroute_all(behavior="wait")
    confirm(page, "The snapshot of tunnel was taken.")
    expect(page.locator(".row-title")).to_have_text(["once"])
    expect(page.locator("main .form-error")).to_be_hidden()


@pytest.fixture(scope="module")
def busy_customer(node: PortalNode) -> tuple[str, str]:
    """A customer with one object of each kind, and markup in their notes. Returns its name and the ID of its VM."""
    customer = add_customer(node, self_service=True)
    call(node, "PATCH", "/v1/quotas", customer=customer, vms=5, vcpu=4, memory_mb=4096, disk_gb=40)
    vm = create_vm(node, customer, "web01")
    create_vm(node, customer, "x".join(["a-long-name"] * 5))
    call(node, "POST", f"/v1/vms/{vm}/snapshots", name="before-update", note=MARKUP)
    call(node, "POST", f"/v1/vms/{vm}/backups")
    rules = [{"direction": "in", "action": "accept", "protocol": "tcp", "ports": "22", "comment": MARKUP}]
    call(node, "POST", f"/v1/vms/{vm}/firewall", rules=rules, default_in="drop")
    (history := node.root / "var/lib/girginosvm/metrics" / vm).parent.mkdir(exist_ok=True)
    for age in range(50):  # the portal shows none from before the VM's creation
        load = Load(age % 7 * 10, 2**27, age * 2**12, 2**14, age % 5 * 2**16, 2**15)
        history_files.append(history, int(time.time()) - age * 60, load)
    return customer, vm


@pytest.mark.parametrize("look", [DESKTOP, PHONE, *OTHER_LOOKS], ids=lambda look: "-".join(map(str, look)))
def test_every_page_is_accessible_and_shows_text_as_text(
    visits: Visits, node: PortalNode, busy_customer: tuple[str, str], look: Look
) -> None:
    customer, vm = busy_customer
    page, faults = visits.enter(customer, look=look), []
    drawn = {"graphs": ".graphs canvas", "console": "iframe", "snapshots": f"text={MARKUP}"}
    drawn["availability"] = ".availability .facts"
    drawn["firewall"] = drawn["snapshots"]
    places = ("vms", "create", "backups", "networks", "activity", "availability", "quota", "account/tokens", "nowhere")
    for address in (*places, *(f"vms/{vm}/{tab}" for tab in ("overview", *TABS))):
        visit(page, address)
        name = address.replace(f"s/{vm}", "").replace("/", "-")
        expect(page.locator(drawn.get(name.removeprefix("vm-"), "main h1")).first).to_be_visible()
        if name == "vm-console":
            expect(page.frame_locator("iframe").get_by_role("alert")).to_be_visible()  # a fake host has no screen
        expect(page.locator(".form-error:visible")).to_have_count(0)
        faults += faults_of(page, name)
    visit(page, f"vms/{vm}/firewall")
    page.locator(".card header .btn").first.click()
    page.select_option("[name=service]", "other")
    faults += faults_of(page, "rule")
    visit(page, f"vms/{vm}/manage")
    page.locator(".btn.danger").first.click()
    assert faults + faults_of(page, "rebuild") == []


@pytest.mark.parametrize("look", [PHONE, pytest.param(DESKTOP, marks=pytest.mark.soak)])
def test_form_says_that_nothing_can_connect_and_a_key_proposes_ssh(
    visits: Visits, node: PortalNode, look: Look
) -> None:
    customer = add_customer(node, self_service=True)
    page = visits.enter(customer, "create", look)
    expect(page.locator("[name=network]:checked")).to_have_value("public")
    expect(page.locator("[name=firewall]:checked")).to_have_value("locked")
    expect(page.locator(".status-note")).to_contain_text("public")
    page.locator("[type=submit]").scroll_into_view_if_needed()
    assert check(page, f"portal-closed-{look[0]}") == []
    page.fill("[name=ssh_keys]", KEY)
    expect(page.locator("[name=firewall]:checked")).to_have_value("ssh-only")
    expect(page.locator(".status-note")).to_have_count(0)
    send_form(page, name=f"keyed{look[0]}")
    expect(page.locator(".vm-name")).to_be_visible()
    assert call(node, "GET", f"/v1/vms/keyed{look[0]}/summary")["firewall"] == "ssh-only"
    visit(page, f"vms/{create_vm(node, customer, f'closed{look[0]}')}")
    expect(page.locator(".status-note a[href$=firewall]")).to_be_visible()
    assert check(page, f"portal-closed-vm-{look[0]}") == []
