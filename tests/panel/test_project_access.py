"""The panel of those who grant roles in projects, and of those who have them. Any answer 403 fails a test."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.integration.test_project_rights import add_user
from tests.integration.test_vm_backups import BackupNode
from tests.support.accessibility import LOOKS, check
from tests.support.panel_sessions import OpenPanel, add_users, choose, expect_toast, panel_sessions, press, submit
from tests.support.project_teams import furnish_project, grant, raise_alerts, revoke

pytestmark = pytest.mark.web
CLOSED_LINKS = """async () => {
  const { mayOpenForm } = await import("/permissions.js");
  return [...document.querySelectorAll('a[href^="#/"]')].map((a) => a.hash).filter((hash) => !mayOpenForm(hash));
}"""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    root = tmp_path_factory.mktemp("access")
    with BackupNode(root / "node", root / "share") as node:
        add_users(node.set_up())
        raise_alerts(node, furnish_project(node, "shop", 1))
        node.create_vm("vault-web", project="vault")
        add_user(node, "team@example.org", shop="admin")
        yield node


@pytest.fixture
def open_panel(chromium: Browser, node: BackupNode) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def visit(page: Page, address: str) -> None:
    page.evaluate(
        "(address) => new Promise((done) => { location.hash = address; requestAnimationFrame(done) })", address
    )
    page.wait_for_selector(".module-loading", state="detached")
    expect(page.locator("main")).not_to_contain_text("Loading", use_inner_text=True)


def test_role_is_granted_explained_changed_and_revoked(open_panel: OpenPanel, node: BackupNode) -> None:
    add_user(node, "new@example.org")
    expect(open_panel("#/machines", "new").locator("main")).to_contain_text("You have no project")
    page = open_panel("#/settings/users")
    choose(page.locator(".entry-line", has_text="new@example.org"), "Grant a role…")
    page.select_option("dialog [name=project]", "shop")
    violations = check(page, "access-grant")
    submit(page)
    visit(page, "#/projects/shop")
    line = page.locator(".entry-line", has_text="new@example.org")
    choose(line, "role…")
    page.select_option("dialog [name=role]", "operator")
    submit(page)
    expect(line).to_contain_text("Operator")
    choose(line, "Show the rights…")
    expect(page.locator("dialog")).to_contain_text("new@example.org: Operator in this project")
    violations += check(page, "access-explain")
    page.keyboard.press("Escape")
    choose(line, "Revoke")
    submit(page)
    expect(line).to_have_count(0)
    assert violations == []


def test_every_link_of_a_team_leads_to_a_page_that_works(open_panel: OpenPanel, node: BackupNode) -> None:
    page = open_panel("#/overview", "team")
    waiting, seen = {"#/overview", f"#/machines/{node.call('GET', '/v1/vms/shop-web')['id']}"}, set()
    skipped = ("#/events/", "#/operations/", f"#/machines/{node.call('GET', '/v1/vms/shop-db')['id']}")
    while waiting:
        seen.add(address := min(waiting))
        visit(page, address)
        assert (address, page.evaluate(CLOSED_LINKS), "vault" in page.inner_text("body")) == (address, [], False)
        links = page.evaluate("""[...document.querySelectorAll('a[href^="#/"]')].map((a) => a.hash.split("?")[0])""")
        waiting = (waiting | {link for link in links if not link.startswith(skipped)}) - seen
    assert {
        "#/alerts",
        "#/backups",
        "#/access",
        "#/projects/shop",
        "#/machines/new",
        "#/machines/snapshots",
        "#/storage",
    } <= seen
    visit(page, "#/nodes")
    expect(page.locator("h1")).to_have_text("Your projects")


def test_every_dialog_of_a_vm_opens_without_closed_fields(open_panel: OpenPanel, node: BackupNode) -> None:
    vm = node.call("GET", "/v1/vms/shop-web")["id"]
    page, fields = open_panel(f"#/machines/{vm}", "team"), set()
    for tab in ("hardware", "backups", "protection"):
        visit(page, f"#/machines/{vm}/{tab}")
        buttons = page.locator("main" if tab == "hardware" else ".detail-body").locator("button:visible", has_text="…")
        expect(buttons.first).to_be_visible()
        for button in buttons.all():
            button.click()
            page.wait_for_selector("dialog[open]")
            fields |= set(page.evaluate("[...document.querySelectorAll('dialog [name]')].map((each) => each.name)"))
            page.keyboard.press("Escape")
            expect(page.locator("dialog")).to_have_count(0)
    assert {"vcpu", "size_gb", "network", "destination", "pool", "action"} <= fields
    assert not fields & {"node", "mac", "vlans", "address", "external_id", "disk_iops", "other_customer"}


def test_team_creates_changes_and_backs_up_a_vm(open_panel: OpenPanel, node: BackupNode) -> None:
    page = open_panel("#/machines/new", "team")
    page.fill("#f-name", "app")
    page.fill("#f-memory_mb", "64M")
    press(page, "Create app")
    expect(page.locator("h1")).to_contain_text("Running", timeout=60_000)
    press(page, "Edit…")
    submit(page, name="app2")
    page.locator(".tabs").get_by_role("link", name="Backups").click()
    press(page, "Back up…")
    submit(page)
    expect_toast(page, "app2 was backed up.")
    assert node.call("GET", "/v1/vms/app2")["project"] == "shop"


def test_team_attaches_and_deletes_its_retained_disks(open_panel: OpenPanel, node: BackupNode) -> None:
    for name, project in (("lost", "shop"), ("vault-old", "vault")):
        node.finish("DELETE", f"/v1/vms/{node.create_vm(name, project=project)}", force=True)
    page = open_panel("#/storage", "team")
    expect(page.get_by_role("button", name="Delete file of")).to_have_count(2)
    expect(page.get_by_role("button", name="from the list")).to_have_count(0)
    page.get_by_role("button", name="Delete file of lost").click()
    page.fill("dialog input", "lost")
    submit(page)
    expect(page.get_by_role("button", name="Delete file of")).to_have_count(1)
    page.get_by_role("link", name="Create a VM on its node").click()
    page.fill("#f-name", "back")
    page.fill("#f-memory_mb", "64M")
    expect(page.locator("#f-node")).to_have_value(node.call("GET", "/v1/nodes")["items"][0]["name"])
    press(page, "Create back")
    expect(page.locator("h1")).to_contain_text("Running", timeout=60_000)
    visit(page, "#/machines/back/hardware/disks")
    press(page, "Attach")
    submit(page)
    node.wait_for("/v1/disks?filter=vm=shop-old", lambda answer: not answer["items"])


@pytest.mark.parametrize("role", ["none", "viewer"])
def test_buttons_follow_the_role_in_the_project_of_the_vm(open_panel: OpenPanel, node: BackupNode, role: str) -> None:
    email = f"mixed-{role}@example.org"
    add_user(node, email, role, shop="operator", vault="viewer")
    page = open_panel("#/machines/vault-web", f"mixed-{role}")
    button, console = page.get_by_role("button", name="Reboot"), page.get_by_role("link", name="Console", exact=True)
    expect(page.locator("h1")).to_contain_text("vault-web")
    expect(button.or_(console)).to_have_count(0)
    grant(node, email, vault="operator")
    expect(button).to_be_visible()
    revoke(node, email, "vault")
    expect(button).to_have_count(0)


def test_pages_of_a_team_are_accessible(open_panel: OpenPanel) -> None:
    violations = []
    for look in LOOKS:
        page = open_panel("#/overview", "team", look)
        for address in ("overview", "machines", "machines/new", "machines/shop-web", "projects/shop", "storage"):
            visit(page, f"#/{address}")
            violations += check(page, f"team-{address.replace('/', '-')}-{look[0]}")
    assert violations == []
