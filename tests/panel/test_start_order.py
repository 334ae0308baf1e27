"""The start order in the panel of a real node on a fake host."""

from __future__ import annotations

import pytest
from playwright.sync_api import Browser, expect

from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import create_qcow2
from tests.support.panel_sessions import add_users, panel_sessions, press, submit
from tests.support.vm_pair import host_of, run_vm

pytestmark = pytest.mark.web


def test_order_is_set_shown_in_both_directions_skipped_and_removed(chromium: Browser, start_node: StartNode) -> None:
    nodes = start_voters(start_node, 1)
    node = nodes["n1"]
    add_users(node)
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    web, db = (run_vm(nodes, name=name) for name in ("web", "db"))
    with panel_sessions(chromium, node) as open_panel:
        page = open_panel(f"#/machines/{web}/protection/start-order", "operator")
        main = page.locator("main")
        press(page, "Add a VM…")
        page.get_by_label("VM to wait for").select_option(label="db")
        page.get_by_label("Ready when").select_option("tcp")
        page.get_by_label("TCP port", exact=True).fill("5432")
        submit(page)
        expect(main).to_contain_text("Waits until TCP port 5432 of db is open · at most 300 s")
        page.get_by_role("button", name="Change… db").click()
        page.get_by_label("Time limit").fill("600")
        submit(page)
        expect(main).to_contain_text("Waits until TCP port 5432 of db is open · at most 600 s")

        node.call("POST", "/v1/batches/stop", {"vms": [web, db], "force": True})
        node.wait_for("/v1/vms", lambda reply: {vm["state"] for vm in reply["items"]} == {"stopped"})
        with host_of(node).edit("guest_faults") as faults:
            faults[db] = "deaf"
        node.call("POST", "/v1/batches/start", {"vms": [web, db]})
        page.get_by_role("link", name="Summary").click()
        expect(main).to_contain_text("Its start waits for db. The request continues at", timeout=60_000)
        expect(page.locator("h1")).to_contain_text("Waits for db")
        page.get_by_role("button", name="Start", exact=True).click()
        expect(page.locator("h1")).to_contain_text("Running", timeout=60_000)

        page.locator(".tabs").get_by_role("link", name="Protection").click()
        main.get_by_role("link", name="db", exact=True).click()
        page.get_by_role("button", name="Remove… web").click()
        submit(page)
        expect(main).to_contain_text("No VM waits for this one.")
        assert node.call("GET", "/v1/start-order")["items"] == []
