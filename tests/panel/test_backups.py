"""Backups in the panel of a real node on a fake host, whose destination is a directory."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import unquote_plus, urlsplit

import msgspec
import pytest
from playwright.sync_api import Browser, expect

from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.backup.guest_files import GuestFilesystem
from girginosvm.core.backup.transfer_rate import Transfer
from girginosvm.core.errors import ErrorInfo
from girginosvm.features.backup.destination import validation
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.files.responses import BackupFile, BackupFiles
from girginosvm.features.backup.vm_backup.commands import RunVmBackup
from tests.integration.test_vm_backups import BackupNode
from tests.panel.test_three_nodes import go
from tests.support import center_archives
from tests.support.accessibility import LOOK_PARAMS, LOOKS, check
from tests.support.panel_sessions import (
    MARKUP,
    add_users,
    choose,
    expect_toast,
    panel_sessions,
    press,
    send_dialog,
    submit,
    unfold,
)

pytestmark = pytest.mark.web
PAGES = ("", "/status", "/report", "/policies", "/destinations", "/center", "/deleted", "/settings")
SITE_LINE = ".loaded-list:nth-last-child(2) .entry-line"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    """A node with the destination "nas", a user of each role, and the VM "web" with a backup."""
    root = tmp_path_factory.mktemp("backups")
    with BackupNode(root / "node", root / MARKUP) as node:
        node.set_up()
        add_users(node)
        node.back_up(node.create_vm("web"))
        yield node


@pytest.fixture
def open_panel(chromium: Browser, node: BackupNode) -> Iterator[Any]:
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def content_of(node: BackupNode, name: str) -> str:
    """What the disk of a VM has."""
    path = node.call("GET", f"/v1/vms/{name}")["disks"][0]["path"]
    return str(node.host_state()["contents"][f"{node.root}{path}"])


def test_vm_is_backed_up_and_restored(open_panel: Any, node: BackupNode) -> None:
    vm = node.create_vm("shop")
    node.write(vm, "the first order")
    page = open_panel(f"#/machines/{vm}/backups", "operator")
    line = page.locator(".entry-line")
    press(page, "Back up…")
    expect(page.locator("dialog pre").first).to_have_text("girginosvm vm backup run shop --destination nas")
    submit(page)
    expect_toast(page, "shop was backed up.")

    choose(line, "Lock against deletion")
    expect(line).to_contain_text("locked")
    expect(line.get_by_role("menuitem", name="Delete…", include_hidden=True)).to_have_count(0)
    choose(open_panel(f"#/machines/{vm}/backups").locator(".entry-line"), "Unlock")  # as an administrator
    expect(line).not_to_contain_text("locked")

    node.write(vm, "a mistake")
    node.call("POST", "/v1/networks", {"name": "lab", "bridge": "br-lab"})
    press(line, "Restore…")
    page.get_by_label("Network default").select_option("lab")
    expect(page.locator("dialog pre").first).to_contain_text("--map-network default=lab")
    page.get_by_label("Start at once").check()
    expect(page.locator("dialog pre").first).to_contain_text("--live")
    submit(page)
    expect_toast(page, "shop-restored was restored.")
    assert (content_of(node, "shop-restored"), content_of(node, "shop")) == ("the first order", "a mistake")
    assert [vm["name"] for vm in node.call("GET", "/v1/vms?filter=network=lab")["items"]] == ["shop-restored"]
    choose(line, "Restore in place…")
    expect(page.locator("dialog [type=submit]")).to_be_disabled()
    expect(page.locator("dialog [name=live]")).to_have_count(0)
    submit(page, typed="shop")
    expect_toast(page, "shop was restored.")
    assert content_of(node, "shop") == "the first order"

    node.finish("DELETE", f"/v1/vms/{vm}", force=True, purge=True)
    go(page, "#/backups?show=deleted")
    expect(page.locator("tr[data-id] th")).to_have_text(["shop deleted"])
    page.click("tr[data-id]")
    choose(page.locator(".detail"), "Delete…")
    submit(page, typed="shop")
    expect_toast(page, "The backup of shop was deleted.")
    assert node.listed("shop") == []


def test_node_applies_the_filter_of_a_long_list(open_panel: Any, node: BackupNode) -> None:
    backup = node.call("GET", "/v1/vm-backups?vm=web")["items"][0]
    newest = [backup | {"id": str(n), "vm_name": "newer"} for n in range(1000)]
    page = open_panel("#/overview")
    page.route(re.compile(r"/v1/vm-backups\?(?!.*filter)"), lambda route: route.fulfill(json={"items": newest}))
    go(page, "#/backups")
    expect(page.locator(".list .foot")).to_contain_text("1,000")
    page.fill(".filter-field input", "WE")
    expect(page.locator(f"tr[data-id='{backup['id']}']")).to_be_visible()
    for view in ("Of deleted VMs", "Damaged", "Locked"):
        with page.expect_response(re.compile("/v1/vm-backups.*filter")) as answer:
            press(page, view)
        assert answer.value.json()["items"] == []


def test_file_is_found_and_downloaded(open_panel: Any, node: BackupNode) -> None:
    """A fake host has no file systems, so the test gives the answers about them."""
    backup = node.call("GET", "/v1/vm-backups?vm=web")["items"][0]
    facts: Any = {"size_bytes": 7, "modified_at": backup["taken_at"], "mode": "0644", "uid": 0, "gid": 0, "target": ""}
    disk = GuestFilesystem(name="/dev/sda1", type="ext4", label="", size_bytes=2**30, mount_point="/")
    lists = [
        BackupFiles(path="", filesystems=(disk,), items=[], next=""),
        BackupFiles(path="/", filesystems=(), items=[BackupFile(name="a&b", kind="directory", **facts)], next=""),
        BackupFiles(path="/a&b", filesystems=(), items=[BackupFile(name=MARKUP, kind="file", **facts)], next=""),
    ]
    answers = [{"status": 503, "json": {"code": "backup-opening"}}, *({"json": msgspec.to_builtins(x)} for x in lists)]
    page = open_panel(f"#/backups/{backup['id']}", "operator")
    page.route("**/files?*", lambda route: route.fulfill(**answers.pop(0)))
    page.route("**/files/content?*", lambda route: route.fulfill(body=unquote_plus(urlsplit(route.request.url).query)))
    choose(page.locator(".detail"), "Files…")
    press(page, "/dev/sda1")
    press(page, "a&b/")
    with page.expect_download() as download:
        press(page, f"Download {MARKUP}")
    assert Path(download.value.path()).read_text() == f"filesystem=/dev/sda1&path=/a&b/{MARKUP}"
    assert check(page, "backup-files") == []


def test_disk_is_left_out_of_backups_and_one_disk_is_restored(open_panel: Any, node: BackupNode) -> None:
    vm = node.create_vm("files")
    for _ in range(2):
        node.finish("POST", f"/v1/vms/{vm}/disks", size_gb=1)
    page = open_panel(f"#/machines/{vm}/hardware/disks", "operator")
    page.get_by_role("button", name="Leave out of backups… Disk 2").click()
    expect(page.locator("dialog pre").first).to_have_text("girginosvm vm disk set files --disk-number 2 --no-backup")
    submit(page)
    expect(page.get_by_role("button", name="Include in backups… Disk 2")).to_be_visible()
    assert check(page, "backups-excluded-disk") == []
    node.back_up(vm)
    before = [disk["path"] for disk in node.call("GET", f"/v1/vms/{vm}")["disks"]]

    go(page, f"#/machines/{vm}/backups")
    expect(page.locator(".entry-line")).to_contain_text("Not in this backup: Disk 2")
    choose(page.locator(".entry-line"), "Restore in place…")
    expect(page.locator("dialog .remarks")).to_contain_text("isk 2 is left out of backups, and stays as it is")
    page.get_by_label("Disks to restore").select_option("1")
    expect(page.locator("dialog pre").first).to_contain_text("--disk-number 1")
    submit(page, typed="files")
    expect_toast(page, "files was restored.")
    after = [disk["path"] for disk in node.call("GET", f"/v1/vms/{vm}")["disks"]]
    assert [old == new for old, new in zip(before, after, strict=True)] == [True, False, True]


def test_restore_test_shows_its_result(open_panel: Any, node: BackupNode) -> None:
    backup = node.call("GET", "/v1/vm-backups?vm=web")["items"][0]
    page = open_panel(f"#/backups/{backup['id']}", "operator")
    choose(page.locator(".detail"), "Test restore…")
    submit(page)
    expect(page.locator(".facts")).to_contain_text("restore test passed")
    choose(page.locator(".detail"), "Verify…")
    expect(page.locator("dialog pre").first).to_have_text(f"girginosvm vm backup verify {backup['id']}")


def test_running_backup_shows_rate_and_time_left(open_page: Any, daemon: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    vm = "vm-00003"
    settings = DestinationSettings(kind="local", path="/mnt/backups")
    daemon.run(StoreDestination(name="nas", settings=settings))
    operation = daemon.run(RunVmBackup(vm=vm))["operation"]
    transfers = {operation: Transfer(2**30, 2**32, 50 * 2**20, 61)}
    monkeypatch.setattr(daemon.context.workers, "transfer_of", transfers.get)  # no worker runs
    page = open_page(f"#/machines/{vm}")
    page.locator(".detail .tabs").get_by_role("link", name="Backups").click()
    work = page.locator(".running-work")
    expect(work).to_contain_text("1 GiB of 4 GiB · 50 MiB/s · 1 min 1 s left")
    assert check(page, "backup-running") == []
    transfers[operation] = Transfer(2**30, 2**32)
    expect(work.locator(".transfer")).to_have_text("1 GiB of 4 GiB")
    transfers[operation] = Transfer(
        2**30, 2**32, retrying=ErrorInfo("destination-full", f"destination {MARKUP} is full")
    )
    expect(work.locator(".transfer")).to_have_text(f"Trying again: destination {MARKUP} is full")
    assert check(page, "backup-retrying") == []
    with page.expect_response(lambda answer: answer.url.endswith(f"/{operation}/cancel") and answer.ok):
        press(work, "Cancel")


def test_destination_is_added_changed_and_removed(open_panel: Any, node: BackupNode, tmp_path: Path) -> None:
    page = open_panel("#/backups/destinations")
    expect(page.locator(".entry-line")).to_contain_text(MARKUP)
    press(page, "Add destination")
    page.get_by_role("menuitem", name="Directory…").click()
    page.fill("dialog [name=name]", "second")
    page.fill("dialog [name=path]", "relative")
    page.click("dialog [type=submit]")
    expect(page.locator("#e-path")).to_contain_text("expected an absolute path")
    submit(page, path=str(tmp_path))
    expect_toast(page, "All nodes can use second.")

    line = page.locator(".entry-line", has_text=str(tmp_path))
    choose(line, "Edit…")
    submit(page, name="other")
    press(line, "Test… other")
    submit(page)
    expect_toast(page, "All nodes can use other.")
    expect(line).to_contain_text(re.compile("0 GiB used, .* free, measured"))
    choose(line, "Edit…")
    unfold(page)
    page.get_by_label("Append-only").check()
    submit(page)
    expect(line).to_contain_text("The server allows deletions")
    choose(line, "Scan for backups…")
    submit(page)
    expect_toast(page, "other was scanned.")
    choose(line, "Remove…")
    submit(page, typed="other")
    assert [row["name"] for row in node.call("GET", "/v1/backup-destinations")["items"]] == ["nas"]


def test_each_kind_has_the_fields_of_the_server_and_repeats_no_secret(open_panel: Any) -> None:
    page = open_panel("#/backups/destinations")
    kinds = {
        "s3": "S3",
        "sftp": "SFTP",
        "ftp": "FTP",
        "webdav": "WebDAV",
        "rest": "restic REST server",
        "gdrive": "Google Drive",
        "local": "Directory",
    }
    assert kinds.keys() == validation._FIELDS.keys()
    for kind, text in kinds.items():
        press(page, "Add destination")
        page.get_by_role("menuitem", name=f"{text}…", exact=True).click()
        page.wait_for_selector("dialog")
        names = set(page.locator("dialog [name]").evaluate_all("fields => fields.map((field) => field.name)"))
        assert names == {"name", *" ".join(validation._FIELDS[kind]).split(), *validation._MODES}
        for name in names.intersection(validation.SECRETS):
            page.fill(f"dialog [name={name}]", "planted")
        expect(page.locator(".equivalent-details")).not_to_contain_text("planted")
        page.keyboard.press("Escape")


def test_limit_of_connections_is_set_and_emptied(open_panel: Any, node: BackupNode) -> None:
    """The node stores a change only if the server answers, so the request is what is checked."""
    (stored,) = node.call("GET", "/v1/backup-destinations")["items"]
    bucket = stored | {"kind": "s3", "bucket": "backups", "own_disk": False, "connections": 3}
    page = open_panel("#/backups/policies")
    page.route("**/v1/backup-destinations?*", lambda route: route.fulfill(json={"items": [bucket], "next": ""}))
    page.get_by_role("link", name="Destinations").click()
    choose(page.locator(".entry-line"), "Edit…")
    expect(page.locator("dialog [name=connections]")).to_have_value("3")
    unfold(page)
    page.fill("dialog [name=connections]", "")
    page.get_by_label("Bucket in the host name").check()
    with page.expect_request("**/settings") as sent:
        page.route("**/settings", lambda route: route.fulfill(json={"name": "nas", "nodes": []}))
        submit(page)
    assert sent.value.post_data_json == {"bucket_in_host": True, "connections": 0}


def test_policy_is_created_changed_run_and_deleted(open_panel: Any, node: BackupNode) -> None:
    page = open_panel("#/backups/status?q=web")
    expect(page.locator("tr[data-id]")).to_contain_text("No policy")
    page.get_by_role("link", name="Policies").click()
    press(page, "Create policy…")
    page.get_by_label("All VMs").uncheck()
    page.get_by_text("Add single VMs").click()
    page.locator(".vm-choice").get_by_label("web", exact=True).check()
    expect(page.locator(".selected-vms")).to_have_text("Selected: the VM web (1 now)")
    submit(page, name="nightly", projects="shop", keep_weekly="")
    line = page.locator(".entry-line")
    expect(line).to_contain_text("the VM web, and also VMs in the project shop (1 now)")
    created = node.call("GET", "/v1/backup-policies/nightly")
    assert (created["keep_daily"], created["keep_weekly"], created["center"]) == (7, 0, True)

    press(page, "Create policy…")
    page.fill("dialog [name=name]", "nightly")
    expect(page.locator("dialog [type=submit]")).to_be_disabled()
    page.keyboard.press("Escape")
    choose(line, "Edit…")
    expect(page.locator("dialog [name=keep_inherited], dialog [name=keep_utc_days]")).to_have_count(0)
    changes = {"window": "2h", "keep_deleted": "90d", "time_zone": "Europe/Istanbul", "keep_within": "2d"}
    submit(page, tags="gold", **changes)
    changed = node.call("GET", "/v1/backup-policies/nightly")
    words = "the VM web, and also VMs with the tag gold or in the project shop"
    changes |= {"tags": ["gold"], "selection": words, "selection_said": changed["selection_said"]}
    assert changed == created | changes
    expect(line).to_contain_text("deleted VMs: kept for 90 d")

    press(line, "Run now…")
    submit(page)
    expect(line).to_contain_text(re.compile("Last run: .*, done"))
    choose(line, "Delete…")
    submit(page)
    expect(line).to_have_count(0)


def test_shorter_retention_is_saved_only_after_its_deletions_are_confirmed(open_panel: Any, node: BackupNode) -> None:
    path, vm = "/v1/backup-policies/short", node.create_vm("books")
    node.call("POST", "/v1/backup-policies", {"name": "short", "destination": "nas", "vms": [vm], "keep_last": 5})
    node.call("POST", f"{path}/run", {})
    node.wait_for(path, lambda policy: policy["state"] == "waiting")
    page = open_panel("#/backups/policies")
    choose(page.locator(".entry-line", has_text="short"), "Edit…")
    send_dialog(page, keep_last="1")
    question = page.locator("dialog", has_text="This change deletes backups")
    expect(question).to_contain_text(re.compile(r"the next run .* will delete: 1 \(nas: 1\)"))
    page.keyboard.press("Enter")
    expect(page.locator("dialog")).to_contain_text("The policy was not changed.")
    assert node.call("GET", path)["keep_last"] == 5
    send_dialog(page)
    press(question, "Save anyway")
    expect(page.locator("dialog")).to_have_count(0)
    assert node.call("GET", path)["keep_last"] == 1
    node.call("DELETE", path)
    node.finish("DELETE", f"/v1/vms/{vm}", force=True, purge=True)
    node.finish("DELETE", f"/v1/vm-backups/{node.listed(vm)[0]}")


def test_report_names_a_vm_without_a_policy_and_is_sent_to_a_channel(open_panel: Any, node: BackupNode) -> None:
    node.call("POST", "/v1/alert-channels", {"name": "ops", "kind": "webhook", "url": "https://127.0.0.1:9/alerts"})
    page = open_panel("#/backups/report")
    expect(page.locator("main")).to_contain_text(re.compile(r"VMs that no enabled policy selects \(\d+\): .*web"))
    press(page, "Send daily…")
    submit(page, at="05:30")
    expect(page.locator("main")).to_contain_text("Each day at 05:30 UTC")
    press(page, "Stop…")
    submit(page)
    expect(page.locator("main")).to_contain_text("No alert channel gets this report.")
    node.call("DELETE", "/v1/alert-channels/ops")


def test_banner_stays_until_the_key_is_confirmed(open_panel: Any, node: BackupNode) -> None:
    page = open_panel("#/overview")
    banner, lines = page.locator(".backup-banners"), page.locator(".section:has-text('Recovery keys') .entry-line")
    banner.get_by_role("link").click()
    press(page, "Show…")
    expect(page.locator("dialog .secret")).to_have_text(node.key())
    page.keyboard.press("Escape")
    press(page, "Confirm…")
    page.fill("dialog textarea", node.key()[:-1])
    page.click("dialog [type=submit]")
    expect(page.locator("dialog")).to_contain_text("the recovery key is incomplete")
    expect(page.locator(".equivalent-details")).not_to_contain_text(node.key()[:-1])
    submit(page, recovery_key=f" {node.key().lower()}\n")
    expect(banner).to_be_empty()

    choose(lines, "Rotate…")
    submit(page)
    expect(banner).to_contain_text("The recovery key is not confirmed.")
    expect(lines.first).to_contain_text("used once it is confirmed")
    choose(lines.filter(has_text="for new backups"), "Rotation rule…")
    page.get_by_label("Only after it is confirmed").uncheck()
    submit(page)
    expect(lines.last).to_contain_text("would be used before it is confirmed")
    press(page, "Add key…")
    submit(page, recovery_key=center_archives.SAMPLE_KEY)
    added = lines.filter(has_text="Added")
    choose(added, "Remove…")
    submit(page, typed=center_archives.SAMPLE_MANIFEST.key)
    expect(lines).to_have_count(2)


def test_center_is_backed_up_downloaded_and_deleted(open_panel: Any, node: BackupNode) -> None:
    page = open_panel("#/backups/center")
    press(page, "Back up now…")
    with page.expect_response(lambda answer: answer.request.method == "POST") as started:
        submit(page)
    name = started.value.json()["name"]
    line = page.locator(".entry-line", has_text=name).filter(has_text="at nas")
    press(line, "Download to node…")
    submit(page)
    assert name in center_archives.local_archives(node)
    press(line, "Delete…")
    submit(page)
    expect(line).to_have_count(0)
    assert list(node.share.rglob(name)) == []


@pytest.mark.parametrize(("role", "buttons"), [("viewer", 0), ("operator", 3)])
def test_roles_see_only_what_they_may_do(open_panel: Any, node: BackupNode, role: str, buttons: int) -> None:
    page = open_panel("#/backups/destinations", role)
    expect(page.locator(".entry-line")).to_have_count(1)
    expect(page.locator("main button, .backup-banners *")).to_have_count(0)
    go(page, "#/backups/settings")
    expect(page.locator("main")).to_contain_text("Rules for deletions")
    expect(page.locator("main")).not_to_contain_text("Recovery keys")
    vm = node.call("GET", "/v1/vms/web")["id"]
    go(page, f"#/machines/{vm}/backups")
    last = page.locator(".entry-line").last
    expect(last).to_be_visible()
    assert page.get_by_role("button", name="Back up…").count() + last.locator(".btn").count() == buttons


@pytest.mark.parametrize("look", LOOK_PARAMS)
def test_pages_are_accessible(open_panel: Any, node: BackupNode, look: tuple[int, str, str]) -> None:
    node.call("POST", "/v1/backup-policies", {"name": "gold", "destination": "nas", "tags": ["gold"], "center": True})
    center_archives.back_up(node)
    backup = node.call("GET", "/v1/vm-backups?vm=web")["items"][0]
    page = open_panel("#/overview", look=look)
    addresses = {f"backups{part.replace('/', '-')}": f"#/backups{part}" for part in PAGES}
    addresses |= {"backup": f"#/backups/{backup['id']}", "backups-of-vm": f"#/machines/{backup['vm']}/backups"}
    violations = []
    for name, address in addresses.items():
        go(page, address)
        page.wait_for_selector(
            ".facts" if name == "backup" else ".entry-line, .rows tr[data-id], .tabbed-body .muted.pad"
        )
        violations += check(page, f"{name}-{look[0]}")
    assert violations == []


def test_second_site_is_set_up_and_takes_the_vms_over(chromium: Browser, node: BackupNode, tmp_path: Path) -> None:
    with BackupNode(tmp_path / "second", node.share) as second, panel_sessions(chromium, second) as open_panel:
        add_users(second.ready())
        for key in node.call("GET", "/v1/backup-keys")["items"]:  # an earlier test may have rotated the key
            shown = node.call("POST", "/v1/backup-keys/show", {"id": key["id"]})
            second.call("POST", "/v1/backup-keys", {"recovery_key": shown["key"]})
        first = {"name": "first", "kind": "local", "path": str(node.share), "read_only": True}
        second.call("POST", "/v1/backup-destinations", first)
        page = open_panel("#/backups/settings")
        press(page, "Watch a destination…")
        submit(page, restore_test="off")
        expect(page.locator(".section", has_text="copies of VMs")).to_contain_text(
            re.compile("web.*Ready.*not tested yet")
        )
        choose(page.locator(SITE_LINE), "Edit…")
        submit(page, max_age="8h")
        expect(page.locator(SITE_LINE)).to_contain_text("copies may be up to 8 h old")
        violations = []
        for look in LOOKS:
            other = open_panel("#/backups/settings", look=look)
            other.wait_for_selector(".loaded-list:last-child .entry-line .state")
            violations += check(other, f"second-site-{look[0]}")
            other.locator(f"{SITE_LINE} .btn").first.click()
            other.wait_for_selector("dialog [name=other_lines]")
            violations += check(other, f"restore-all-{look[0]}")
        assert violations == []
        press(page, "Restore all VMs…")
        expect(page.locator("#f-pools").get_by_label("In place of default")).to_have_value("")
        with page.expect_response("**/restore/preview?*only=web*"):
            page.locator("dialog [name=only]").fill("web")
        gone = {"id": "1", "name": "mail", "action": "deleted", "remarks": [{"says": "it was deleted"}]}
        page.route("**/restore/preview?*", lambda route: route.fulfill(json={"items": [], "left_out": [gone]}))
        page.get_by_role("button", name="Restore all", exact=True).click()
        expect(page.locator("dialog")).to_contain_text("The plan has changed")
        expect(page.locator("dialog")).to_contain_text("mail: it was deleted")
        submit(page)
        expect_toast(page, "The VMs are restored.")
        assert second.call("GET", "/v1/vms/web")["id"] == node.call("GET", "/v1/vms/web")["id"]


def test_backups_are_copied_and_a_deleted_one_is_brought_back(open_panel: Any, node: BackupNode) -> None:
    (second := node.root / "second").mkdir()
    node.call("POST", "/v1/backup-destinations", {"name": "second", "kind": "local", "path": str(second)})
    vm = node.create_vm("copied")
    backup = node.finish("POST", f"/v1/vms/{vm}/backups", destination="nas")["backup"]
    page = open_panel("#/backups/destinations")
    choose(page.locator(".entry-line", has_text=re.compile("^nas")), "Copy backups…")
    page.get_by_label("Second destination").select_option("second")
    submit(page)
    expect_toast(page, "The backups were copied to second.")
    go(page, f"#/backups/{backup}")
    expect(page.locator(".detail").get_by_role("link", name="second")).to_be_visible()

    go(page, "#/backups/settings")
    press(page, "Edit…")
    page.get_by_label("Keep deleted backups for").fill("14d")
    submit(page)
    expect(page.locator("main")).to_contain_text("can be brought back for 14 d")
    page.locator(".tabs").get_by_role("link", name="Backups").click()
    page.get_by_role("link", name="Deleted").click()
    node.finish("DELETE", f"/v1/vm-backups/{backup}")
    press(page.locator(".entry-line", has_text="copied"), "Bring back…")
    submit(page)
    expect_toast(page, "The backup is in its list again.")
    assert backup in node.listed(vm)
    node.call("DELETE", "/v1/backup-destinations/second", {})


def test_backup_of_a_former_customer_is_restored_only_with_consent(open_panel: Any, node: BackupNode) -> None:
    for name in ("former", "next"):
        node.call("POST", "/v1/customers", {"name": name, "email": f"ops@{name}.example"})
    vm = node.create_vm("given", project="former")
    node.back_up(vm)
    node.call("POST", f"/v1/vms/{vm}/settings", {"project": "next"})
    page = open_panel(f"#/machines/{vm}/backups")
    choose(page.locator(".entry-line"), "Restore in place…")
    page.get_by_label("Allow a disk of another customer").check()
    expect(page.locator("dialog")).to_contain_text("its VM has changed its customer")
    submit(page, typed="given")
    expect_toast(page, "given was restored.")


def test_restored_cluster_is_checked_and_confirmed(open_panel: Any, node: BackupNode) -> None:
    """It replaces the state of the node, so it comes last."""
    gone = node.create_vm("gone")
    node.back_up(gone)
    archive = center_archives.back_up(node)
    node.finish("DELETE", f"/v1/vms/{gone}", force=True, purge=True)
    node.create_vm("later")
    center_archives.restore(node, archive, replace_cluster=True)
    page = open_panel("#/overview")
    page.get_by_role("link", name="Check the result").click()
    expect(page.locator(".section", has_text="Missing VMs (1)")).to_contain_text(re.compile("gone.*backup of"))
    expect(page.locator(".section", has_text="Changed VMs (1)")).to_contain_text("later")
    expect(page.locator(".section", has_text="Users")).to_contain_text("viewer@example.org")
    assert check(page, "backups-restored") == []
    press(page, "Confirm restore…")
    submit(page)
    expect(page.locator(".backup-banners")).not_to_contain_text("The cluster settings were restored.")
    assert node.call("GET", "/v1/cluster/restored")["state"] == "confirmed"

    center_archives.restore(node, archive, replace_cluster=True, rehearsal=True)
    for look, text in zip(LOOKS, ("This cluster is a rehearsal.", "Bu küme bir prova."), strict=True):
        page = open_panel("#/backups/restored", look=look)
        expect(page.locator(".backup-banners")).to_contain_text(text)
        page.wait_for_selector(".restored .with-button")
        assert check(page, f"backups-rehearsal-{look[0]}") == []
