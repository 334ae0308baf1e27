"""Actions on nodes and members, permissions of roles, placement, and actions that need a quorum."""

from __future__ import annotations

import re
from typing import Any
from urllib.parse import unquote

import pytest
from playwright.sync_api import expect

from girginosvm.core.access import Role, is_allowed
from girginosvm.features.registry import REGISTRY
from tests.support.node_cluster import StartNode, create_join_token, start_node
from tests.support.sample_cluster import IMAGE, node_id
from tests.support.sent_requests import SentRequests

__all__ = ["start_node"]
from girginosvm.features.cluster.node.commands import CordonNode

pytestmark = pytest.mark.web
N2 = f"/v1/nodes/{node_id('n2')}"


def choose_action(page: Any, action: str, name: str = "") -> Any:
    """Choose an action from the buttons of a node, or from its menu if ``name`` is given. Returns the dialog."""
    if name:
        page.get_by_role("button", name=f"More for {name}").click()
        page.get_by_role("menuitem", name=action).click()
    else:
        page.get_by_role("button", name=action, exact=True).click()
    return page.get_by_role("alertdialog")


def choose_maintenance(page: Any, option: str) -> Any:
    dialog = choose_action(page, "Maintenance…")
    dialog.get_by_role("radio", name=option).check()
    return dialog


def test_node_is_cordoned_with_reason_and_uncordoned(open_page: Any, daemon: Any, sent: SentRequests) -> None:
    page = open_page("#/nodes/n2")
    dialog = choose_maintenance(page, "Only cordon")
    expect(dialog).to_contain_text("n2 gets no new VMs. The VMs on it are not affected.")
    expect(dialog).to_contain_text(re.compile(r"VMs on this node: .* and \d+ more"))
    dialog.get_by_label("Reason").fill("disk değişiyor")
    dialog.locator("summary").click()
    assert (
        dialog.locator("pre").first.inner_text() == "girginosvm node maintenance on --cordon n2 --why 'disk değişiyor'"
    )
    dialog.get_by_role("button", name="Cordon n2").click()
    page.wait_for_selector("h1:has-text('Cordoned')")
    expect(page.locator(".reasons")).to_contain_text("Cordoned by admin@example.org. Reason: disk değişiyor.")
    assert sent.paths() == [("POST", f"{N2}/cordon")]
    assert unquote(sent[0].headers["x-why"]) == "disk değişiyor"
    choose_action(page, "Uncordon…").get_by_role("button", name="Uncordon n2").click()
    page.wait_for_selector("h1:has-text('Up')")
    expect(page.locator(".reasons")).to_have_count(0)


@pytest.mark.parametrize("vm_count", [0])  # with VMs, the page of the evacuation opens
def test_maintenance_and_drain_each_keep_node_cordoned(open_page: Any, daemon: Any, sent: SentRequests) -> None:
    page = open_page("#/nodes/n2")
    dialog = choose_action(page, "Maintenance…")
    expect(dialog.get_by_role("radio", name="Move the VMs")).to_be_checked()
    dialog.get_by_role("button", name="Start maintenance of n2").click()
    page.wait_for_selector("h1:has-text('Maintenance')")
    dialog = choose_maintenance(page, "Prepare for shutdown")
    expect(dialog.get_by_role("radio")).to_have_count(2)  # it is in maintenance already
    dialog.locator("summary").click()
    assert dialog.locator("pre").first.inner_text() == "girginosvm node maintenance on --drain --node n2"
    dialog.get_by_role("button", name="Prepare n2 for shutdown").click()
    expect(page.locator(".reasons")).to_contain_text("Prepared for shutdown by admin@example.org.")
    expect(page.locator(".facts:has-text('Reachable')")).to_contain_text("Observer · has no vote")
    dialog = choose_action(page, "End maintenance…")
    expect(dialog).to_contain_text("n2 still gets no new VMs: it is prepared for shutdown.")
    dialog.get_by_role("button", name="End maintenance of n2").click()
    choose_action(page, "Return to service…").get_by_role("button", name="Return n2 to service").click()
    page.wait_for_selector("h1:has-text('Up')")
    assert sent.paths() == [
        ("POST", f"{N2}/maintenance"),
        ("POST", "/v1/membership/drain"),
        ("DELETE", f"{N2}/maintenance"),
        ("POST", "/v1/membership/undrain"),
    ]


