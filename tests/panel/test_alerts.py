"""Alerts, their channels and the health of disks in the panel of two real nodes on fake hosts."""

from __future__ import annotations

import re
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from girginosvm.core.host.disk_types import ScannedDisk, SmartValues
from girginosvm.features.monitoring.alert_channel.validation import FIELDS
from girginosvm.hypervisor.fake.disks import FakeDisks
from girginosvm.hypervisor.fake.state import FakeHostState
from tests.panel.test_three_nodes import go
from tests.support.accessibility import LOOK_PARAMS, check
from tests.support.alert_receivers import MailServer, WebhookReceiver
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import (
    MARKUP,
    OpenPanel,
    add_users,
    choose,
    expect_toast,
    panel_sessions,
    press,
    send_dialog,
    submit,
)
from tests.support.vm_pair import wait_for_end

pytestmark = pytest.mark.web
BROKEN = SmartValues(passed=False, used_percent=97, temperature_c=41, power_on_hours=38_000)


def plug(node: Node, name: str, serial: str, smart: SmartValues) -> None:
    disk = ScannedDisk(key=serial, name=name, model=MARKUP, serial=serial, media="ssd", size_bytes=1 << 40, smart=smart)
    FakeDisks(FakeHostState(node.root / "var/lib/girginosvm/fake-host.json")).plug(disk)


def raise_alert(node: Node) -> Any:
    """Let the failed disk of n1 have a new alert, and return it."""
    node.call("PATCH", "/v1/alert-rules/disk-failed", {"enabled": False})
    node.wait_for("/v1/alerts", lambda reply: not reply["items"])
    node.call("PATCH", "/v1/alert-rules/disk-failed", {"enabled": True, "delay": "0s"})
    return node.wait_for("/v1/alerts", lambda reply: reply["items"])["items"][0]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    """n1 has the VM "web" on a disk that has failed. Only the rule about that is on."""
    with run_nodes(tmp_path_factory.mktemp("alerts")) as start:
        first, second = start("n1"), start("n2")
        first.ready().upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
        add_users(first)
        wait_for_end(first, first.call("POST", "/v1/vms", {"name": "web", "image": "tiny", "memory_mb": 64}))
        join(second.ready(), first, "n2")
        for rule in ("doctor", "center-backup-overdue", "node-unreachable", "node-silent"):
            first.call("PATCH", f"/v1/alert-rules/{rule}", {"enabled": False})
        plug(first, "sda", "FAKE0001", BROKEN)
        first.call("GET", "/v1/storage/health")
        yield first, second


@pytest.fixture
def node(nodes: tuple[Node, Node]) -> Node:
    return nodes[0]


@pytest.fixture
def open_panel(chromium: Browser, node: Node) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def lines_of(page: Page, title: str) -> Locator:
    section = page.locator(".section").filter(has=page.get_by_role("heading", name=title, exact=True))
    return section.locator(".entry-line")


def test_alert_is_counted_live_acknowledged_and_silenced(open_panel: OpenPanel, node: Node) -> None:
    node.call("PATCH", "/v1/alert-rules/disk-failed", {"enabled": False})
    page = open_panel("#/overview", "operator")
    count, attention = page.locator(".nav-list [data-place=alerts] .end"), page.locator(".attention-list")
    expect(page.locator(".capacity").first).to_be_visible()
    expect(count).to_have_text("")
    alert = raise_alert(node)
    expect(count).to_have_text("1")
    expect(count).to_have_class("end fault")
    expect(attention).to_contain_text("1 active alert")

    page.keyboard.type("ga")
    line = lines_of(page, "Active")
    expect(line).to_contain_text(alert["text"])
    expect(line.locator(".advice")).to_contain_text(alert["advice"][:20])
    line.get_by_role("button", name="Acknowledge").press("Enter")
    expect(line).to_contain_text("acknowledged by operator@example.org")
    expect(count).not_to_have_class("end fault")
    expect(line.get_by_role("button", name="Unacknowledge")).to_be_focused()
    page.keyboard.press("Enter")
    expect(line).not_to_contain_text("acknowledged")

    press(line, "Silence…")
    send_dialog(page, duration="soon", why=MARKUP)
    expect(page.locator("#e-duration")).to_contain_text("is not a duration")
    submit(page, duration="3h")
    expect(line).to_contain_text("silenced until")
    page.get_by_role("link", name="Silences").click()
    silence = lines_of(page, "Silences")
    expect(silence).to_contain_text(re.compile(f"disk-failed, sda.*{MARKUP}"))
    press(silence, "End…")
    submit(page)
    expect(page.locator("main")).to_contain_text("Nothing is silenced")

    press(page, "Silence alerts…")
    expect(page.locator("dialog pre").first).to_have_text("girginosvm alert silence create --duration 2h --all")
    send_dialog(page, vm="nobody")
    expect(page.locator("dialog")).to_contain_text("does not exist")
    submit(page, vm="web")
    expect(silence).to_contain_text("web")
    press(silence, "End…")
    submit(page)

    page.keyboard.type("ga")
    line.get_by_role("link", name="sda").click()
    expect(page.locator(".status-note.fault")).to_contain_text("n1: There are failures.")


