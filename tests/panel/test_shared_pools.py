"""Pools on Ceph and NFS in the panel of three real nodes on fake hosts, from their creation to a takeover by hand."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, Route, expect

from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.shared_storage.driver import FakeSharedPools
from tests.support.accessibility import LOOKS, check
from tests.support.node_cluster import run_nodes, start_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import add_users, expect_toast, panel_sessions, press, send_dialog, submit
from tests.support.shared_pools import KEY
from tests.support.vm_pair import host_of, request_until_accepted, wait_for_end

pytestmark = pytest.mark.web
Nodes = dict[str, Node]
OTHER_KEY = KEY.replace("DA0", "EA0")
WORDS_OF_DRBD = re.compile("DRBD|[Cc]op(y of|y on|ies)|[Rr]eplica")


class Panel:
    """An administrator works in ``page``. ``narrow`` shows the same in Turkish, on a phone."""

    def __init__(self, page: Page, narrow: Page) -> None:
        self.page, self.narrow = page, narrow

    def go(self, address: str) -> Page:
        for page in (self.page, self.narrow):
            page.goto(f"{page.url.partition('#')[0]}#/{address}")
        return self.page

    def look(self, name: str, turkish: str) -> None:
        """Check the accessibility of both, when the narrow one has this text."""
        expect(self.narrow.locator("body")).to_contain_text(turkish)
        assert check(self.page, f"shared-{name}-en") + check(self.narrow, f"shared-{name}-tr") == []

    def open_dialog(self, name: str, english: str, turkish: str) -> None:
        press(self.page, english)
        press(self.narrow, turkish)
        for page in (self.page, self.narrow):
            page.wait_for_selector("dialog[open]")
        expect(self.page.locator("dialog")).not_to_contain_text(WORDS_OF_DRBD, use_inner_text=True)
        self.look(name, turkish)
        self.narrow.keyboard.press("Escape")


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    with run_nodes(tmp_path_factory.mktemp("shared")) as start:
        nodes = start_voters(start, 3)
        nodes["n1"].upload_image("tiny", create_qcow2(nodes["n1"].root / "tiny.qcow2"))
        nodes["n1"].wait_for("/v1/pools/default", lambda pool: len(pool["nodes"]) == 3)
        add_users(nodes["n1"])
        yield nodes


@pytest.fixture(scope="module")
def panel(chromium: Browser, nodes: Nodes) -> Iterator[Panel]:
    with panel_sessions(chromium, nodes["n1"]) as sign_in:
        yield Panel(*(sign_in("#/storage", look=look) for look in LOOKS))


def finish(nodes: Nodes, path: str, **body: Any) -> Any:
    answer = request_until_accepted(nodes["n1"], path, **body)
    assert wait_for_end(nodes["n1"], answer)["state"] == "done"
    return answer


@pytest.fixture(scope="module")
def pool(nodes: Nodes) -> str:
    settings = {"ceph_monitors": "127.0.0.1", "ceph_pool": "vms", "ceph_user": "gvm", "key": KEY}
    return str(finish(nodes, "/v1/pools", name="ceph", **settings)["pool"])


@pytest.fixture(scope="module")
def vm(nodes: Nodes, pool: str) -> str:
    return str(finish(nodes, "/v1/vms", name="web", image="tiny", memory_mb=64, node="n3", pool=pool)["vm"])


def storage_of(node: Node) -> FakeSharedPools:
    return FakeSharedPools(host_of(node))


def test_ceph_pool_is_created_from_a_keyring_checked_and_changed(nodes: Nodes, panel: Panel) -> None:
    with storage_of(nodes["n1"]).edit() as servers:
        servers.key = KEY
    page = panel.go("storage/ceph/new?name=fast&ceph_monitors=127.0.0.1&ceph_pool=ssd")
    page.fill("#f-key", f"[client.gvm]\nkey = {OTHER_KEY}")
    press(page, "Create fast")
    expect(page.get_by_role("alert")).to_contain_text("has failed its test")
    keyring = f"[client.gvm]\r\n\tkey = {KEY}\r\n".encode("utf-16")
    page.set_input_files(
        "#f-key + input[type=file]", {"name": "gvm.keyring", "mimeType": "text/plain", "buffer": keyring}
    )
    expect(page.locator("#f-key")).to_have_value(re.compile(KEY))
    conf = ("# üretim\r\n" * 600 + "[mon.a]\r\nmon addr = 127.0.0.1; old was 127.0.0.9\r\n").encode("cp1254")
    page.get_by_label("File ceph.conf").set_input_files({"name": "ceph.conf", "mimeType": "text/plain", "buffer": conf})
    expect(page.locator("#f-ceph_monitors")).to_have_value(re.compile("mon addr"))
    expect(page.locator(".equivalents")).to_contain_text("--key-file FILE")
    expect(page.locator(".equivalents")).not_to_contain_text(KEY)
    page.get_by_label("Use for new VMs").check()
    panel.look("create", "Monitörler")
    press(page, "Create fast")
    expect(page.get_by_text("Reaches the pool")).to_have_count(3)
    assert nodes["n1"].call("GET", "/v1/vm-defaults")["pool"] == "fast"
    nodes["n1"].call_ok("POST", "/v1/vm-defaults", {"pool": ""})
    panel.go(f"storage/{nodes['n1'].call('GET', '/v1/pools/fast')['id']}")
    press(page, "Check…")
    submit(page)
    expect_toast(page, "fast works on n1, n2, n3. The fence is proved.")
    panel.open_dialog("change", "Change access…", "Erişimi değiştir…")
    expect(page.locator("#f-ceph_monitors")).to_have_value("127.0.0.1")
    send_dialog(page, key=OTHER_KEY)
    expect(page.locator("dialog")).to_contain_text("has failed its test")
    submit(page, key="", ceph_monitors="127.0.0.1, 127.0.0.2")
    expect(page.locator("#detail")).to_contain_text("127.0.0.2")


def test_nfs_pool_is_created_claimed_and_removed(nodes: Nodes, panel: Panel) -> None:
    page = panel.go("storage/new")
    page.get_by_role("link", name="NFS", exact=True).click()
    page.fill("#f-nfs", "127.0.0.1:/vms")
    page.fill("#f-name", "nas")
    press(page, "Create nas")
    expect(page.get_by_text("Reaches the pool")).to_have_count(3)
    panel.go("storage")
    expect(page.locator("tr", has_text="127.0.0.1:/vms")).to_contain_text(re.compile("3 / 3.*About 90"))
    panel.look("list", "nas")
    nas = nodes["n1"].call("GET", "/v1/pools/nas")
    with ThreadPoolExecutor() as threads:  # Playwright has this thread's event loop
        threads.submit(asyncio.run, storage_of(nodes["n1"]).write_note(nas["path"], "cluster", "another")).result()
    panel.go(f"storage/{nas['id']}")
    panel.open_dialog("claim", "Claim…", "Sahiplen…")
    with page.expect_response("**/claim") as answer:
        send_dialog(page, typed="nas")
    assert answer.value.ok, answer.value.text()
    expect(page.get_by_text("Reaches the pool")).to_have_count(3)
    press(page, "Remove…")
    submit(page)
    expect(page.locator("tr", has_text="127.0.0.1:/vms")).to_have_count(0)


def test_check_names_the_guests_with_a_former_user(nodes: Nodes, panel: Panel, pool: str, vm: str) -> None:
    page = panel.go(f"storage/{pool}")
    press(page, "Change access…")
    send_dialog(page, ceph_user="second", key=KEY)
    expect(page.locator("#detail")).to_contain_text("second")
    press(page, "Check…")
    submit(page)
    expect_toast(page, "still use a former Ceph user, until they are started again or migrate: web (gvm).")
    page.locator(".toast", has_text="former Ceph user").get_by_role("button").click()


def test_findings_are_listed_and_an_orphan_that_is_gone_is_not_retained(nodes: Nodes, panel: Panel, pool: str) -> None:
    """A survey takes two minutes, so its findings are added to the node's answer."""
    path, row = f"rbd:ceph/{pool}-0", nodes["n1"].call("GET", f"/v1/pools/{pool}")
    row["shared"]["orphans"] = [{"path": path, "size_bytes": 2**30}]
    row["shared"]["unknown_clients"] = [{"path": path, "address": "127.0.0.9:0/1234567890"}]

    def answer(route: Route) -> None:
        route.fulfill(json={"items": [row], "next": ""})

    panel.go(f"storage/{pool}")
    try:
        for page in (panel.page, panel.narrow):
            page.route(re.compile(r"/v1/pools\?"), answer)
            page.reload()
            page.get_by_text("127.0.0.9").hover()  # scrolls there, also if the list is drawn again meanwhile
        panel.look("findings", "Sahipsiz diskler")
        press(panel.page, "Retain…")
        send_dialog(panel.page)
        expect(panel.page.locator("dialog")).to_contain_text(f"{path} is not a disk of girginosvm")
    finally:
        for page in (panel.page, panel.narrow):
            page.unroute_all()
            page.reload()


