"""The worst night on three real nodes: a host dies with three VMs, and later a node loses the quorum.

The operator has not read the manual, and presses only what the pages offer.
"""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, NamedTuple

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.probes import silence_path
from tests.integration.test_replicas import lose_power, resource_of
from tests.support.accessibility import LOOKS, check
from tests.support.clicks import Clicks
from tests.support.node_cluster import StartNode, run_nodes, start_voters
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.support.panel_sessions import OpenPanel, add_users, panel_sessions, press
from tests.support.vm_pair import host_of, power_of, request_until_accepted, wait_for_end

pytestmark = pytest.mark.web
MAX_CLICKS = 5
TIMEOUT_MS = 90_000


class Cluster(NamedTuple):
    nodes: dict[str, Node]
    start: StartNode

    @property
    def first(self) -> Node:
        return self.nodes["n1"]

    def finish(self, path: str, **body: Any) -> Any:
        answer = request_until_accepted(self.first, path, **body)
        assert wait_for_end(self.first, answer)["state"] == "done"
        return answer

    def run_vm(self, name: str, node: str, **options: Any) -> str:
        return str(self.finish("/v1/vms", name=name, image="tiny", memory_mb=64, node=node, **options)["vm"])

    def terminal(self, *words: str) -> str:
        command = [sys.executable, "-m", "girginosvm", *words, "--root", str(self.first.root)]
        done = subprocess.run(command, cwd=REPO, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with run_nodes(tmp_path_factory.mktemp("night")) as start:
        cluster = Cluster(start_voters(start, 3), start)
        first = cluster.first
        first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
        add_users(first)
        destination = {"name": "nas", "kind": "local", "path": str(tmp_path_factory.mktemp("backups"))}
        first.call_ok("POST", "/v1/backup-destinations", destination)
        first.call_ok("POST", "/v1/customers", {"name": "acme", "email": "ops@example.org"})
        yield cluster


@pytest.fixture
def open_panel(chromium: Browser, cluster: Cluster) -> Iterator[OpenPanel]:
    with panel_sessions(chromium, cluster.first) as sign_in:
        yield sign_in


def line_of(page: Page, name: str) -> Locator:
    return page.locator(".incident .entry-line[data-state]").filter(has=page.get_by_role("link", name=name, exact=True))


@contextmanager
def dead_host(cluster: Cluster, name: str, replicated_vm: str, *other_vms: str) -> Iterator[None]:
    """Cut the power of a host. Its node is started again at the end of the block."""
    silence = silence_path(cluster.first.call("GET", f"/v1/nodes/{name}")["id"])
    with ExitStack() as stack:
        stack.callback(silence.unlink)
        silence.touch()
        lose_power(cluster.nodes[name], replicated_vm)
        for vm in other_vms:
            FakeDomains(host_of(cluster.nodes[name])).kill(vm, reason="crashed")
        yield
    cluster.nodes[name] = cluster.start(name, again=True)


def test_three_vms_of_a_dead_host_run_again_within_five_clicks(cluster: Cluster, open_panel: OpenPanel) -> None:
    first = cluster.first
    places = {"db": "n1", "mail": "n3", "web": "n2"}
    vms = {name: cluster.run_vm(name, node, project="acme") for name, node in places.items()}
    cluster.finish(f"/v1/vms/{vms['mail']}/replicas", target="n2")
    for name in ("db", "web"):  # a directory counts as the own disk of the node that writes, which has to survive
        cluster.finish(f"/v1/vms/{vms[name]}/backups")
        cluster.finish(f"/v1/vms/{vms[name]}/migrate", target="n3")
    addresses = {name: first.call("GET", f"/v1/vms/{vm}")["addresses"] for name, vm in vms.items()}
    page = open_panel("#/overview")
    expect(page.get_by_role("link", name="Incident")).to_have_count(0)
    with dead_host(cluster, "n3", vms["mail"], vms["db"], vms["web"]):
        expect(page.locator(".attention-list > li").first).to_contain_text(
            re.compile("n3 is unreachable.*3 VMs are in an unknown state"), timeout=TIMEOUT_MS
        )
        violations = _check_other_ways_to_the_dialog(cluster, open_panel, vms["web"])
        expect(page.locator("main .btn.primary")).to_have_text(["Open the incident"])
        clicks = Clicks(page)
        clicks.press("Open the incident")
        expect(line_of(page, "web")).to_contain_text(re.compile("Unknown, last known: running.*acme.*from its backup"))
        expect(line_of(page, "mail")).to_contain_text("It can run on n2, from the second copy")
        violations += check(page, "incident-node")
        clicks.press("Recover the VMs of n3")
        dialog = page.get_by_role("alertdialog")
        expect(dialog.locator("[data-way=backup]")).to_have_text([re.compile(r"from the backup of .* ago\)")] * 2)
        expect(dialog.locator("[type=submit]")).to_be_disabled()
        clicks.type(dialog.get_by_label("to confirm that this host is off"), "n3")
        violations += check(page, "incident-dialog")
        clicks.press("Recover the VMs of n3", dialog)
        for name in vms:
            line = page.locator("dialog li[data-state=done]", has_text=name)
            expect(line).to_contain_text(re.compile(f"Runs on n[12] · {addresses[name][0]}"), timeout=TIMEOUT_MS)
        violations += check(page, "incident-progress")
        clicks.press("Close", page.locator("dialog"))
        assert len(clicks) <= MAX_CLICKS, clicks.done
        for name, vm in vms.items():
            row = first.call("GET", f"/v1/vms/{vm}")
            assert (row["addresses"], power_of(cluster.nodes[row["node"]], vm)) == (addresses[name], "running")
        expect(page.locator(".incident-counts")).to_have_text("3 VMs have restarted elsewhere")
    expect(page.locator(".incident .page-notes")).to_contain_text("The incident is over.", timeout=TIMEOUT_MS)
    expect(page.locator(".entry-line", has_text="old disks of 2 recovered VMs are retained")).to_contain_text("db, web")
    assert violations + check(page, "incident-over") == []
    resource_of(vms["mail"]).path.unlink()


def _check_other_ways_to_the_dialog(cluster: Cluster, open_panel: OpenPanel, vm: str) -> list[str]:
    """Returns what axe finds in the narrow, Turkish look."""
    assert "girginosvm node recover n3 --dry-run" in cluster.terminal("incident")
    page = open_panel("#/nodes/n3")

    def expect_dialog(title: str, ways: int) -> None:
        expect(page.get_by_role("alertdialog", name=title).locator("[data-way]")).to_have_count(ways)
        page.keyboard.press("Escape")

    press(page, "Recover its VMs…")
    expect_dialog("Recover the VMs of n3", 3)
    page.keyboard.press("Control+k")
    page.keyboard.type("recover web")
    page.get_by_role("option", name="Recover").first.click()
    expect_dialog("Recover web", 1)
    page.goto(f"{page.url.partition('#')[0]}#/machines/{vm}/backups")
    press(page, "Recover…")
    expect_dialog("Recover web", 1)
    page.locator(".entry-line").get_by_role("button", name="Restore").click()
    press(page.get_by_role("alertdialog"), "Recover…")
    expect_dialog("Recover web", 1)
    page.context.close()
    viewer = open_panel("#/incident", "viewer", LOOKS[1])
    expect(line_of(viewer, "web")).to_contain_text("Bilinmiyor")
    expect(viewer.locator(".incident button")).to_have_count(0)
    violations = check(viewer, "incident-viewer")
    viewer.context.close()
    return violations


def test_without_a_quorum_a_frozen_vm_is_named_and_the_rest_is_unknown(cluster: Cluster, open_panel: OpenPanel) -> None:
    first = cluster.first
    shop = cluster.run_vm("shop", "n1", project="acme")
    cluster.run_vm("far", "n2")
    cluster.finish(f"/v1/vms/{shop}/replicas", target="n2")
    first.call_ok("POST", "/v1/ha/arm", {"dead_after": "8s"})
    first.wait_for(f"/v1/vms/{shop}/ha/explanation", lambda reply: reply["facts"]["protected"])
    page = open_panel("#/overview")
    for name in ("n2", "n3"):
        cluster.nodes[name].pause()  # like hosts behind a failed switch, they leave each request unanswered
    with resource_of(shop).edit() as resource:
        resource.cut = True
    expect(page.locator(".attention-list > li").first).to_contain_text("frozen", timeout=TIMEOUT_MS)
    page.get_by_role("navigation").get_by_role("link", name="Incident").click()
    expect(line_of(page, "shop")).to_contain_text(re.compile("Frozen.*acme.*since .*Bring the quorum back"))
    expect(line_of(page, "far")).to_contain_text("Unknown, last known: running")
    expect(page.locator(".ways-out li")).to_contain_text(["Start these hosts", "girginosvm cluster recover"])
    expect(page.locator(".incident").get_by_role("button", name="Recover")).to_have_count(0)
    violations = check(page, "incident-quorum")
    turkish = open_panel("#/incident", "viewer", LOOKS[1])
    expect(line_of(turkish, "shop")).to_contain_text("Donmuş")
    assert violations + check(turkish, "incident-quorum-narrow") == []
    assert re.search(r"shop +frozen .*\n.*far +unknown .*cluster recover", cluster.terminal("incident"), re.DOTALL)
    for words in (("quorum",), ("ha", "status")):
        said = cluster.terminal(*words)
        assert ("rozen on this host" in said, "not affected" in said, "quorum holds" in said) == (True, False, False)
    resource_of(shop).path.unlink()