def test_rule_is_changed_and_reset_and_its_alert_ends(open_panel: OpenPanel, node: Node) -> None:
    raise_alert(node)
    page = open_panel("#/alerts/rules")
    rule = lines_of(page, "Rules").filter(has_text="disk-failed")
    rule.get_by_role("link", name="1 active").click()
    expect(lines_of(page, "Active: disk-failed")).to_have_count(1)
    page.go_back()
    press(rule, "Edit…")
    expect(page.locator("dialog [type=submit]")).to_be_disabled()
    page.get_by_label("Raise alerts").uncheck()
    page.get_by_label("Severity").select_option("warning")
    submit(page, delay="2h")
    expect(rule).to_contain_text(re.compile("Disabled.*Warning · after 2 h"))
    page.keyboard.type("ga")
    expect(page.locator("main")).to_contain_text("No alert is active")
    expect(lines_of(page, "Recently ended").first).to_contain_text(re.compile("sda.*lasted"))
    page.go_back()
    press(rule, "Reset…")
    submit(page)
    expect(rule).to_contain_text("Critical · after 30 s")


def test_webhook_is_added_tested_changed_and_removed(open_panel: OpenPanel, node: Node, tmp_path: Path) -> None:
    page = open_panel("#/alerts")
    expect(page.locator(".page-notes")).to_contain_text("Alerts are not sent anywhere")
    page.locator(".page-notes a").click()
    line = lines_of(page, "Channels")
    with WebhookReceiver(tmp_path, tls=False) as receiver:
        press(page, "Add channel")
        page.get_by_role("menuitem", name="Webhook…").click()
        page.get_by_text("More options").click()
        send_dialog(page, name="hook", url=receiver.url, label=MARKUP, bearer_token="planted-token")
        expect(page.locator("#e-url")).to_contain_text("without TLS")
        assert "planted" not in "".join(page.locator("dialog pre").all_text_contents())
        page.get_by_label("Allow a URL with http://").check()
        send_dialog(page)
        receiver.secret = page.locator("dialog .secret").inner_text()
        page.keyboard.press("Escape")
        expect(line).to_contain_text(re.compile(f"Not used yet.*{MARKUP}"))

        press(line, "Test…")
        submit(page)
        expect_toast(page, "hook has accepted a test message from n1")
        raise_alert(node)
        node.wait_until(receiver.notices, "a message that the shown secret verifies")
        expect(line).to_contain_text(re.compile("Works.*Last delivery"))
        choose(line, "Messages…")
        expect(page.locator("dialog .entry-line").first).to_contain_text("Sent")
        page.keyboard.press("Escape")

        receiver.status = 500
        press(line, "Test…")
        send_dialog(page)
        expect(page.locator("dialog .form-error").first).to_contain_text("500")
        page.keyboard.press("Escape")
        expect(line).to_contain_text(re.compile("Failing.*Last error.*500"))

    choose(line, "Edit…")
    expect(page.locator("dialog [name=url]")).to_have_value("")
    assert not re.search(f"planted|{re.escape(receiver.secret)}", page.content())
    page.get_by_text("More options").click()
    page.get_by_label("Remove the stored token").check()
    submit(page, name="program")
    assert node.call("GET", "/v1/alert-channels/program")["credentials"] == ["signing_secret", "url"]
    choose(line, "Remove…")
    submit(page, typed="program")
    expect(page.locator("main")).to_contain_text("There is no channel")