def test_vm_that_waits_for_its_storage_is_named_until_that_is_back(
    nodes: Nodes, panel: Panel, pool: str, vm: str
) -> None:
    storage_of(nodes["n3"]).cut()
    try:
        for name, address, english, turkish in (
            ("pool", f"storage/{pool}", "1 VM waits for storage pool ceph", "havuzunu bekliyor"),
            ("incident", "incident", "Waiting guests continue", "bekleyen konuklar"),
            ("overview", "overview", "1 VM waits for storage pool ceph", "havuzunu bekliyor"),
            ("vms", "machines", "Waits for storage", "Depolama bekleniyor"),
            ("vm", f"machines/{vm}", "The VM waits for storage pool ceph.", "depolama havuzunu bekliyor"),
        ):
            expect(panel.go(address).locator("main")).to_contain_text(english)
            panel.look(name, turkish)
    finally:
        storage_of(nodes["n3"]).cut(is_cut=False)
    expect(panel.page.locator("main")).not_to_contain_text("The VM waits")
    expect(panel.page.locator("main")).not_to_contain_text("Waits for storage")


def test_migration_says_whether_disks_are_copied(panel: Panel, vm: str) -> None:
    page = panel.go(f"machines/{vm}")
    press(page, "More for web")
    page.get_by_role("menuitem", name="Migrate…").click()
    expect(page.get_by_text("are not copied")).to_be_visible()
    expect(page.get_by_role("radio", disabled=False)).to_have_count(2)
    assert check(page, "shared-migrate-en") == []
    page.select_option("dialog [name=pool]", "default")
    expect(page.get_by_text("are not copied")).to_be_hidden()