def test_leader_preference_is_set_and_kept(open_page: Any, daemon: Any, sent: SentRequests) -> None:
    page = open_page("#/nodes/n2")
    dialog = choose_action(page, "Leader preference…", "n2")
    expect(dialog.get_by_label("Preference")).to_have_value("any")
    dialog.get_by_label("Preference").select_option("first")
    dialog.locator("summary").click()
    assert dialog.locator("pre").first.inner_text() == "girginosvm node set --node n2 --leader first"
    dialog.get_by_role("button", name="Set leader preference").click()
    expect(page.get_by_text("The leader preference of n2 was changed.")).to_be_visible()
    assert sent.paths() == [("POST", "/v1/membership/lead")]
    expect(page.locator(".facts:has-text('Reachable')")).to_contain_text("Leader preferenceFirst")
    expect(choose_action(page, "Leader preference…", "n2").get_by_label("Preference")).to_have_value("first")


def test_refused_node_action_shows_error_in_dialog(open_page: Any, daemon: Any, page_errors: list[str]) -> None:
    for node in ("n2", "n3"):
        daemon.post("/v1/membership/drain", node=node)
    page = open_page("#/nodes/n1")
    dialog = choose_maintenance(page, "Prepare for shutdown")
    dialog.get_by_role("button", name="Prepare n1 for shutdown").click()
    dialog.get_by_role("alert").get_by_text("cannot drain node n1").wait_for()
    assert all("409" in error for error in page_errors)


def test_failure_domain_is_set_and_listed(open_page: Any) -> None:
    page = open_page("#/nodes/n3")
    dialog = choose_action(page, "Failure domain…", "n3")
    dialog.get_by_label("Failure domain").fill("rack 7/b")
    dialog.locator("summary").click()
    assert dialog.locator("pre").first.inner_text() == "girginosvm node set n3 --domain 'rack 7/b'"
    dialog.get_by_role("button", name="Set failure domain").click()
    expect(dialog).to_contain_text("letters, digits and _ . : / -")
    dialog.get_by_label("Failure domain").fill("rack7/b")
    dialog.get_by_role("button", name="Set failure domain").click()
    page.wait_for_selector("dd:has-text('rack7/b')")
    page.goto(page.url.partition("#")[0] + "#/nodes")
    page.wait_for_selector(f"tr[data-id='{node_id('n3')}'] >> text=rack7/b")


def test_network_for_migrations_is_set_shown_and_removed(open_page: Any) -> None:
    page = open_page("#/nodes/n3")
    shown = page.locator("dd", has_text="Replication network")
    for before, network, count in (("default", "replication", 1), ("replication", "default", 0)):
        dialog = choose_action(page, "Network for migrations…", "n3")
        expect(dialog).to_contain_text("n3 has no replication address yet")
        expect(dialog.get_by_role("combobox")).to_have_value(before)
        dialog.get_by_role("combobox").select_option(network)
        dialog.locator("summary").click()
        assert dialog.locator("pre").first.inner_text() == f"girginosvm node set n3 --migration-network {network}"
        dialog.get_by_role("button", name="Set network").click()
        expect(shown).to_have_count(count)


def test_unmanaged_vm_is_marked_and_shows_its_node(open_page: Any, daemon: Any) -> None:
    daemon.add_unmanaged_vms("n2", "mail-old")
    page = open_page("#/machines?show=foreign")
    row = page.locator("tr[data-id]")
    expect(row).to_have_count(1)
    expect(row.locator(".k-name .tag")).to_have_text("Unmanaged")
    row.locator("a").click()
    expect(page.locator("#detail .status-note")).to_contain_text("Unmanaged VM on n2.")


def test_open_menu_stays_open_while_vms_change(open_page: Any, daemon: Any) -> None:
    page = open_page("#/nodes/n1")
    page.get_by_role("button", name="More for n1").click()
    item = page.get_by_role("menuitem", name="Failure domain…")
    item.wait_for()
    page.wait_for_selector(".status-note, .lines.vm-lines")
    daemon.change_host("n1", memory_gb=195)
    page.wait_for_selector(".capacity:has-text('195 GiB')")
    daemon.post("/v1/nodes/n1/cordon")
    page.wait_for_timeout(500)
    expect(item).to_be_visible()  # although the page would have other content by now
    page.keyboard.press("Escape")
    expect(page.locator("h1")).to_contain_text("Cordoned")


def test_removing_node_from_its_page_lists_vms(open_page: Any) -> None:
    page = open_page("#/nodes/n3")
    dialog = choose_action(page, "Remove from the cluster…", "n3")
    expect(dialog.locator(".impact")).to_contain_text("13 VMs")
    expect(dialog).to_contain_text("replaces its certificate authority (CA) and its cluster key")
    expect(dialog.get_by_role("button", name="Remove n3")).to_be_disabled()


