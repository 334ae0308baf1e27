"""The wizard and the list of imports, on a real node with a fake host. Workers and the SSH server are real."""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.accessibility import LOOKS, check
from tests.support.import_files import DISK_BYTES, vmware_ovf
from tests.support.import_sources import SourceHost
from tests.support.node_processes import Node
from tests.support.panel_sessions import MARKUP, add_users, panel_sessions, press, submit

pytestmark = pytest.mark.web
DISK = b"marker".ljust(DISK_BYTES, b"\0")
WORK_MS = 90_000


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    (root := tmp_path / "node").mkdir()
    node = Node(root)
    try:
        add_users(node.ready())
        yield node
    finally:
        node.stop()


@pytest.fixture
def source(tmp_path: Path) -> Iterator[SourceHost]:
    """A node refuses loopback, so the host is in a network namespace. Its link goes with it."""
    link, prefix = f"import{os.getpid()}", f"198.18.{os.getpid() % 256}"
    command = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        enter = ("nsenter", "--net", f"--target={holder.pid}")
        subprocess.run(f"ip link add {link} type veth peer name eth0 netns {holder.pid}".split(), check=True)
        for side, device, number in (((), link, 1), (enter, "eth0", 2)):
            batch = f"address add {prefix}.{number}/30 dev {device}\nlink set {device} up\n"
            subprocess.run([*side, "ip", "-batch", "-"], input=batch, text=True, check=True)
        with SourceHost(tmp_path / "source", address=f"{prefix}.2", enter=enter) as host:
            yield host
        subprocess.run(["ip", "link", "delete", link], check=True)  # the kernel would be too late for the next test


def add_file(page: Page, name: str, content: bytes) -> None:
    page.set_input_files("#f-files", {"name": name, "mimeType": "application/octet-stream", "buffer": content})


def expect_text(page: Page, text: str) -> None:
    expect(page.locator(".imports")).to_contain_text(text, timeout=WORK_MS)


def test_operator_imports_an_ovf(chromium: Browser, node: Node) -> None:
    with panel_sessions(chromium, node) as open_panel:
        page = open_panel("#/machines", "operator")
        page.get_by_role("link", name="Imports").click()
        page.get_by_role("link", name="Import VMs").click()
        expect(page.locator("#f-import-kind option")).to_have_text(["Files"])
        add_file(page, "web.ovf", vmware_ovf("a.raw").replace(b">web<", ">Işık &lt;img src=x><".encode()))
        press(page, "Upload and preview")
        expect_text(page, "web.ovf needs the file a.raw")
        add_file(page, "a.raw", DISK)
        add_file(page, "web.nvram", b"variables")
        assert check(page, "import-files") == []
        press(page, "Upload and preview")
        expect_text(page, "the file web.nvram is not imported")
        expect_text(page, MARKUP)
        expect(page.locator("#f-name")).to_have_value("isik-img-src-x")
        page.select_option("#f-network0", "default")
        page.fill("#f-address0", "203.0.113.9")
        press(page, "Update preview")
        expect_text(page, "203.0.113.9 is outside of default (")
        address = node.call("GET", "/v1/networks/default")["cidr"].rpartition(".")[0] + ".77"
        page.fill("#f-address0", address)
        press(page, "Update preview")
        expect_text(page, f"VM Network → default · 00:50:56:ab:00:01 · {address}")
        page.fill("#f-name", "shop")
        assert check(page, "import-preview") == []
        press(page, "Start import")
        expect_text(page, "Imported")
        assert "marker" in node.host_state()["contents"].values()
        page.locator(".imports").get_by_role("link", name="shop").click()
        expect(page.locator("#detail")).to_contain_text(address)

        phone = open_panel("#/machines", "operator", LOOKS[1])
        expect(phone.get_by_role("link", name="İçe aktar", exact=True)).to_be_visible()
        assert check(phone, "import-entry-phone") == []
        phone.evaluate("location.hash = '#/machines/imports/new'")
        add_file(phone, "veri.raw", DISK)
        add_file(phone, "sistem.raw", DISK)
        press(phone, "Yukarı taşı: sistem.raw")
        press(phone, "Yükle ve önizle")
        expect_text(phone, "Disk 01 GiB · sistem.raw")
        phone.select_option("#f-disk1", "0")
        press(phone, "Önizlemeyi yenile")
        expect_text(phone, "Disk 01 GiB · veri.raw")
        phone.select_option("#f-disk0", "none")
        press(phone, "Önizlemeyi yenile")
        expect_text(phone, "şu diskler hariç tutuluyor: sistem.raw")
        assert check(phone, "import-preview-phone") == []
        phone.evaluate("location.hash = '#/machines/imports'")
        expect_text(phone, "İçe aktarıldı")
        node.wait_until(lambda: not list(node.root.glob("var/lib/girginosvm/imports/*")), "unused files to be deleted")