def test_mail_channel_keeps_its_password_when_it_is_changed(open_panel: OpenPanel, node: Node, tmp_path: Path) -> None:
    page = open_panel("#/alerts/channels")
    forms = page.evaluate("import('/pages/alert/channel_form.js').then((module) => module.FIELDS_BY_KIND)")
    assert {kind: set(names) for kind, names in forms.items()} == {kind: set(names) for kind, names in FIELDS.items()}
    line = lines_of(page, "Channels")
    with MailServer(tmp_path) as server:
        fields = {name: str(server.fields[name]) for name in ("sender", "host", "port", "user", "password")}
        press(page, "Add channel")
        page.get_by_role("menuitem", name="E-mail…").click()
        page.get_by_text("More options").click()
        (tmp_path / "ca.cer").write_bytes(ssl.PEM_cert_to_DER_cert(server.fields["ca_cert"]))
        page.set_input_files("dialog [type=file]", tmp_path / "ca.cer")
        expect(page.locator("dialog [name=ca_cert]")).not_to_have_value("")
        send_dialog(page, name="ops", to=MARKUP, **fields)
        expect(page.locator("#e-to")).to_contain_text(f"{MARKUP} is not an address")
        expect(page.locator("dialog [name=password]")).to_have_attribute("type", "password")
        submit(page, to="ops@example.org")
        choose(line, "Edit…")
        submit(page, to="ops@example.org\nnight@example.org")
        press(line, "Test…")
        submit(page)
        assert server.sign_ins
        assert server.mails[-1].message["To"] == "ops@example.org, night@example.org"
    node.call("DELETE", "/v1/alert-channels/ops")


@pytest.mark.parametrize(("role", "buttons"), [("viewer", 0), ("operator", 2)])
def test_roles_see_only_what_they_may_do(open_panel: OpenPanel, node: Node, role: str, buttons: int) -> None:
    raise_alert(node)
    page = open_panel("#/alerts", role)
    expect(lines_of(page, "Active")).to_have_count(1)
    expect(page.locator("main button")).to_have_count(buttons)
    go(page, "#/alerts/rules")
    expect(lines_of(page, "Rules").first).to_be_visible()
    expect(page.locator("main button, main [href$=channels]")).to_have_count(0)
    go(page, "#/alerts/channels")
    expect(page.locator("main")).to_contain_text("Only administrators")
    press(page, "Türkçe")
    expect(page.locator("main [aria-label=Alarmlar]")).to_contain_text("Susturmalar")


@pytest.mark.parametrize("look", LOOK_PARAMS)
def test_pages_are_accessible(open_panel: OpenPanel, node: Node, tmp_path: Path, look: tuple[int, str, str]) -> None:
    with WebhookReceiver(tmp_path) as receiver:
        receiver.status = 500
        node.call("POST", "/v1/alert-channels", receiver.fields | {"name": "hook"})
        node.call("POST", "/v1/alert-channels/hook/test", {})
        raise_alert(node)
        silence = node.call("POST", "/v1/alert-silences", {"duration": "1h", "rule": "pool-low"})
        page, violations = open_panel("#/overview", look=look), []
        for address in ("alerts", "alerts/silences", "alerts/rules", "storage/health", "storage/health/n1"):
            go(page, f"#/{address}")
            page.wait_for_selector(".entry-line")
            violations += check(page, f"{address.replace('/', '-')}-{look[0]}")
        go(page, "#/alerts/channels")
        page.wait_for_selector(".entry-line .bad")
        violations += check(page, f"alerts-channels-{look[0]}")
        page.click("[data-key=add]")
        page.get_by_role("menuitem").first.click()
        page.wait_for_selector("dialog [name=to]")
        violations += check(page, f"alerts-channel-add-{look[0]}")
        node.call("DELETE", "/v1/alert-channels/hook")
    node.call("DELETE", f"/v1/alert-silences/{silence['id']}")
    assert violations == []


def test_bad_disks_come_first_and_unknown_is_not_healthy(open_panel: OpenPanel, nodes: tuple[Node, Node]) -> None:
    """It stops a node, so it comes last."""
    page = open_panel("#/storage", "viewer")
    page.get_by_role("link", name="Disk health").click()
    problems, members = lines_of(page, "Needs attention"), lines_of(page, "Nodes")
    expect(problems.first).to_contain_text(re.compile(f"n1 · sda.*Failure.*{MARKUP}.*Storage pools: default"))
    expect(members).to_have_text([re.compile("n1Failure"), re.compile("n2Healthy")])
    plug(nodes[1], "sdb", "WORN", SmartValues(passed=True, pending_sectors=8))
    press(page, "Scan now")
    expect(problems.last).to_contain_text(re.compile("n2 · sdb.*Warning"))
    problems.first.get_by_role("link", name="web").click()
    expect(page.locator(".detail h2").first).to_contain_text("web")

    go(page, "#/nodes/n2")
    expect(page.locator(".disk-health")).to_contain_text(re.compile("Warning.*sdb"))
    page.locator(".disk-health").get_by_role("link", name="Details").click()
    expect(lines_of(page, "No known problem").filter(has_text="sda")).to_contain_text("Healthy")
    nodes[1].stop()
    press(page, "Scan now")
    expect(problems.filter(has_text="sda")).to_contain_text("Unknown")
    expect(page.locator("main")).not_to_contain_text("Healthy")