def test_leaving_cluster_shows_consequences_and_refusal(
    open_page: Any, daemon: Any, page_errors: list[str], sent: SentRequests
) -> None:
    page = open_page("#/cluster")
    dialog = choose_action(page, "Leave the cluster…", "n1")
    expect(dialog.locator(".impact")).to_contain_text("ends")
    expect(dialog).to_contain_text(re.compile(r"\d+ VMs are on this node. Delete them first"))
    submit = dialog.get_by_role("button", name="Leave the cluster")
    expect(submit).to_be_disabled()
    dialog.get_by_label("Type n1 to confirm").fill("n1")
    submit.click()
    expect(dialog.get_by_role("alert")).to_contain_text(re.compile("this node cannot leave: .*it has these VMs"))
    assert sent.paths() == [("POST", "/v1/membership/leave")]
    page.keyboard.press("Escape")
    page.get_by_role("button", name="More for n2").click()
    expect(page.get_by_role("menuitem", name="Leave the cluster…")).to_have_count(
        0
    )  # a node only leaves in its own panel
    assert all("409" in error for error in page_errors)


def test_witness_has_own_join_command(open_page: Any, daemon: Any) -> None:
    page = open_page("#/cluster")
    page.get_by_role("button", name="Add witness…").click()
    page.get_by_role("alertdialog").get_by_role("button", name="Create join token").click()
    token_dialog = page.get_by_role("dialog", name="Join token for one node")
    expect(token_dialog.locator(".secret")).to_contain_text(
        f"girginosvm cluster join --witness --center {daemon.url.rstrip('/')} --token-file - <<< ops-"
    )
    expect(token_dialog).to_contain_text("witness = true")


@pytest.mark.parametrize(("vm_count", "node_count", "node_settings"), [(0, 1, {"witness": True})])
def test_witness_joins_with_its_own_form(open_page: Any, start_node: StartNode, sent: SentRequests) -> None:
    center = start_node("other").ready()
    center.call("DELETE", "/v1/networks/default")  # it has other addresses than the network of this node
    body = {"center": f"https://127.0.0.1:{center.port}", "token": create_join_token(center)}
    page = open_page("#/cluster")
    page.get_by_role("link", name="Become a witness…").click()
    page.fill("#f-center", body["center"])
    page.fill("#f-token", body["token"])
    command = page.locator(".equivalent pre").first.inner_text().replace("\\\n ", "")
    assert command.startswith(f"girginosvm cluster join --witness --center {body['center']}")
    page.get_by_role("button", name="Join cluster").click()
    page.get_by_role("heading", name="Joining the cluster").wait_for()
    assert sent.last() == ("POST", "/v1/witness", body)


def test_viewer_sees_all_pages_without_write_actions(open_page: Any, daemon: Any) -> None:
    daemon.delete_vm("vm-00037", purge=False)
    page = open_page("#/machines", user="viewer")
    write_actions = re.compile(r"…$|^Create\b|^Start$|^More for|^Add ")
    pages = {
        "#/machines": "tr[data-id]",
        "#/machines?view=tree": ".branch",
        "#/machines/vm-00001": "#detail .facts",
        "#/nodes/n2": ".facts",
        "#/cluster": ".members tbody tr",
        f"#/images/{IMAGE}": "#detail .facts",
        f"#/network/{daemon.id_of('network')}": "#detail .facts",
        f"#/storage/{daemon.id_of('pool')}": "#detail .facts",
        "#/storage/kept": "tr[data-id]",
    }
    base = page.url.partition("#")[0]
    for address, ready in pages.items():
        page.goto(base + address)
        page.wait_for_selector(ready)
        # Links to past operations are named after them.
        texts = page.locator(".main :is(button, a:not(.ops a))").all_inner_texts()
        labels = [button.get_attribute("aria-label") or "" for button in page.locator(".main button").all()]
        assert [text for text in (*texts, *labels) if write_actions.search(text.strip())] == [], address
    page.goto(base + "#/machines/new")
    page.get_by_role("heading", name="Your role does not allow this").wait_for()
    page.goto(base + "#/settings")
    page.wait_for_selector("h1:has-text('Settings')")
    expect(page.get_by_role("heading", name="Users")).to_have_count(0)
    page.keyboard.press("Control+k")
    search = page.get_by_role("combobox", name="Search")
    search.fill("shut down billing-00002")
    expect(page.get_by_role("option")).to_have_count(0)
    search.fill("create")
    expect(page.get_by_role("option")).to_have_count(0)
    search.fill("serial billing-00002")  # guests print passwords there
    expect(page.get_by_role("option")).to_have_count(0)
    search.fill("events billing-00002")
    page.get_by_role("option", name="Events billing-00002").wait_for()
    page.keyboard.press("Escape")
    page.goto(base + "#/machines")
    page.wait_for_selector("tr[data-id]")
    page.keyboard.press("?")
    keys = page.get_by_role("dialog", name="Keyboard shortcuts")
    expect(keys).to_contain_text("Search everything")
    expect(keys).not_to_contain_text("Create")


