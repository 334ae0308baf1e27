"""From an empty cluster of three nodes on fake hosts to a green checklist, by following the checklist alone."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Locator, Page, Route, expect

from girginosvm.core.action import Command
from girginosvm.features.monitoring.alert_channel.commands import StoreAlertChannel
from girginosvm.features.monitoring.alert_channel.records import ChannelSettings
from girginosvm.features.vm.vm.power import StopVm
from tests.panel.test_sign_in import code_of
from tests.support.accessibility import LOOKS, check
from tests.support.alert_receivers import WebhookReceiver
from tests.support.backup_servers import Server, run_server
from tests.support.browser_contexts import new_context
from tests.support.clicks import Clicks
from tests.support.distribution_servers import distribution_servers
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import Node
from tests.support.panel_sessions import MARKUP, PASSWORD, add_users, panel_sessions, press, submit
from tests.support.self_service import SSH_KEY

pytestmark = pytest.mark.web
MAX_CLICKS = 40
WORK_MS = 180_000
# The acceptance test takes each node through more than 20 steps, with several VMs.
WORK_MS_BY_LINE = {"acceptance-test": 600_000}


class User(Clicks):
    """Follows the checklist. A field that does not have the focus costs a click."""

    def answer(self, name: str) -> None:
        """Press a button of the dialog."""
        self.press(name, self.page.locator("dialog"))

    def fill(self, **fields: str) -> None:
        for name, text in fields.items():
            self.type(self.page.locator(f"dialog [name={name}]"), text)

    def line(self, name: str) -> Locator:
        return self.page.locator(f"[data-line={name}]")

    def follow(self, name: str) -> None:
        """Press the button of a line."""
        self.click(self.line(name).locator(".step"))

    def wait_until_green(self, name: str) -> None:
        expect(self.line(name)).to_have_attribute("data-state", "ok", timeout=WORK_MS_BY_LINE.get(name, WORK_MS))
        print(f"{name} is green after {len(self)} clicks", flush=True)


@pytest.fixture
def storage() -> Iterator[Server]:
    with run_server("s3-tls") as server:
        yield server


def sign_in(chromium: Browser, node: Node, errors: list[str]) -> Page:
    """Sign in with the password of the installation, and replace it."""
    context = new_context(chromium, ignore_https_errors=True, locale="en-US", viewport={"width": 1440, "height": 900})
    context.set_default_timeout(WORK_MS / 2)
    context.grant_permissions(["clipboard-read", "clipboard-write"])
    page = context.new_page()
    page.on("pageerror", lambda error: errors.append(str(error)))
    # Fake hosts have no KVM, of which the overview would warn.
    page.route(
        re.compile(r"/v1/nodes(\?|$)"),
        lambda route: route.fulfill(json=json.loads(route.fetch().text().replace('"tcg"', '"kvm"'))),
    )
    page.goto(f"https://127.0.0.1:{node.port}/")
    page.fill("[name=username]", "admin@local")
    page.fill("[name=password]", (node.root / "var/lib/girginosvm/pki/first-password").read_text().strip())
    page.keyboard.press("Enter")
    page.fill("[name=new-password]", PASSWORD)
    page.fill("[name=repeat-password]", PASSWORD)
    page.keyboard.press("Enter")
    page.wait_for_selector(".checklist-line")
    return page


def create_first_vm(user: User) -> None:
    main = user.page.get_by_role("main")
    user.follow("image")
    user.click(main.get_by_role("radio", name="Debian 13"))
    user.press("Download debian-13")
    expect(main).to_contain_text("Checksum verified", timeout=WORK_MS)
    user.press("Create VM", main)
    user.type(main.get_by_label("Name", exact=True), "web")
    user.type(main.get_by_label("SSH keys"), SSH_KEY)
    user.press("Create web")
    expect(main.locator(".detail-head")).to_contain_text("Running", timeout=WORK_MS)
    user.press("Overview", user.page.locator(".nav-list"))


def set_up_backups(user: User, storage: Server) -> None:
    user.follow("backups")
    user.answer("S3")
    user.fill(**{name: storage.fields()[name] for name in ("url", "bucket", "access_key", "secret_key")})
    user.click(user.page.locator("dialog .form summary"))
    user.fill(ca_cert=storage.fields()["ca_cert"])
    user.answer("Test and add")
    user.answer("Create policy")
    user.wait_until_green("backups")
    user.wait_until_green("center-backup")


def save_key(user: User) -> None:
    user.follow("recovery-key")
    key = user.page.locator("dialog .secret").inner_text()
    user.answer("Copy")
    user.answer("I have saved it")
    user.fill(recovery_key=key)
    user.answer("Confirm")
    user.wait_until_green("recovery-key")


def add_channel(user: User, receiver: WebhookReceiver) -> None:
    user.follow("alerts")
    user.answer("Webhook")
    user.fill(url=receiver.url)
    user.click(user.page.get_by_text("More options"))
    user.fill(ca_cert=receiver.ca_cert)
    user.click(user.page.locator("dialog [type=submit]"))
    user.page.wait_for_selector("dialog .secret")
    user.answer("Copy")
    user.answer("Send test message")
    user.wait_until_green("alerts")


def protect_vms(user: User) -> None:
    user.follow("failover")
    user.click(user.page.get_by_label("Select all"))
    user.answer("Protect")
    expect(user.page.locator("dialog [type=submit]")).to_have_count(0, timeout=WORK_MS)
    user.answer("Close")
    user.wait_until_green("failover")


def add_second_factor(user: User) -> None:
    user.follow("second-factor")
    user.fill(password=PASSWORD)
    user.click(user.page.locator("dialog [type=submit]"))
    expect(user.page.locator("dialog .qr-code")).to_be_visible()
    user.fill(code=code_of(user.page.locator("dialog .secret").inner_text().replace(" ", "")))
    user.click(user.page.locator("dialog [type=submit]"))
    expect(user.page.locator("dialog [type=submit]")).to_have_count(0, timeout=WORK_MS)
    user.answer("Copy")
    user.answer("Close")
    user.wait_until_green("second-factor")


def run_test(user: User, name: str) -> None:
    user.follow(name)
    user.click(user.page.locator("dialog [type=submit]"))
    user.wait_until_green(name)


def test_checklist_leads_from_an_empty_cluster_to_all_green_in_40_clicks(
    chromium: Browser, start_node: StartNode, storage: Server, tmp_path: Path
) -> None:
    nodes = start_voters(start_node, 3)
    node, errors = nodes["n1"], list[str]()
    # A busy computer must not look like a failed host. The setting outlasts the switch.
    node.call("POST", "/v1/ha/arm", {"dead_after": "20s"})
    node.call("POST", "/v1/ha/disarm", {})
    user = User(page := sign_in(chromium, node, errors))
    with page.context, WebhookReceiver(tmp_path) as receiver, distribution_servers(tmp_path / "net") as servers:
        expect(page.locator(".checklist-line .name > a").first).to_have_text("Image")
        servers.connect(node.root)
        create_first_vm(user)
        expect(user.line("backups")).to_have_attribute("data-state", "open")
        expect(user.line("backups").locator(".btn.primary")).to_be_visible()
        expect(page.locator(".all-clear .shape.ok")).to_have_count(0)
        set_up_backups(user, storage)
        save_key(user)
        run_test(user, "restore-test")
        add_channel(user, receiver)
        protect_vms(user)
        add_second_factor(user)
        run_test(user, "acceptance-test")
        expect(page.locator(".checklist summary")).to_have_text("Checklist No line is open.")
        print(f"clicks to a green checklist: {len(user)}")
        assert len(user) <= MAX_CLICKS, user.done
        assert len(receiver.calls) >= len(nodes)
        assert node.call("GET", "/v1/vm-backups?vm=web")["items"][0]["destination"] == "offsite"
        doctor = nodes["n2"].call("GET", "/v1/doctor")
        assert [(line["state"], line["dismissal"]) for line in doctor["checklist"]] == [("ok", None)] * 8
        assert check(page, "checklist-green") == []

        node.call("POST", "/v1/dcim/racks", {"site": "dc1", "name": "R1"})
        for unit, name in enumerate(nodes, 1):
            node.call("POST", "/v1/dcim/devices", {"rack": "R1", "unit": unit, "node": name})
        assert [each for each in node.call("GET", "/v1/doctor")["checks"] if each["name"] == "racks"] == []
        expect(page.locator("a.cluster")).to_contain_text("Healthy", timeout=WORK_MS)

        page.unroute_all(behavior="ignoreErrors")
        for name in ("n2", "n3"):
            nodes[name].stop()
        expect(page.locator(".checklist [data-state=unknown]")).to_have_count(8, timeout=WORK_MS)
        node.wait_for("/v1/doctor", lambda doctor: {line["state"] for line in doctor["checklist"]} == {"unknown"})
    assert errors == []


def test_line_is_dismissed_and_brought_back_and_policy_asks_for_a_destination(
    chromium: Browser, start_node: StartNode, tmp_path: Path
) -> None:
    node = start_voters(start_node, 1)["n1"]
    add_users(node)
    with panel_sessions(chromium, node) as open_panel:
        user = User(page := open_panel("#/overview"))
        press(user.line("alerts"), "Dismiss…")
        expect(page.locator("dialog [type=submit]")).to_be_disabled()
        submit(page, why=MARKUP)
        viewer = open_panel("#/overview", "viewer", LOOKS[1])
        viewer.locator(".checklist summary").click()
        expect(viewer.locator("[data-line=alerts]")).to_contain_text(f"admin@example.org yok saydı: {MARKUP}")
        expect(viewer.locator("[data-line=failover]")).to_contain_text("Geçerli değil")
        expect(viewer.locator(".checklist-line .btn")).to_have_count(0)
        narrow = open_panel("#/overview", look=LOOKS[1])
        narrow.locator("[data-line=first-vm]").scroll_into_view_if_needed()
        assert check(narrow, "checklist-390") == []
        page.locator(".checklist summary").click()
        assert check(page, "checklist-1440") == []
        press(user.line("alerts"), "Bring back…")
        submit(page)
        expect(viewer.locator("[data-line=alerts]")).to_have_attribute("data-state", "open")

        page.evaluate("location.hash = '#/backups/policies'")
        press(page.locator(".loaded-list"), "Create policy…")
        user.answer("Directory")
        user.fill(path=str(tmp_path / "nas"))
        (tmp_path / "nas").mkdir()
        user.answer("Test and add")
        page.select_option("dialog [name=repeat]", "weekly")
        submit(page, time="02:30")
        expect(page.locator(".policy-facts")).to_contain_text(re.compile("Sunday.*02:30"))
        assert check(page, "policies-1440") == []


def test_overview_counts_only_the_alerts_that_no_item_tells(open_page: Any, daemon: Any) -> None:
    failed = next(vm["id"] for vm in daemon.items("/v1/vms") if vm.get("problem"))
    alerts = [
        {"id": rule, "rule": rule, "object": subject, "severity": "critical", "state": "active"}
        for rule, subject in (("vm-down", failed), ("disk-failed", "sda"))
    ]
    page = open_page("#/overview")
    page.route("**/v1/alerts?*", lambda route: route.fulfill(json={"items": alerts, "next": ""}))
    page.reload()
    expect(page.locator(".attention-list li", has_text="1 more alert is active").locator("p")).to_have_text(
        "disk-failed"
    )


def test_checklist_is_read_again_for_its_own_tables_and_otherwise_once_a_minute(open_page: Any, daemon: Any) -> None:
    asked: list[Route] = []

    def refuse(route: Route) -> None:
        asked.append(route)
        route.fulfill(status=503, json={"code": "read-slow", "detail": "it took too long"})

    def change(command: Command) -> None:
        """Apply a command, and wait until the page knows of it."""
        page.evaluate("""async () => {
          const { watchStream } = await import("/store.js");
          window.changed = new Promise((done) => watchStream((type) => type === "change" && done()));
        }""")
        daemon.run(command)
        page.evaluate("changed")

    def count_after(seconds: int) -> int:
        for _ in range(seconds // 5):
            page.clock.run_for(5000)
            page.wait_for_timeout(100)
        return len(asked)

    page = open_page("#/machines")
    page.clock.install()
    page.evaluate("() => { performance.now = () => 0; }")  # a jump of the clock must not look like a slow request
    page.route("**/v1/checklist", refuse)
    page.evaluate("location.hash = '#/overview'")
    expect(page.locator(".checklist")).to_contain_text("It is not known what protects the cluster")
    expect(page.locator(".checklist .shape.unknown")).to_have_count(1)
    change(StopVm(vm="vm-00000"))
    assert count_after(20) == 1
    change(StoreAlertChannel(name="team", settings=ChannelSettings(kind="webhook")))
    assert count_after(10) == 2
    change(StopVm(vm="vm-00001"))
    assert count_after(35) == 3
