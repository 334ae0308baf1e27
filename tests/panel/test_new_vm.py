"""The form for a new VM in the panel of real nodes on fake hosts: its defaults, its backups, and a failover."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.shared_storage.driver import FakeSharedPools
from tests.integration.test_project_rights import add_user
from tests.integration.test_vm_backups import BackupNode
from tests.panel.test_vm_changes import visit
from tests.support.accessibility import LOOKS, check
from tests.support.node_cluster import run_nodes, start_voters
from tests.support.node_processes import create_qcow2
from tests.support.panel_sessions import OpenPanel, add_users, expect_toast, panel_sessions, press, submit
from tests.support.project_teams import furnish_project
from tests.support.shared_pools import KEY
from tests.support.vm_pair import host_of, request_until_accepted, wait_for_end

pytestmark = pytest.mark.web
SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl desk"
PROTECT = "Restart on another node if its host fails"
PUBLIC = {"name": "public", "bridge": "br-public", "cidr": "192.0.2.0/24", "gateway": "192.0.2.1"}
SHOPS = {"name": "shops", "bridge": "br-shops", "cidr": "198.51.100.0/24", "firewall": "web"}
FAILOVER_MS = 120_000


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    root = tmp_path_factory.mktemp("new-vm")
    with BackupNode(root / "node", root / "share") as node:
        add_users(node.set_up())
        node.call_ok("POST", "/v1/networks", PUBLIC)
        node.call_ok("POST", "/v1/networks", SHOPS)
        furnish_project(node, "shop", 1)
        add_user(node, "team@example.org", shop="admin")
        yield node


@pytest.fixture
def open_panel(chromium: Browser, node: BackupNode) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def describe(page: Page, name: str) -> None:
    page.fill("#f-name", name)
    page.fill("#f-memory_mb", "64M")


def create(page: Page, name: str) -> None:
    press(page, f"Create {name}")
    expect(page.locator("h1")).to_have_text(f"{name}Running", timeout=60_000)


def test_key_proposes_ssh_unless_the_user_or_a_default_has_chosen(open_panel: OpenPanel, node: BackupNode) -> None:
    page = open_panel("#/machines/new?network=public")
    incoming, outcome = page.get_by_label("Incoming connections"), page.locator(".outcome")
    expect(outcome).to_contain_text("on network public, not protected, not backed up, all ports open.")
    page.fill("#f-ssh_keys", SSH_KEY)
    expect(outcome).to_contain_text("SSH open")
    page.select_option("#f-network", "shops")
    expect(incoming).to_have_value("web")
    page.fill("#f-ssh_keys", "")
    page.select_option("#f-network", "public")
    expect(incoming).to_have_value("open")
    incoming.select_option("locked")
    page.fill("#f-ssh_keys", SSH_KEY)
    expect(outcome).to_contain_text("accepts no incoming connection")

    node.call_ok("POST", "/v1/plans", {"name": "closed", "vcpu": 1, "memory_mb": 64})
    node.call_ok("POST", "/v1/plans/closed/settings", {"firewall": "locked", "protection": "on"})
    visit(page, "machines")
    visit(page, "machines/new?network=public&plan=closed")
    page.fill("#f-name", "closed")
    page.fill("#f-ssh_keys", SSH_KEY)
    expect(page.get_by_label(PROTECT)).to_be_checked()
    expect(incoming).to_have_value("locked")
    page.get_by_label(PROTECT).uncheck()
    create(page, "closed")
    summary = node.call("GET", "/v1/vms/closed/summary")
    assert (summary["firewall"], summary["protect"], summary["networks"]) == ("locked", False, ["public"])


def test_vm_is_added_to_a_policy_in_the_form_and_on_its_page(open_panel: OpenPanel, node: BackupNode) -> None:
    node.call_ok("POST", "/v1/backup-policies", {"name": "named", "destination": "nas", "projects": ["other"]})
    page = open_panel("#/machines/new")
    describe(page, "listed")
    expect(page.locator(".outcome")).to_contain_text("not backed up")
    page.select_option("#f-backup", label="Policy named · nightly")
    expect(page.locator(".outcome")).to_contain_text("backed up nightly but only to its own host")
    create(page, "listed")

    visit(page, f"machines/{node.create_vm('later')}")
    press(page, "Add to a policy…")
    page.select_option("dialog [name=policy]", "named")
    submit(page)
    expect_toast(page, "later was added to the policy named.")
    policy = node.call("GET", "/v1/backup-policies/named")
    assert (policy["projects"], sorted(policy["vms"])) == (["other"], ["default/later", "default/listed"])


def test_team_chooses_a_policy_by_its_tag_and_protects_the_vm(open_panel: OpenPanel, node: BackupNode) -> None:
    for policy in node.call("GET", "/v1/backup-policies")["items"]:
        node.call_ok("DELETE", f"/v1/backup-policies/{policy['name']}", {})
    node.call_ok("POST", "/v1/backup-policies", {"name": "tagged", "destination": "nas", "tags": ["keep"]})
    page = open_panel("#/machines/new", "team")
    describe(page, "app")
    page.select_option("#f-backup", label="Policy tagged · nightly")
    expect(page.locator(".outcome")).to_contain_text("not protected, backed up nightly")
    create(page, "app")
    assert node.call("GET", "/v1/vms/app/summary")["backup_policies"] == ["tagged"]
    tiles = page.locator(".vm-protection")
    expect(tiles).to_contain_text("Not protectedIf its host fails")
    expect(page.get_by_role("button", name="Protect…")).to_have_count(0)
    node.call_ok("POST", "/v1/vm-defaults", {"protection": "on"})
    press(tiles, "Protect…")
    submit(page)
    expect(tiles).to_contain_text("Not protected yet")
    page.locator(".tabs").get_by_role("link", name="Protection").click()
    press(page, "End protection…")
    submit(page)
    expect(page.get_by_role("button", name="Protect…")).to_be_visible()
    node.call_ok("POST", "/v1/vm-defaults", {"protection": "auto"})
    expect(page.get_by_role("button", name="Protect…")).to_have_count(0)


def test_backups_ask_for_the_other_fields_while_the_form_is_incomplete(open_panel: OpenPanel) -> None:
    page = open_panel("#/machines/new?memory_mb=plenty")
    expect(page.locator("#f-backup")).to_have_text("Fill in the other fields first")
    page.fill("#f-memory_mb", "64M")
    expect(page.locator("#f-backup")).not_to_contain_text("Fill in")


def test_vm_without_a_key_shows_its_ssh_command_after_one_was_added(open_panel: OpenPanel, node: BackupNode) -> None:
    vm = node.call_ok("POST", "/v1/vms", {"name": "keyless", "image": "tiny", "network": "public", "firewall": "open"})
    wait_for_end(node, vm)
    page = open_panel(f"#/machines/{vm['vm']}")
    expect(page.locator(".ssh-line")).to_contain_text("No ssh command")
    request_until_accepted(node, f"/v1/vms/{vm['vm']}/ssh-keys", keys=SSH_KEY, user="root")
    expect(page.locator(".ssh-line")).to_contain_text("ssh root@192.0.2.")


@pytest.mark.soak
def test_vm_of_one_form_survives_its_host(chromium: Browser, tmp_path_factory: pytest.TempPathFactory) -> None:
    with run_nodes(tmp_path_factory.mktemp("survives")) as start:
        nodes = start_voters(start, 3)
        first = nodes["n1"]
        first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
        first.wait_for("/v1/pools/default", lambda pool: len(pool["nodes"]) == 3)
        add_users(first)
        first.call_ok("POST", "/v1/networks", PUBLIC)
        with panel_sessions(chromium, first) as open_panel:
            page = open_panel("#/machines/new")
            expect(page.locator("#s-backup a")).to_have_attribute("href", "#/backups/destinations")
            share = str(tmp_path_factory.mktemp("share"))
            first.call_ok("POST", "/v1/backup-destinations", {"name": "nas", "kind": "local", "path": share})

            visit(page, "storage/ceph/new")
            for name, value in {
                "name": "ceph",
                "ceph_monitors": "127.0.0.1",
                "ceph_pool": "vms",
                "ceph_user": "gvm",
            }.items():
                page.fill(f"#f-{name}", value)
            page.fill("#f-key", KEY)
            press(page, "Create ceph")
            expect(page.get_by_text("Reaches the pool")).to_have_count(3)

            for name in ("n1", "n2"):  # so that the VM gets n3, and the panel's own node can stay
                answer = first.call_ok("POST", "/v1/vms", {"name": f"on-{name}", "image": "tiny", "node": name})
                wait_for_end(first, answer)
            visit(page, "machines/new")
            describe(page, "web")
            page.select_option("#f-pool", "ceph")
            page.select_option("#f-network", "public")
            page.fill("#f-ssh_keys", SSH_KEY)
            page.get_by_label(PROTECT).check()
            expect(page.locator(".outcome")).to_contain_text("protected as soon as automatic failover is on")
            first.call_ok("POST", "/v1/ha/arm", {"dead_after": "8s"})
            page.select_option("#f-backup", label="New policy: all VMs, nightly, to nas")
            promise = "On n3, in pool ceph, on network public, protected, backed up nightly but only to its own host, "
            promise += "SSH open."
            expect(page.locator(".outcome")).to_have_text(promise)
            violations = check(page, "new-vm-form")
            create(page, "web")
            tiles = page.locator(".vm-protection .vm-tile .state")
            expect(tiles).to_have_text(["SSH", "Protected", "New", "None"], timeout=FAILOVER_MS)
            vm = first.call("GET", "/v1/vms/web")["id"]
            assert first.call("GET", f"/v1/vms/{vm}/summary")["says"] == promise
            phone = open_panel("#/machines/new", look=LOOKS[1])
            expect(phone.locator("#f-backup")).to_have_text("nightly politikası · her gece")
            expect(phone.locator(".outcome")).to_contain_text("her gece yedeklenir")
            assert violations + check(phone, "new-vm-form-narrow") == []

            nodes["n3"].stop()
            FakeSharedPools(host_of(nodes["n3"])).lose_power()
            FakeDomains(host_of(nodes["n3"])).kill(vm, reason="crashed")
            moved = page.locator(".detail-head .description")
            expect(moved).not_to_contain_text("on n3", timeout=FAILOVER_MS)
            expect(page.locator("h1")).to_have_text("webRunning", timeout=FAILOVER_MS)
            assert first.call("GET", f"/v1/vms/{vm}")["node"] in ("n1", "n2")
