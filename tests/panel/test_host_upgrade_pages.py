"""Packages, upgrades, reboots and power-offs of hosts in the panel of real nodes on fake hosts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from girginosvm.core.host.package_types import Package
from girginosvm.hypervisor.packages.fake import FakePackages
from girginosvm.hypervisor.packages.fake_boot import keep_until_boot
from tests.integration.test_host_turns import FUNCTIONS, cli, run_vm_with_device
from tests.support.accessibility import LOOK_PARAMS, LOOKS, check
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import MARKUP, OpenPanel, add_users, choose, panel_sessions, press, submit
from tests.support.vm_pair import host_of, request_until_accepted, run_vm, wait_for_end

pytestmark = pytest.mark.web
Nodes = dict[str, Node]
PAGE = "#/updates/hosts"


def packages_of(node: Node) -> FakePackages:
    return FakePackages(host_of(node))


@pytest.fixture
def nodes(start_node: StartNode, request: pytest.FixtureRequest) -> Nodes:
    """One node, unless the test asks for more. Two packages wait on each, and n1 runs a VM."""
    nodes = start_voters(start_node, getattr(request, "param", 1))
    add_users(nodes["n1"])
    nodes["n1"].upload_image("tiny", create_qcow2(nodes["n1"].root / "tiny.qcow2"))
    run_vm(nodes, name="vm1", node="n1")
    for node in nodes.values():
        packages_of(node).publish(Package("kernel-core", "6.2.0-1"), Package("tzdata", "1.1-1", is_security=True))
    return nodes


@pytest.fixture
def open_panel(chromium: Browser, nodes: Nodes) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, nodes["n1"]) as sign_in:
        yield sign_in


def note_of(page: Page) -> Locator:
    return page.locator(".host-run .status-note").last


def hosts_of(page: Page) -> Locator:
    return page.locator(".host-lists .entry-line")


def decide(page: Page, button: str, result: str) -> None:
    press(page, button)
    submit(page)
    expect(note_of(page)).to_contain_text(result, timeout=90_000)


@pytest.mark.parametrize("nodes", [3], indirect=True)
def test_upgrade_is_planned_paused_stopped_by_a_kernel_and_resumed(open_panel: OpenPanel, nodes: Nodes) -> None:
    nodes["n1"].call("POST", "/v1/membership/lead", {"node": "n1", "order": "first"})
    with packages_of(nodes["n2"]).edit() as system:
        system.hold = "install"
    with packages_of(nodes["n3"]).edit() as system:
        system.kernels_without_drbd = ["6.2.0-1.x86_64"]
    page = open_panel(PAGE)
    expect(hosts_of(page)).to_contain_text(["Never checked"] * 3)
    press(page, "Check for packages")
    expect(hosts_of(page)).to_contain_text(["1 security update"] * 3)
    expect(page.locator(".package")).to_have_text(
        [re.compile("tzdata.*Security.*1.1-1All nodes"), re.compile("kernel")]
    )

    press(page, "Upgrade hosts…")
    page.uncheck("dialog [value=n1]")
    page.select_option("#f-scope", "security")
    expect(page.locator(".turns > li")).to_contain_text(["1 package · no reboot"] * 2)
    expect(page.locator("dialog pre").first).to_have_text("girginosvm node upgrade n2 n3 --security")
    page.get_by_label("All nodes").check()
    page.select_option("#f-scope", "all")
    expect(page.locator(".turns > li").last).to_have_text("n1 · 2 packages · with a reboot · 1 VM moves")
    assert nodes["n1"].call("GET", "/v1/host-run")["state"] == "none"
    faults = check(page, "hosts-plan")
    submit(page)

    steps = page.locator(".host-run .entry-line")
    expect(steps).to_contain_text(["Installing packages", "Waiting for its turn", "Waiting for its turn"])
    faults += check(page, "hosts-running")
    decide(page, "Pause…", "is paused")
    press(page, "Package log of n2")
    expect(page.locator("dialog pre")).to_have_text(re.compile(r"resolved\.$"))
    with packages_of(nodes["n2"]).edit() as system:
        system.hold = ""
    expect(page.locator("dialog pre")).to_have_text(re.compile("Complete!$"))
    faults += check(page, "hosts-output")
    page.keyboard.press("Escape")
    expect(steps).to_contain_text(["Done", "Waiting for its turn", "Waiting for its turn"])

    decide(page, "Resume…", "the DRBD module is not installed")
    expect(steps.nth(1)).to_contain_text(re.compile("n3Failed.*Maintenance"))
    expect(hosts_of(page)).to_contain_text(["1 security update", "Up to date", "Needs a reboot"])
    narrow = open_panel(PAGE, look=LOOKS[1])
    expect(hosts_of(narrow)).to_have_count(3)
    faults += check(narrow, "hosts-stopped")
    narrow.close()
    packages_of(nodes["n3"]).publish(Package("kmod-drbd9x", "2.0-1"))
    decide(page, "Resume…", "is done")
    expect(hosts_of(page)).to_contain_text(["Up to date"] * 3)

    choose(hosts_of(page).last, "Power off host…")
    submit(page)
    nodes["n3"].wait_until(lambda: packages_of(nodes["n3"]).system().is_off, "the host to go off")
    nodes["n3"].stop()
    expect(note_of(page)).to_contain_text("n3 stays in maintenance")
    expect(hosts_of(page).last).to_contain_text("Unknown")
    assert faults + check(page, "hosts-off") == []


@pytest.mark.parametrize("nodes", [3], indirect=True)
def test_stopped_run_lists_what_a_host_lacks_and_continues_without_it(open_panel: OpenPanel, nodes: Nodes) -> None:
    first = nodes["n1"]
    first.call("POST", "/v1/membership/lead", {"node": "n1", "order": "first"})
    cli(first, "ha arm")
    cli(first, "net create public --bridge br-public --vlan 100 --cidr 203.0.113.0/24")
    cli(first, "device mapping create fast --id 8086:10ca --network public")
    cli(first, "device mapping create gpu --id 10de:2235")
    render = run_vm_with_device(nodes, "render", "n2", "gpu")
    run_vm_with_device(nodes, "router", "n3", "fast")
    wait_for_end(first, request_until_accepted(first, f"/v1/vms/{render}/replicas", target="n1"))
    first.wait_for(f"/v1/vms/{render}/ha/explanation", lambda reply: reply["facts"]["protected"])
    keep_until_boot(host_of(nodes["n3"]), devices=FUNCTIONS)
    cli(first, "node upgrade n2 n3 --stop-unmovable --timeout 300", 9)

    faults = []
    for look in (*LOOKS[1:], LOOKS[0]):
        page = open_panel(PAGE, look=look)
        expect(page.locator(".host-run .missing li")).to_contain_text(["router", *FUNCTIONS])
        faults += check(page, f"hosts-incomplete-{look[0]}")
    expect(note_of(page)).to_contain_text("render stays on n1, and has not returned to n2.")
    press(page, "Continue without…")
    expect(page.locator("dialog pre").first).to_have_text("girginosvm node run resume --accept-missing")
    faults += check(page, "hosts-accept")
    submit(page)
    expect(note_of(page)).to_contain_text(re.compile("is done.*moves only while it is off"), timeout=90_000)
    assert faults + check(page, "hosts-vm-away") == []


def test_reboot_needs_consent_for_a_vm_that_cannot_move(open_panel: OpenPanel, nodes: Nodes) -> None:
    page = open_panel("#/nodes/n1", look=LOOKS[1])
    page.locator("main .head .btn.square").click()
    page.get_by_role("menuitem", name="Sunucuyu yeniden başlat…").click()
    expect(page.locator(".turns")).to_contain_text(re.compile("taşınamıyor.*başka düğüm yok"))
    expect(page.locator("dialog [type=submit]")).to_be_disabled()
    faults = check(page, "hosts-reboot")
    page.check("#f-stop_unmovable")
    expect(page.locator(".turns")).to_contain_text("sunucuyla birlikte kapatılacak")
    submit(page)
    expect(note_of(page)).to_contain_text("tamamlandı")
    assert (packages_of(nodes["n1"]).system().boots, faults) == (2, [])


def test_run_begins_only_with_the_values_of_its_plan(open_panel: OpenPanel, nodes: Nodes) -> None:
    page = open_panel(PAGE)
    page.context.new_cdp_session(page).send("Emulation.setTimezoneOverride", {"timezoneId": "Europe/Istanbul"})
    press(page, "Upgrade hosts…")
    button = page.locator("dialog [type=submit]")
    expect(button).to_be_enabled()
    page.locator("#f-at").press("5")  # a half-typed time must not mean "at once"
    expect(button).to_be_disabled()
    page.fill("#f-at", "2020-01-01T02:00")
    expect(page.locator("#e-at")).to_contain_text("within the next 90 days")
    expect(button).to_be_disabled()
    day = (datetime.now(UTC) + timedelta(days=2)).date()
    submit(page, at=f"{day}T05:00")
    expect(note_of(page)).to_contain_text("begins on")
    assert nodes["n1"].call("GET", "/v1/host-run")["starts_at"].startswith(f"{day}T02:00")

    press(page, "Upgrade hosts…")
    expect(page.locator(".dry-run [data-code=host-run-active]")).to_be_visible()
    expect(button).to_be_disabled()
    page.keyboard.press("Escape")
    operator = open_panel(PAGE, "operator")
    expect(note_of(operator)).to_contain_text("begins on")
    expect(hosts_of(operator)).to_have_count(1)
    expect(operator.locator("main button")).to_have_count(0)
    decide(page, "Cancel run…", "was cancelled")
    expect(page.locator(".host-run .entry-line")).to_contain_text("Left out")


def test_search_reboots_a_host_only_by_its_whole_name(open_panel: OpenPanel) -> None:
    page = open_panel(PAGE)
    page.keyboard.press("Control+k")
    page.fill(".palette input", "reboot n1")
    expect(page.locator(".palette")).to_contain_text("Reboot host")
    page.fill(".palette input", "reboot 1")
    expect(page.locator(".palette")).to_contain_text("vm1")
    expect(page.locator(".palette")).not_to_contain_text("Reboot host")


def test_daily_check_alerts_and_a_lost_node_leaves_no_state_that_looks_current(
    open_panel: OpenPanel, nodes: Nodes
) -> None:
    rule = "/v1/alert-rules/security-updates"  # it looks once a minute, and when it is switched on
    nodes["n1"].call("PATCH", rule, {"enabled": False})
    page = open_panel("#/updates")
    expect(page.locator(".update-nodes")).to_contain_text("n1")
    assert check(page, "hosts-tabs") == []
    page.get_by_role("link", name="Hosts").click()
    press(page, "Check daily…")
    submit(page)
    expect(hosts_of(page)).to_contain_text("1 security update")
    nodes["n1"].call("PATCH", rule, {"enabled": True})
    nodes["n1"].wait_for("/v1/alerts?filter=rule=security-updates", lambda reply: reply["items"])
    page.evaluate("location.hash = '#/alerts'")
    page.locator(".entry-line", has_text="security-updates").get_by_role("link", name="n1").click()
    with packages_of(nodes["n1"]).edit() as system:
        system.failures = {"check": MARKUP}
    press(page, "Check for packages")
    expect(hosts_of(page)).to_contain_text(re.compile(f"The check has failed.*{MARKUP}"))

    with packages_of(nodes["n1"]).edit() as system:
        system.failures, system.hold = {}, "install"
    nodes["n1"].call("POST", "/v1/host-run/upgrade", {"all": True, "security": True})
    expect(page.locator(".host-run .state.work")).to_have_text("Installing packages")
    decide(page, "Cancel run…", "is being cancelled")
    nodes["n1"].stop()
    expect(page.locator(".host-run")).to_contain_text("n1, which serves this page, does not answer")
    expect(page.locator(".host-run .state.unknown")).to_have_text("Installing packages")
    expect(hosts_of(page)).to_have_count(0)
    expect(page.locator(".host-lists")).to_have_text("No answer from the server.")
    assert check(page, "hosts-away") == []


@pytest.mark.parametrize("look", LOOK_PARAMS)
def test_plan_and_result_name_the_packages_that_are_left_out(open_panel: OpenPanel, nodes: Nodes, look) -> None:
    packages_of(nodes["n1"]).publish(Package("kmod-drbd9x", "2-1.el10_1.elrepo"))
    nodes["n1"].call("POST", "/v1/packages/check", {})
    page = open_panel(PAGE, look=look)
    expect(page.locator(".package")).to_have_count(3)
    page.locator(".host-lists .btn.primary").click()
    page.fill("#f-exclude", "kernel*, vim")
    expect(page.locator("dialog pre").first).to_contain_text("--exclude 'kernel*'")
    expect(page.locator(".turns .left-out")).to_contain_text("kernel-core")
    expect(page.locator("dialog .also").last).to_contain_text("vim")
    faults = check(page, f"hosts-exclude-{look[0]}")
    submit(page)
    left_out = page.locator(".host-run .left-out")
    expect(left_out).to_contain_text(["kernel-core", re.compile("kmod-drbd9x.*nothing provides")])
    nodes["n1"].wait_for("/v1/host-run", lambda reply: reply["state"] == "done")
    page.reload()
    expect(left_out.first).to_be_visible()
    assert faults + check(page, f"hosts-left-out-{look[0]}") == []


def test_list_of_a_host_with_apt_marks_held_and_new_packages(open_panel: OpenPanel, nodes: Nodes) -> None:
    driver = packages_of(nodes["n1"])
    driver.use_apt("6.12.9+deb13-amd64", {"htop": "1.0-1", "libc6": "1.0-1"})
    driver.publish(Package("htop", "1.1-1", "amd64"), requires={"libhwloc15": "1.1-1"})
    driver.publish(*(Package(name, "1.1-1", "amd64") for name in ("libc6", "libhwloc15")))
    with driver.edit() as system:
        system.held = ["libc6"]
    page = open_panel(PAGE)
    press(page, "Check for packages")
    expect(page.locator(".package")).to_contain_text(["htop.amd641.0-1 → 1.1-1", "held with apt-mark", "new: 1.1-1"])
    assert check(page, "hosts-held") == []