def begin_import(page: Page, source: SourceHost) -> None:
    page.get_by_role("link", name="Import VMs").click()
    page.select_option("#f-import-kind", "proxmox")
    fields = {"address": source.address, "port": source.port, "path": 100, "private_key": source.key_file.read_text()}
    for name, value in fields.items():
        page.fill(f"#f-{name}", str(value))
    press(page, "Show host key")
    expect_text(page, source.fingerprint)
    page.fill("#f-port", "")
    expect(page.locator(".secret")).to_have_count(0)
    page.fill("#f-port", str(source.port))
    press(page, "Show host key")
    expect_text(page, source.fingerprint)
    assert check(page, "import-host") == []
    press(page, "Keys match: preview")
    expect_text(page, "The source is running.")
    expect_text(page, "Also keptTags: prod · Notes")
    assert check(page, "import-host-preview") == []
    assert "PRIVATE KEY" not in page.content()
    press(page, "Start import")
    expect_text(page, "Waiting for you")


@pytest.mark.soak
def test_import_from_a_host_is_cancelled_resumed_and_finished(
    chromium: Browser, source: SourceHost, node: Node, tmp_path: Path
) -> None:
    (disk := tmp_path / "web.raw").write_bytes(DISK)
    source.add_proxmox_vm(100, disk, config="#Shop\ntags: prod")
    source.set_running(True)
    with panel_sessions(chromium, node) as open_panel:
        page = open_panel("#/machines/imports")
        begin_import(page, source)
        press(page, "Cancel… web")
        submit(page, typed="web")
        expect_text(page, "Cancelled")
        node.wait_for("/v1/vms", lambda vms: not vms["items"])
        begin_import(page, source)
        phone = open_panel("#/machines/imports", "admin", LOOKS[1])
        expect_text(phone, "Sizi bekliyor")
        assert check(phone, "import-list-phone") == []
        viewer = open_panel("#/machines/imports", "viewer")
        expect_text(viewer, "Waiting for you")
        expect(viewer.locator(".imports .btn")).to_have_count(0)

        disk.write_bytes(DISK.replace(b"marker", b"latest"))
        source.set_running(False)
        node.kill("agent")  # it forgets the credentials
        node.ready()
        press(page, "Finish… web")
        submit(page)
        expect_text(page, "Paused")
        press(page, "Resume… web")
        expect(page.locator("dialog")).to_be_visible()
        assert check(page, "import-resume") == []
        submit(page, private_key=source.key_file.read_text())
        expect_text(page, "Imported")
        assert "latest" in node.host_state()["contents"].values()


def scan_host(page: Page, source: SourceHost) -> None:
    page.select_option("#f-import-kind", "proxmox")
    for name, value in {"address": source.address, "port": source.port, "password": source.password}.items():
        page.fill(f"#f-{name}", str(value))
    for text in (source.fingerprint, "102 vm102"):
        page.locator(".imports [type=submit]").click()
        expect_text(page, text)