def test_retained_disk_of_another_node_is_attached(nodes: Nodes, panel: Panel, vm: str) -> None:
    old = finish(nodes, "/v1/vms", name="old", image="tiny", memory_mb=64, node="n1", pool="ceph")["vm"]
    wait_for_end(nodes["n1"], nodes["n1"].call("DELETE", f"/v1/vms/{old}", {"force": True}))
    page = panel.go(f"machines/{vm}/hardware/disks")
    press(page, "Attach")
    submit(page)
    expect(page.get_by_role("heading", name="Disk 1")).to_be_visible()


def test_vm_gets_a_standby_node_and_is_taken_over_by_hand(nodes: Nodes, panel: Panel, vm: str) -> None:
    page = panel.go(f"machines/{vm}/protection")
    panel.open_dialog("standby", "Protect on a chosen node…", "Seçilen düğümle koru…")
    page.select_option("dialog [name=target]", "n1")
    submit(page)
    panel.go(f"replicas/{vm}")
    press(page, "Change standby node…")
    submit(page)
    expect(page.locator("#detail")).to_contain_text("The standby node is n2.")
    expect(page.locator("main")).not_to_contain_text(WORDS_OF_DRBD)
    panel.look("ha", "Standby düğüm: n2")
    nodes["n3"].stop()
    storage_of(nodes["n3"]).lose_power()
    FakeDomains(host_of(nodes["n3"])).kill(vm, reason="crashed")
    nodes["n1"].wait_for("/v1/incident", lambda incident: incident["state"] == "active")
    panel.open_dialog("promote", "Run on another node…", "Başka düğümde çalıştır…")
    submit(page, typed="web")
    nodes["n1"].wait_for(f"/v1/vms/{vm}", lambda row: (row["node"], row["state"]) == ("n2", "running"))
    expect(page.locator("#detail")).to_contain_text("The standby node is n1.")
    press(page, "End protection…")
    submit(page)
    expect(page.locator("#detail")).to_contain_text("protection is off for this VM")
    expect(page.locator("#detail").get_by_role("button", name="Protect…")).to_be_visible()  # although n3 is still down
