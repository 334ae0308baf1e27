"""Actions on several VMs and the lists across VMs, in the panel and on the command line of two real nodes."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.accessibility import LOOKS, check
from tests.support.node_processes import Node
from tests.support.panel_sessions import add_users, panel_sessions, press, send_dialog
from tests.support.vm_pair import (
    Pair,
    create_vm,
    disks_of,
    host_of,
    migrate,
    request_until_accepted,
    run_pair,
    run_vm,
    wait_for_end,
)

pytestmark = pytest.mark.web


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with run_pair(tmp_path_factory.mktemp("several")) as nodes:
        add_users(nodes["n1"])
        yield nodes


def act_on_all(page: Page, action: str) -> None:
    """Select the listed VMs, and open the dialog of an action."""
    if page.locator("dialog").count():
        press(page.locator("dialog"), "Close")
    page.get_by_role("checkbox", name="Select all", exact=True).check()
    press(page.locator(".selection-bar"), action)


def expect_results(page: Page, *results: str) -> None:
    expect(page.locator(".bulk-results li > .grow")).to_contain_text(list(results))


def run_cli(node: Node, *words: str) -> Any:
    command = [sys.executable, "-m", "girginosvm", "--root", str(node.root), *words, "-f", "json"]
    return json.loads(subprocess.run(command, check=True, capture_output=True).stdout)


def test_each_action_has_a_result_for_stopped_replicated_and_protected_vms(chromium: Browser, pair: Pair) -> None:
    node = pair["n1"]
    kept = run_vm(pair, name="all-kept", tags=["old", "own"])
    node.call("POST", f"/v1/vms/{kept}/settings", {"delete_protection": True})
    off = create_vm(node, name="all-off", start=False, tags=["new"])["vm"]
    twice = run_vm(pair, name="all-twice", disk_gb=1)
    assert wait_for_end(node, request_until_accepted(node, f"/v1/vms/{twice}/replicas"))["state"] == "done"
    (share := node.root / "share").mkdir()
    node.call("POST", "/v1/backup-destinations", {"name": "nas", "kind": "local", "path": str(share)})

    def values(field: str) -> list[Any]:
        return [node.call("GET", f"/v1/vms/{vm}")[field] for vm in (kept, off, twice)]

    with panel_sessions(chromium, node) as open_panel:
        page = open_panel("#/machines?q=all-", "operator")
        expect(page.locator("tr[data-id] .k-state")).to_have_text(["Running", "Stopped", "Running"])
        act_on_all(page, "Tag…")
        send_dialog(page, add="new, b@d")
        expect(page.locator("dialog .form-error")).to_contain_text("“b@d” cannot be a tag")
        page.get_by_label("old (1)").check()
        send_dialog(page, add="new")
        expect_results(page, "Done", "Skipped", "Done")
        assert values("tags") == [["own", "new"], ["new"], ["new"]]

        act_on_all(page, "Back up…")
        send_dialog(page)
        expect_results(page, "Done", "Done", "Done")
        assert {backup["vm"] for backup in node.call("GET", "/v1/vm-backups")["items"]} == {kept, off, twice}

        act_on_all(page, "Migrate…")
        page.select_option("dialog [name=target]", "n2")
        send_dialog(page)
        expect_results(page, "Done", "Done", "Done")
        assert (values("node"), values("desired")) == (["n2"] * 3, ["on", "off", "on"])

        act_on_all(page, "Power off…")
        send_dialog(page)
        expect_results(page, "Done", "Skipped", "Done")
        expect(page.locator("tr[data-id] .k-state")).to_have_text(["Stopped"] * 3)

        act_on_all(page, "Delete…")
        expect(page.locator(".impact li")).to_contain_text(["is locked", "on n2", "1 GiB of replicated disks"])
        expect(page.locator("dialog [type=submit]")).to_be_disabled()
        assert check(page, "delete-several") == []
        page.get_by_label("Also delete their disks").check()
        send_dialog(page, typed="2")
        expect_results(page, "Skipped: it is locked against deletion", "Done", "Done")
    assert [vm["id"] for vm in node.call("GET", "/v1/vms?filter=name~all-")["items"]] == [kept]
    node.wait_until(lambda: not any(disks_of(host, vm) for host in pair.values() for vm in (off, twice)), "no disks")


def test_lists_across_vms_answer_what_fills_the_pool_and_what_has_no_schedule(chromium: Browser, pair: Pair) -> None:
    node = pair["n1"]
    small, large = run_vm(pair, name="x-small"), run_vm(pair, name="x-large")
    assert wait_for_end(node, migrate(node, large))["state"] == "done"
    for host, vm, size in ((node, small, 5 << 20), (pair["n2"], large, 700 << 20)):
        with host_of(host).edit("allocated") as allocated:
            allocated[disks_of(host, vm)[0]] = size
    node.call("POST", f"/v1/vms/{small}/schedules", {"action": "snapshot", "cron": "0 3 * * *", "keep": 7})
    wait_for_end(node, node.call("POST", f"/v1/vms/{small}/snapshots", {"name": "before"}))

    largest = run_cli(
        node, "vm", "disk", "list", "--all", "--sort=-used_bytes", "--limit", "1", "--fields", "vm,used_bytes"
    )
    assert largest == [{"vm": "x-large", "used_bytes": 700 << 20}]
    assert [disk["used_bytes"] for disk in run_cli(node, "vm", "disk", "list", "x-small")] == [5 << 20]
    without = run_cli(node, "schedule", "list", "--all", "--without", "snapshot", "--filter", "vm~x-")
    assert [row["vm"] for row in without] == ["x-large"]
    assert [row["name"] for row in run_cli(node, "vm", "snapshot", "list", "--all")] == ["before"]
    assert [part["node"] for part in run_cli(node, "storage", "pool", "show", "default")["nodes"]] == ["n1", "n2"]
    assert run_cli(node, "event", "list", "--since", "1h ago", "--filter", "kind=vm.created")
    assert run_cli(node, "event", "list", "--since", "now", "--filter", "kind=vm.created") == []

    with panel_sessions(chromium, node) as open_panel:
        page = open_panel("#/machines", "viewer")
        rows = page.locator("tr[data-id]")
        page.get_by_role("link", name="Snapshots").click()
        expect(rows).to_contain_text(["x-smallbefore"])
        page.get_by_role("link", name="Schedules").click()
        expect(rows.filter(has_text="x-small")).to_contain_text("Daily at 03:00 (UTC) · keeps 7")
        press(page, "No snapshot schedule")
        expect(rows.filter(has_text="x-").locator(".k-name")).to_have_text(["x-large"])
        page.get_by_role("link", name="Disks").click()
        expect(rows.first).to_contain_text("x-largeDisk 0700 MiB")
        phone = open_panel("#/machines/snapshots", "viewer", LOOKS[1])
        for address in ("machines/snapshots", "machines/schedules", "storage/disks"):
            phone.evaluate("address => { location.hash = `#/${address}`; }", address)
            phone.wait_for_selector(f"tr[data-id] a[href$='/{address.partition('/')[2]}']")
            assert check(phone, f"across-{address.partition('/')[2]}") == []

    pair["n2"].pause()
    try:
        rows = node.call("GET", "/v1/vm-disks?filter=vm~x-")["items"]
    finally:
        pair["n2"].resume()
    assert [(row["vm"], row["used_bytes"]) for row in rows] == [("x-large", None), ("x-small", 5 << 20)]
