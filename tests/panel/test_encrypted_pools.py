"""An encrypted pool in the panel of a real node on a fake host: created, used, locked, unlocked and erased."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from girginosvm.hypervisor.pool_disks.fake_encryption import FakeHostKeys, FakeLuks
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import add_users, expect_toast, panel_sessions, press, submit
from tests.support.two_looks import TwoLooks
from tests.support.vm_pair import create_vm, host_of, wait_for_end

pytestmark = pytest.mark.web


def use_for_a_vm(node: Node, panel: TwoLooks) -> None:
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    page = panel.go("machines/new")
    expect(page.locator("#f-pool")).to_contain_text("safe · encrypted")
    vm = create_vm(node, name="web", pool="safe")
    assert wait_for_end(node, vm)["state"] == "done"
    panel.go(f"machines/{vm['vm']}")
    panel.look("vm", "Encrypted · key sealed by the TPM", "Şifreli · anahtar TPM ile mühürlü")
    panel.go(f"machines/{vm['vm']}/hardware/disks")
    press(page, "Add disk…")
    page.select_option("dialog [name=pool]", "default")
    submit(page, size_gb="1")
    expect(page.locator(".toast", has_text="clear text")).to_have_count(1)
    panel.go(f"machines/{vm['vm']}")
    panel.look("vm-partly", "Partly encrypted", "Kısmen şifreli")
    expect(page.locator("dt:text-is('In clear text') + dd")).to_contain_text("storage pool default")
    expect(panel.turkish.locator("dd [lang=en]")).to_have_count(0)
    panel.go("storage")
    wait_for_end(node, node.call("DELETE", f"/v1/vms/{vm['vm']}", {"force": True, "purge": True}))


def test_pool_is_encrypted_marks_its_vms_and_is_unlocked_after_a_new_tpm(chromium: Browser, tmp_path: Path) -> None:
    with Node(tmp_path, GIRGINOSVM_NODE_NAME="n1") as node:
        add_users(node.ready())
        keys = FakeHostKeys(host_of(node))
        keys.set_tpm("first")
        with panel_sessions(chromium, node) as sign_in:
            panel = TwoLooks(sign_in, "encrypted")
            page = panel.go("storage/new")
            expect(page.locator("#f-name")).to_be_visible()
            expect(page.locator("#f-encrypt, #f-lun, #f-wipe, #f-trust_abort")).to_have_count(0)
            panel.go("storage/empty/new?name=safe")
            panel.in_both(lambda each: each.get_by_label("n1:sdb").check())
            panel.in_both(lambda each: each.check("#f-encrypt"))
            expect(page.locator(".equivalents")).to_contain_text("--encrypt")
            panel.look("create", "not a whole stolen host", "çalınan sunucuyu korumaz")
            page.click("main [type=submit]")
            expect_toast(page, "The disks of storage pool safe are ready.")
            address = f"storage/{node.call('GET', '/v1/pools/safe')['id']}"
            panel.go(address)
            panel.look("pool", "key sealed by the TPM", "anahtar TPM ile mühürlü")
            panel.go("storage")
            expect(page.locator("tr", has_text="safe")).to_contain_text("Encrypted")
            expect(page.locator("tr", has_text="default")).not_to_contain_text("Encrypted")
            panel.look("list", "gvm-safe", "gvm-safe")

            use_for_a_vm(node, panel)

            keys.set_tpm("second")
            FakeLuks(host_of(node)).lose_power()
            node.kill("agent")
            node.wait_for("/v1/pools/safe", lambda pool: pool["nodes"][0]["problem_code"] == "pool-locked")
            panel.go(address)
            panel.look("locked", "The pool is locked on n1.", "n1 üzerinde kilitli")
            panel.look("cause", "the TPM does not release", "Düğümlere göre")
            expect(page.get_by_role("button", name="Accept the new disk")).to_have_count(0)
            panel.press("Unlock on n1…", "Kilidi aç: n1…")
            panel.look_at_dialog("unlock", "No data is changed", "Veriler değişmez")
            expect(page.locator("dialog")).to_contain_text("girginosvm storage pool unlock safe --node n1")
            submit(page)
            expect_toast(page, "Storage pool safe is unlocked.")
            expect(page.locator("#detail")).to_contain_text("key sealed by the TPM")
            expect(page.locator("#detail")).not_to_contain_text("locked")

            panel.press("Remove…", "Kaldır…")
            panel.look_at_dialog("remove", "erase the pool's keys", "anahtarlarını siler")
            submit(page)
            node.wait_until(lambda: keys.pools() == [], "the key to be erased")
