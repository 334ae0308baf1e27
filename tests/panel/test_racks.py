"""Sites, racks, devices and cables in the panel of four real nodes, three of which vote."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.support.accessibility import LOOKS, check
from tests.support.node_cluster import join, member_role, run_nodes, start_voters
from tests.support.node_processes import create_qcow2
from tests.support.panel_sessions import (
    MARKUP,
    add_users,
    choose,
    expect_toast,
    panel_sessions,
    press,
    send_dialog,
    submit,
)
from tests.support.vm_pair import request_until_accepted, run_vm, wait_for_end

pytestmark = pytest.mark.web
# R1 has n1, whose switch depends on the power strip in R2. n4 is in no rack.
DEVICES = (
    {"rack": "R1", "node": "n1", "unit": 12, "height": 2, "manufacturer": "HPE", "model": MARKUP, "serial": "CZ2D"},
    {"rack": "R1", "name": "sw1", "kind": "switch", "unit": 24, "face": "rear"},
    {"rack": "R2", "node": "n2", "unit": 1},
    {"rack": "R2", "name": "pdu", "kind": "power-strip"},
    {"rack": "R3", "node": "n3", "unit": 40},
)


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """n1 has the VMs "shop" of the customer acme, and "web", whose standby is n3."""
    with run_nodes(tmp_path_factory.mktemp("racks")) as start:
        nodes = start_voters(start, 3) | {"n4": start("n4").ready()}
        first = nodes["n1"]
        join(nodes["n4"], first, "n4")
        add_users(first)
        first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
        first.call("POST", "/v1/customers", {"name": "acme", "email": "it@acme.example", "project": "acme"})
        run_vm(nodes, name="shop", project="acme")
        wait_for_end(first, request_until_accepted(first, f"/v1/vms/{run_vm(nodes, name='web')}/replicas", target="n3"))
        first.call("POST", "/v1/ha/arm", {})
        yield nodes


@pytest.fixture
def node(nodes):
    """n1, with no site before and after the test."""
    yield nodes["n1"]
    for kind in ("devices", "racks", "sites"):
        for row in nodes["n1"].call("GET", f"/v1/dcim/{kind}")["items"]:
            nodes["n1"].call(
                "DELETE", f"/v1/dcim/{kind}/{row['id']}", {"move_votes": True} if kind == "devices" else {}
            )


@pytest.fixture
def ids(node):
    """Adds the racks with ``DEVICES`` and their cables. Returns the IDs of racks and devices by name."""
    for name, row in (("R1", "a"), ("R2", "a"), ("R3", "b")):
        node.call(
            "POST", "/v1/dcim/racks", {"site": "dc1", "name": name, "row": row, "units": 24 if name < "R3" else 42}
        )
    for device in DEVICES:
        node.call("POST", "/v1/dcim/devices", device)
    for a, b in (("n1:eth0", "sw1:12"), ("sw1:psu", "pdu:1")):
        node.call("POST", "/v1/dcim/cables", {"a": a, "b": b})
    return {
        row["name"]: row["id"] for kind in ("racks", "devices") for row in node.call("GET", f"/v1/dcim/{kind}")["items"]
    }


@pytest.fixture
def open_panel(chromium, node):
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def box_of(page, name):
    return page.locator(".rack-device").filter(has=page.get_by_text(name, exact=True))


def units_of(page, name):
    """The numbers beside the box of a device, as they are on the screen."""
    box = box_of(page, name).bounding_box()
    middles = page.locator(".rack-unit").evaluate_all(
        "all => all.map((unit) => [unit.textContent, unit.getBoundingClientRect().y + unit.offsetHeight / 2])"
    )
    return sorted(int(text) for text, y in middles if box["y"] < y < box["y"] + box["height"])


def test_operator_adds_changes_and_deletes_a_rack_with_devices_and_a_cable(open_panel, node):
    page = open_panel("#/racks", "operator")
    expect(page.locator(".empty")).to_contain_text("There is no rack yet")
    press(page, "Add site")
    submit(page, name="İstanbul 1")
    press(page.locator(".site"), "Add rack")
    submit(page, name="R03", row="r1", units="12")
    page.locator(".rack-free[data-unit='3']").click()
    page.select_option("dialog [name=node]", "n1")
    expect(page.locator("dialog [name=move_votes]")).to_be_hidden()
    assert check(page, "device-dialog") == []
    submit(page, height="2")
    expect_toast(page, "n1 is now in the failure domain İstanbul 1/R03")
    expect(box_of(page, "n1")).to_contain_text("Up")
    assert units_of(page, "n1") == [3, 4]

    page.keyboard.press("c")
    page.select_option("dialog [name=kind]", "switch")
    send_dialog(page, name=MARKUP, unit="4")
    expect(page.locator("#e-unit")).to_contain_text("n1 is in U3-4")
    submit(page, unit="12")
    facts = page.locator(".rack-facts")
    expect(facts.locator("h2")).to_have_text(MARKUP)
    press(page, "Add cable")
    page.select_option("dialog [name=b_device]", label="n1 · İstanbul 1/R03")
    submit(page, a_port="7", b_port="eth0")
    choose(page.locator(".entry-line", has_text="n1:eth0"), "Change")
    submit(page, b_port="eth1")
    expect(page.locator(".entry-line")).to_contain_text("n1:eth1")
    assert [(c["a"], c["b"]) for c in node.call("GET", "/v1/dcim/cables")["items"]] == [(f"{MARKUP}:7", "n1:eth1")]

    choose(facts, "Move or change")
    submit(page, name="sw1", unit="")
    expect(page.locator(".rack-beside .rack-device")).to_contain_text("sw1")
    choose(page.locator(".head"), "Change")
    submit(page, name="R04", row="")
    expect(page.locator("h1")).to_have_text("R04")
    assert [node.call("GET", "/v1/dcim/racks/R04")[field] for field in ("row", "units", "devices")] == ["", 12, 2]

    choose(facts, "Delete")
    expect(page.locator("dialog")).to_contain_text("Its cables (1) are deleted, too")
    submit(page, typed="sw1")
    choose(page.locator(".head"), "Delete")
    send_dialog(page)
    expect(page.locator("dialog")).to_contain_text("it has devices (1)")
    press(page, "Cancel")
    box_of(page, "n1").click()
    choose(facts, "Delete")
    submit(page)
    choose(page.locator(".head"), "Delete")
    submit(page)
    choose(page.locator(".site"), "Change")
    submit(page, address="Esenyurt")
    expect(page.locator(".site")).to_contain_text("Esenyurt")
    choose(page.locator(".site"), "Delete")
    submit(page)
    expect(page.locator(".empty")).to_contain_text("There is no rack yet")


def test_keyboard_leads_from_a_node_to_its_place_and_to_what_fails_with_each_device(open_panel, node, ids):
    node.wait_for("/v1/dcim/impact?target=R1", lambda impact: impact["vms_restarting"] == 1)
    page = open_panel("#/nodes/n1", "viewer")
    page.get_by_role("link", name="dc1/R1 · U12").press("Enter")
    expect(box_of(page, "n1")).to_have_attribute("aria-current", "true")
    expect(page.locator(".rack-facts")).to_contain_text(MARKUP)
    expect(page.locator("main button")).to_have_count(0)

    page.keyboard.type("k")
    page.keyboard.press("Enter")
    expect(page.locator(".outcomes h2")).to_have_text("If sw1 fails")
    expect(box_of(page, "n1")).to_contain_text("Would be cut off")
    expect(box_of(page, "sw1")).to_be_focused()
    lines = [
        "1 device would be cut off from the networkn1",
        "1 node would failn1",
        "quorum would hold",
        "Would not restart",
        "on n3",
    ]
    expect(page.locator(".outcomes li")).to_contain_text([*lines, "acme (down: 1)", "keep runningn4"])
    assert check(page, "rack-device-1440") == []
    page.keyboard.press("Escape")
    expect(page.locator(".outcomes h2")).to_have_text("If dc1/R1 fails")
    expect(page.locator(".rack-facts")).to_contain_text("21 · U1–11, U14–23")
    expect(box_of(page, "n1")).to_contain_text("Up")

    node.call("POST", "/v1/dcim/cables", {"a": "n2:psu", "b": "pdu:2"})
    page.evaluate(f"location.hash = '#/racks/{ids['R2']}/{ids['pdu']}'")
    expect(page.locator(".outcomes li")).to_contain_text(
        ["2 devices would lose their power", "2 nodes would fail", "quorum would be lost"]
    )
    node.call("DELETE", "/v1/dcim/cables/sw1:psu")
    expect(page.locator(".outcomes li")).to_contain_text(["1 device would lose its powern2", "quorum would hold"])


def test_lists_are_searched_and_all_pages_fit_each_look(open_panel, node, ids):
    site = node.call("GET", "/v1/dcim/sites/dc1")["id"]
    pages = {
        "racks": ("", ".rack-tile"),
        "rack": (f"/{ids['R3']}", ".outcomes li"),
        "device": (f"/{ids['R1']}/{ids['sw1']}", ".rack-device.lost"),
        "site": (f"/site/{site}", ".two-columns:has(.rack-tile) .outcomes li"),
        "cables": ("/cables", "tr[data-id]"),
        "devices": ("/devices", "tr[data-id] .state"),
    }
    violations = []
    for look in LOOKS:
        page = open_panel("#/racks", "operator", look)
        for name, (address, ready) in pages.items():
            page.evaluate(f"location.hash = '#/racks{address}'")
            page.wait_for_selector(ready)
            violations += check(page, f"racks-{name}-{look[0]}")
            assert not re.search(r"dcim[.-]\w|undefined", page.inner_text("main"))
    assert violations == []
    page.fill(".filter-field input", "cz2d")
    expect(page.locator("tr[data-id]")).to_have_count(1)
    page.locator("tr[data-id]").click()
    expect(page.locator(".rack-facts h2")).to_have_text("n1")
    expect(page.locator(".rack-facts h2")).to_be_in_viewport()

    page.evaluate("location.hash = '#/racks/cables'")
    page.locator("tr[data-id]", has_text="pdu:1").get_by_role("button").click()
    page.get_by_role("menuitem", name="Sil").click()
    expect(page.locator("dialog pre").first).to_have_text("girginosvm dcim cable delete sw1:psu")
    submit(page)
    expect(page.locator("tr[data-id]:not(.removed)")).to_contain_text(["n1:eth0"])
    assert [cable["a"] for cable in node.call("GET", "/v1/dcim/cables")["items"]] == ["n1:eth0"]


def test_disabled_module_is_explained_and_enabled_from_the_page(open_panel, node):
    node.call("POST", "/v1/modules/dcim/disable", {})
    operator, admin = open_panel("#/racks/devices", "operator", LOOKS[1]), open_panel("#/racks")
    expect(operator.locator("main .status-note")).to_contain_text("dcim modülü devre dışı")
    expect(admin.locator(".empty")).to_be_visible()
    expect(admin.locator("main button")).to_have_text(["Enable the module…"])
    expect(operator.locator(".rack-tools button")).to_have_count(0)
    assert check(admin, "racks-disabled-1440") + check(operator, "racks-disabled-390") == []
    press(admin, "Enable the module")
    submit(admin)
    expect(operator.locator(".rack-tools")).to_have_text("Cihaz ekle…")


def test_change_that_moves_a_vote_needs_consent_and_a_failed_node_shows_in_its_rack(open_panel, nodes, ids):
    """It moves a vote and stops a node, so it comes last."""
    page = open_panel(f"#/racks/{ids['R3']}/{ids['n3']}", "operator")
    choose(page.locator(".rack-facts"), "Move or change")
    page.select_option("dialog [name=rack]", "dc1/R2")
    send_dialog(page, unit="5")
    expect(page.locator("dialog .form-error:visible")).to_contain_text("would move a vote to n4")
    page.get_by_label("Agree that votes move").check()
    assert check(page, "device-consent") == []
    submit(page)
    nodes["n1"].wait_until(lambda: member_role(nodes["n1"], "n4") == "voter", "n4 to vote")
    expect(page.locator("h1")).to_have_text("R2")

    nodes["n2"].stop()
    expect(box_of(page, "n2")).to_contain_text("Unreachable")
    expect(box_of(page, "n3")).to_contain_text("Up")
    assert check(page, "rack-unreachable") == []
    page.keyboard.type("gr")
    expect(page.locator(".rack-tile", has_text="R2")).to_contain_text("Unreachable: 1")
