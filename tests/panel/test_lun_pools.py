"""A pool on a LUN in the panel of three real nodes on fake hosts, from the choice of the LUN to its removal."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, expect

from girginosvm.hypervisor.fake.lun.link import SECOND_WWID, WWID, LunLink
from tests.support.node_cluster import run_nodes, start_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import add_users, expect_toast, panel_sessions, press, submit
from tests.support.two_looks import TwoLooks
from tests.support.vm_pair import host_of, request_until_accepted, wait_for_end

pytestmark = pytest.mark.web
Nodes = dict[str, Node]
PARTLY_ATTACHED = "36001405" + "c" * 25


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    with run_nodes(tmp_path_factory.mktemp("lun")) as start:
        nodes = start_voters(start, 3)
        nodes["n1"].upload_image("tiny", create_qcow2(nodes["n1"].root / "tiny.qcow2"))
        nodes["n1"].wait_for("/v1/pools/default", lambda pool: len(pool["nodes"]) == 3)
        add_users(nodes["n1"])
        yield nodes


@pytest.fixture(scope="module")
def panel(chromium: Browser, nodes: Nodes) -> Iterator[TwoLooks]:
    with panel_sessions(chromium, nodes["n1"]) as sign_in:
        yield TwoLooks(sign_in, "lun")


@pytest.fixture(scope="module")
def pool(nodes: Nodes) -> str:
    answer = request_until_accepted(nodes["n1"], "/v1/pools", name="san", lun=WWID)
    assert wait_for_end(nodes["n1"], answer)["state"] == "done"
    nodes["n1"].wait_for("/v1/pools/san", lambda row: len(row["reached_by"]) == 3)
    return str(answer["pool"])


def link_of(node: Node) -> LunLink:
    return LunLink(host_of(node))


def contents_of(luns: Any, wwid: str) -> str:
    return str(next(each["contents"] for each in luns["items"] if each["wwid"] == wwid))


def test_lun_with_data_is_wiped_only_after_a_question_and_is_empty_after_the_removal(
    nodes: Nodes, panel: TwoLooks, pool: str
) -> None:
    link = link_of(nodes["n1"])
    link.change(SECOND_WWID, data="xfs", reports_aborts=False)
    link.add_lun(PARTLY_ATTACHED, 2**40)
    link_of(nodes["n2"]).change_host(PARTLY_ATTACHED, is_attached=False)
    page = panel.go("storage/lun/new?name=old")
    expect(page.locator("#f-lun")).to_contain_text(re.compile("has storage pool san.*n1 2/2, n2 2/2, n3 2/2"))
    expect(page.get_by_label(WWID)).to_be_disabled()
    expect(page.get_by_label(PARTLY_ATTACHED)).to_be_disabled()
    expect(page.locator("#f-lun")).to_contain_text("it is not attached on n2")
    press(page, "Create old")
    expect(page.locator("#e-lun")).to_have_text("Choose a LUN.")
    panel.in_both(lambda each: each.get_by_label(SECOND_WWID).check())
    press(page, "Create old")
    expect(page.locator("#e-wipe")).to_contain_text("This LUN has data")
    panel.in_both(lambda each: each.check("#f-wipe"))
    expect(page.locator(".equivalents")).to_contain_text(re.compile(rf"--lun {SECOND_WWID}[\s\\]+--wipe"))
    panel.look("create", "on no real array", "gerçek bir depolama ünitesinde denenmedi")
    expect(page.locator("#s-trust_abort")).to_contain_text("a late write damages a disk")
    expect(panel.turkish.locator("#f-lun [lang=en]")).to_have_count(0)
    panel.in_both(lambda each: each.click("main [type=submit]"))
    panel.look_at_dialog("wipe", "This cannot be undone", "geri alınamaz")
    expect(page.locator("dialog [type=submit]")).to_be_disabled()
    page.keyboard.press("Escape")
    expect(page.locator("main [type=submit]")).to_be_enabled()
    assert [
        each["contents"] for each in nodes["n1"].call("GET", "/v1/luns")["items"] if each["wwid"] == SECOND_WWID
    ] == ["data"]

    press(page, "Create old")
    submit(page, typed="old")
    expect(page.get_by_text("Admitted · 2 of 2 paths up")).to_have_count(3)
    panel.go(f"storage/{nodes['n1'].call('GET', '/v1/pools/old')['id']}")
    expect(page.locator("#detail")).to_contain_text("Only by hand")
    panel.look("manual", "has no automatic failover", "otomatik yük devretme yapılmaz")
    panel.press("Stop resets…", "Sıfırlamayı kapat…")
    panel.look_at_dialog("trust", "No test can show that", "testle kanıtlanamaz")
    expect(page.locator("dialog [type=submit]")).to_be_disabled()
    submit(page, typed="old")
    expect(page.locator("#detail")).to_contain_text("without a reset")
    expect(page.locator("#detail")).not_to_contain_text("no automatic failover")
    press(page, "Use resets…")
    expect(page.locator("dialog")).to_contain_text("fail over only by hand")
    submit(page)
    nodes["n1"].wait_for("/v1/pools/old", lambda row: row["shared"]["trust_abort"] is False)

    panel.press("Remove…", "Kaldır…")
    panel.look_at_dialog("remove", "its reservation is cleared", "rezervasyonu kaldırılır")
    submit(page)
    nodes["n1"].wait_for(
        "/v1/luns",
        lambda luns: contents_of(luns, SECOND_WWID) == "empty",
    )


def test_check_shows_a_report_that_can_be_saved_and_a_path_that_is_down_is_named(
    nodes: Nodes, panel: TwoLooks, pool: str
) -> None:
    page = panel.go(f"storage/{pool}")
    expect(page.locator("#detail")).to_contain_text(WWID)
    link_of(nodes["n2"]).cut_paths(1)
    try:
        panel.look("pool", "A path to the LUN is down on n2", "LUN'a giden bir yol çalışmıyor")
        panel.look("nodes", "1 of 2 paths up", "çalışan yol: 1/2")
        press(panel.turkish, "Test et…")
        panel.turkish.click("dialog [type=submit]")
        expect(panel.turkish.locator("dialog")).to_contain_text("Raporu kaydet")
        nodes["n1"].wait_for("/v1/pools/san", lambda row: len(row["reached_by"]) == 3)
        press(page, "Check…")
        page.click("dialog [type=submit]")
        panel.look_at_dialog("report", "The array refused the writes of", "yazmalarını reddetti")
    finally:
        link_of(nodes["n2"]).cut_paths()
    expect(page.locator("dialog li", has_text="Written")).to_have_count(5)
    expect(page.locator("dialog li", has_text="Down")).to_contain_text("n2")
    with page.expect_download() as download:
        press(page, "Save report")
    assert json.loads(Path(download.value.path()).read_text())["lun"]["wwid"] == WWID
    press(page.locator("dialog"), "Close")
    panel.go("storage")
    panel.look("list", WWID, WWID)


def test_node_is_fenced_and_a_check_with_guests_fences_only_on_request(
    nodes: Nodes, panel: TwoLooks, pool: str
) -> None:
    page = panel.go(f"storage/{pool}")
    panel.press("Fence n3…", "Fencing uygula: n3…")
    panel.look_at_dialog("fence", "All VMs of n3 with a disk in the pool pause", "tüm sanal makineler duraklar")
    expect(page.locator("dialog")).to_contain_text("girginosvm storage pool fence san --node n3")
    submit(page, typed="n3")
    expect_toast(page, "The node is fenced in storage pool san.")
    expect(page.get_by_text("Admitted · 2 of 2 paths up")).to_have_count(3)

    vm = request_until_accepted(nodes["n1"], "/v1/vms", name="web", image="tiny", memory_mb=64, node="n1", pool=pool)
    assert wait_for_end(nodes["n1"], vm)["state"] == "done"
    panel.press("Check…", "Test et…")
    panel.look_at_dialog("check", "Test the fence even if", "konuk olsa da")
    page.click("dialog [type=submit]")
    expect(page.locator("dialog")).to_contain_text("The fence was not tested this time: guests use the pool")
    press(page.locator("dialog"), "Close")
    press(page, "Check…")
    page.check("#f-prove_fence")
    page.click("dialog [type=submit]")
    expect(page.locator("dialog")).to_contain_text(re.compile("The array refused the writes of n[23]"))

    panel.go(f"machines/{vm['vm']}/protection")
    panel.press("Protect on a chosen node…", "Seçilen düğümle koru…")
    panel.look_at_dialog("standby", "fences the whole host", "sunucunun tamamına fencing")
    page.keyboard.press("Escape")


def test_node_that_is_fenced_while_it_is_away_is_shown_as_fenced(nodes: Nodes, panel: TwoLooks, pool: str) -> None:
    nodes["n3"].stop()
    page = panel.go(f"storage/{pool}")
    press(page, "Fence n3…")
    submit(page, typed="n3")
    panel.look("fenced", "The array refuses the writes of n3", "şu düğümlerin yazmalarını reddediyor: n3")
    panel.look("fenced-node", "Fenced: it cannot write", "Fencing uygulandı: yazamaz")
    expect(page.locator("#detail li", has_text="Fenced")).to_contain_text("n3")