@pytest.mark.soak
def test_choice_that_no_longer_matches_is_named(
    chromium: Browser, source: SourceHost, node: Node, tmp_path: Path
) -> None:
    (disk := tmp_path / "web.raw").write_bytes(DISK)
    source.add_numbered_vm(102, disk)
    with panel_sessions(chromium, node) as open_panel:
        source.add_numbered_vm(101, disk, bridge="vmbr1")
        pages = {"": open_panel("#/machines/imports/new")}
        pages["-phone"] = open_panel("#/machines/imports/new", "admin", LOOKS[1])
        for page in pages.values():
            scan_host(page, source)
        source.add_numbered_vm(101, tmp_path / "lost.raw", bridge="vmbr1")
        for suffix, page in pages.items():
            page.get_by_label("101 vm101").check()
            page.get_by_label("vmbr1", exact=True).select_option("default")
            page.locator(".imports [type=submit]").click()
            expect(page.locator("fieldset > .import-preview")).to_contain_text("vmbr1=default", timeout=WORK_MS)
            assert check(page, f"import-unused-pair{suffix}") == []


@pytest.mark.soak
def test_whole_host_is_ticked_tried_and_finished(
    chromium: Browser, source: SourceHost, node: Node, tmp_path: Path
) -> None:
    (disk := tmp_path / "web.raw").write_bytes(DISK)
    source.write("vg/data", "data".ljust(DISK_BYTES, "\0"))
    source.add_numbered_vm(100, disk, config=f"#Shop {MARKUP}\nstartup: order=1\nvirtio1: lvm:data")
    source.add_numbered_vm(101, disk, bridge="vmbr0,tag=20")
    source.add_numbered_vm(102, tmp_path / "lost.raw")
    source.set_running(True)
    node.call("POST", "/v1/pools", {"name": "big", "path": "/srv/big"})
    with panel_sessions(chromium, node) as open_panel:
        page, phone = open_panel("#/machines/imports/new"), open_panel("#/machines/imports/new", "admin", LOOKS[1])
        scan_host(phone, source)
        assert check(phone, "import-vms-phone") == []
        scan_host(page, source)
        expect_text(page, f"Shop {MARKUP}")
        page.get_by_label("All VMs").check()
        expect_text(page, "Chosen: 2, with 256 MiB of memory and 3 GiB of disks.")
        page.get_by_label("vmbr0", exact=True).select_option("default")
        press(page, "Update preview")
        expect_text(page, "leave them out: vm101")
        page.get_by_label("vmbr0.20", exact=True).select_option("none")
        page.get_by_label("lvm", exact=True).select_option("big")
        page.locator(".entry-line summary").first.click()
        page.get_by_label("New name").first.fill("shop")
        press(page, "Update preview")
        expect_text(page, "lvm → big")
        assert check(page, "import-vms") == []
        assert source.password not in page.content()
        press(page, "Start import")
        expect_text(page, "Waiting for you: 2Expected pause: up to")
        press(page, "Trial boot… shop")
        submit(page)
        expect_text(page, "its guest agent has answered")
        expect_text(page, "Interface 0: the guest has answered on")
        assert check(page, "import-run") == []
        phone.evaluate("location.hash = '#/machines/imports'")
        expect_text(phone, "Beklenen kesinti")
        assert check(phone, "import-run-phone") == []
        press(page, "Show screenshot")
        expect(page.locator("dialog img")).to_have_js_property("naturalWidth", 720)
        page.keyboard.press("Escape")

        host = source.url("proxmox", "")[:-1]
        press(page, f"Copy all changes… {host}")
        submit(page)
        expect_text(page, "Waiting for you: 2Expected pause: about")
        source.set_running(False)
        node.kill("agent")
        node.ready()
        press(page, f"Finish all… {host}")
        submit(page)
        expect_text(page, "Paused: 2")
        press(page, f"Resume all… {host}")
        submit(page, password=source.password)
        node.wait_for("/v1/imports", lambda found: [each["state"] for each in found["items"]] == ["done"] * 2)
        assert [each["pool"] for each in node.call("GET", "/v1/vms/shop")["disks"]] == ["default", "big"]

        source.set_running(True)
        for vmid in (103, 104):
            source.add_numbered_vm(vmid, disk)
        sign_in = {"source": host, "host_key": source.fingerprint, "password": source.password}
        node.call("POST", "/v1/import-hosts/start", sign_in | {"all": True, "network": "default"})
        expect_text(page, "Waiting for you: 2")
        press(page, f"Cancel all… {host}")
        submit(page, typed=host.partition("//")[2])
        node.wait_for("/v1/vms", lambda vms: sorted(vm["name"] for vm in vms["items"]) == ["shop", "vm101"])