def test_panel_permissions_match_server(open_page: Any) -> None:
    page = open_page("#/machines")
    roles = [role for role in Role if role is not Role.BILLING]  # only API tokens have it, and they cannot sign in
    pairs = [(role.value, kind.action.permission) for kind in REGISTRY.actions for role in roles]
    answers = page.evaluate(
        """async (pairs) => {
          const { roleAllows } = await import("/permissions.js");
          return pairs.map(([role, permission]) => roleAllows(role, permission));
        }""",
        pairs,
    )
    assert dict(zip(pairs, answers, strict=True)) == {pair: is_allowed(Role(pair[0]), pair[1]) for pair in pairs}


def leave_two_candidates(daemon: Any) -> None:
    """n2 has 100 GiB of its 256 GiB provisioned, which is less than n1 has. n3 is cordoned."""
    daemon.engine.run(CordonNode(node=node_id("n3")), reason="its disks are changed")


def test_vm_form_previews_placement(open_page: Any, daemon: Any) -> None:
    leave_two_candidates(daemon)
    page, previews = open_page("#/machines/new"), []
    page.on("request", lambda request: previews.append(request.url) if "/v1/placement?" in request.url else None)
    footer = page.locator(".form-foot .description")
    expect(footer).to_contain_text("Will be placed on n2, the best of 2 suitable nodes.")
    expect(footer).to_contain_text("40 % of its memory is then provisioned.")  # 40.7 %, rounded as on the VM's page
    expect(page.locator("#s-memory_mb")).to_contain_text("that are free on n2")
    before = len(previews)
    page.fill("#f-memory_mb", "512")
    expect(footer).to_contain_text(
        "No node is suitable at the moment. n1 has too little memory: 137 GiB free, 512 GiB requested; n2 has"
    )
    # Typing without a pause sends one request, and changing the name sends none.
    assert len(previews) == before + 1
    assert "memory_mb=524288" in previews[-1]
    page.fill("#f-name", "fresh")
    page.wait_for_timeout(500)
    assert len(previews) == before + 1


def test_placement_reasons_are_translated(open_page: Any, daemon: Any) -> None:
    leave_two_candidates(daemon)
    page = open_page(f"#/machines/{daemon.create_vm('fresh')['vm']}", locale="tr-TR")
    reasons = page.locator("#detail .section").filter(has=page.get_by_role("heading", name="Yerleştirme"))
    expect(reasons).to_contain_text(
        "uygun 2 düğümün en iyisi: bu sanal makineyle birlikte belleğinin %40 kadarı tahsis edilmiş"
    )
    reasons.locator("summary").click()
    expect(reasons).to_contain_text("yerleştirmeye kapalı: its disks are changed")


def test_vm_shows_placement_reasons(open_page: Any, daemon: Any) -> None:
    leave_two_candidates(daemon)
    page = open_page(f"#/machines/{daemon.create_vm('fresh')['vm']}")
    reasons = page.locator("#detail .section").filter(has=page.get_by_role("heading", name="Placement"))
    expect(reasons).to_contain_text(
        "n2 is the best of 2 suitable nodes: 40 % of its memory is provisioned, this VM included."
    )
    reasons.locator("summary").click()
    expect(reasons).to_contain_text("n3 is cordoned: its disks are changed.")
    reasons.get_by_role("link", name="n2").first.click()
    expect(page.locator("h1")).to_contain_text("n2")


def test_palette_finds_nodes_and_disables_writes_without_quorum(
    open_page: Any, daemon: Any, sent: SentRequests
) -> None:
    daemon.write_serial_log("vm-00021")
    page = open_page("#/machines")
    page.keyboard.press("Control+k")
    search = page.get_by_role("combobox", name="Search")
    search.fill("maintenance n2")
    page.get_by_role("option", name="Maintenance n2").wait_for()
    page.keyboard.press("Enter")
    page.get_by_role("alertdialog", name="Maintenance of n2").wait_for()
    assert sent == []  # Enter only opened the dialog
    page.keyboard.press("Escape")
    daemon.set_unreachable("n2", "n3")
    page.wait_for_selector(".no-quorum")
    page.keyboard.press("Control+k")
    search.fill("maintenance n2")
    option = page.get_by_role("option", name="Maintenance n2")
    expect(option).to_have_attribute("aria-disabled", "true")
    expect(option).to_contain_text("not possible now")
    expect(page.locator(".read-only-note")).to_contain_text("No quorum: 1 of 3 voting nodes are reachable.")
    page.keyboard.press("Enter")
    expect(page.get_by_role("alertdialog")).to_have_count(0)
    expect(search).to_be_visible()
    search.fill("serial crm-00021")
    expect(page.locator(".read-only-note")).to_be_hidden()
    page.get_by_role("option", name="Serial log crm-00021").wait_for()
    page.keyboard.press("Enter")
    page.wait_for_selector(".serial:has-text('Started sshd')")