@pytest.mark.soak
def test_table_has_the_address_and_the_firewall_of_each_vm(
    chromium: Browser, source: SourceHost, node: Node, tmp_path: Path
) -> None:
    prefix = node.call("GET", "/v1/networks/default")["cidr"].rpartition(".")[0]
    for vmid in (100, 101, 102):
        text = f"auto ens18\niface ens18 inet static\n address {prefix}.{vmid}/24\n"
        content = json.dumps({"files": {"/etc/network/interfaces": text}}).encode() if vmid < 102 else b"unreadable"
        (disk := tmp_path / f"{vmid}.raw").write_bytes(content.ljust(DISK_BYTES, b"\0"))
        source.add_numbered_vm(vmid, disk)
    source.set_running(True)
    with panel_sessions(chromium, node) as open_panel:
        page, phone = open_panel("#/machines/imports/new"), open_panel("#/machines/imports/new", "admin", LOOKS[1])
        for each in (page, phone):
            scan_host(each, source)
            each.locator(".import-preview > .checkbox input").check()
            each.get_by_label("vmbr0", exact=True).select_option("default")
            each.locator("[name=vm-addresses]").nth(1).fill(f"{prefix}.50")
            each.locator("[name=vm-firewall]").nth(0).select_option("web")
            each.locator("[name=vm-firewall]").nth(1).select_option("locked")
            each.locator(".imports [type=submit]").click()
            expect(each.locator(".import-table .status-note:visible")).to_have_count(3, timeout=WORK_MS)
        rows = page.locator(".import-table tbody tr")
        expect(rows.nth(0).get_by_text("cannot find or assign will be blocked")).to_be_visible()
        expect(rows.nth(1).get_by_text("It will accept no incoming connection.")).to_be_visible()
        for each, name in ((page, "import-table"), (phone, "import-table-phone")):
            each.locator(".import-table").evaluate("table => table.scrollIntoView()")
            assert check(each, name) == []
        press(page, "Start import")
        expect_text(page, "Waiting for you: 3")
        found, differs, unread = (rows.filter(has_text=f"vm{vmid}") for vmid in (100, 101, 102))
        expect(found.locator("td").nth(1)).to_contain_text(f"{prefix}.100")
        expect(found.locator("td").nth(2)).to_contain_text("Web: TCP 80, 443")
        expect(differs.get_by_text(f"vm nic set vm101 --nic 0 --address {prefix}.101")).to_be_visible()
        expect(unread.get_by_text("enter it here, or it will be blocked")).to_be_visible()
        assert check(page, "import-table-waiting") == []
        phone.evaluate("location.hash = '#/machines/imports'")
        expect_text(phone, "Sabit bir adres engelleniyor.")
        phone.locator(".status-note.fault").evaluate("note => note.scrollIntoView({block: 'center'})")
        assert check(phone, "import-table-waiting-phone") == []

        press(page, "Trial boot… vm101")
        submit(page)
        trial = differs.locator(".status-note", has_text="its guest agent has answered")
        expect(trial).to_be_visible(timeout=WORK_MS)
        expect(differs.locator(".status-note.attn", has_text=f"the network will block {prefix}.101.")).to_be_visible()

        press(page, "Finish… vm101")
        expect(page.locator("dialog")).to_contain_text("A fixed address is blocked.")
        page.keyboard.press("Escape")
        press(page, "Change address… vm101, Interface 0")
        expect(page.locator("#f-address")).to_have_value(f"{prefix}.101")
        assert check(page, "import-address") == []
        submit(page)
        expect(differs).not_to_contain_text("A fixed address is blocked.")
        expect(trial).not_to_contain_text("the network will block")
        press(page, "Change firewall… vm101")
        expect(page.locator("dialog")).to_be_visible()
        assert check(page, "import-firewall") == []
        submit(page)
        expect(differs.locator("td").nth(2)).to_contain_text("SSH only")
        assert node.call("GET", "/v1/vms/vm101")["nics"][0]["address"] == f"{prefix}.101"
