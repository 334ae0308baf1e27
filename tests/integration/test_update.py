"""Updates with real processes on fake hosts, to a next release that has a higher feature level."""

from __future__ import annotations

import json
import subprocess
import sys
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from girginosvm import __version__
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.hypervisor.fake.state import FakeHostState
from tests.integration.test_replicas import resource_of
from tests.integration.test_upgrade import NEXT_RELEASE, THIS_RELEASE, Writer, token_names
from tests.support.next_release import LEVEL, RELEASE
from tests.support.node_cluster import StartNode, join, membership, start_voters
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.support.releases import Publisher, install_bundle
from tests.support.vm_pair import power_of, request_until_accepted, run_vm, wait_for_end


@pytest.fixture
def publisher(tmp_path: Path) -> Publisher:
    return Publisher(tmp_path / "publisher")


class Mirror(ThreadingHTTPServer):
    """Serves a directory on loopback, and notes the paths that were asked for."""

    def __init__(self, directory: Path) -> None:
        asked = self.asked = list[str]()

        class Handler(SimpleHTTPRequestHandler):
            def log_request(self, *_: object) -> None:
                asked.append(self.path)

        super().__init__(("127.0.0.1", 0), partial(Handler, directory=str(directory)))
        self.url = f"http://127.0.0.1:{self.server_port}"


@pytest.fixture
def mirror(publisher: Publisher) -> Iterator[Mirror]:
    with Mirror(publisher.mirror) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def host_of(node: Node) -> FakeHostState:
    return FakeHostState(node.root / "var/lib/girginosvm/fake-host.json")


def hold_at_restart(node: Node, *, holds: bool = True) -> None:
    with host_of(node).edit("releases") as section:
        section["hold"] = "restart" if holds else ""


def install(nodes: dict[str, Node], publisher: Publisher) -> None:
    bundle = publisher.bundle(__version__)
    for node in nodes.values():
        install_bundle(bundle, node.root / "var/lib/girginosvm")
        hold_at_restart(node)


def restart_as(node: Node, module: str) -> None:
    """Do what the update service does on a real host. The agent ends when it meets another release."""
    node.module, node.allowed_exit, exits = module, "agent ended with 5", len(node.unexpected_exits)
    node.kill("raft")
    node.wait_until(lambda: len(node.unexpected_exits) > exits, "the end of the old agent")
    node.wait_for("/v1/membership", lambda reply: reply["quorum"])
    hold_at_restart(node, holds=False)


def serve_turn(nodes: dict[str, Node], module: str) -> str:
    """Restart the node that has its turn, and return its name when the turn has ended."""
    first = next(iter(nodes.values()))
    status = first.wait_for("/v1/update", lambda reply: reply["code"] or "restart" in str(reply["nodes"]))
    assert not status["code"], status
    (name,) = (node["name"] for node in status["nodes"] if node["state"] == "turn")
    assert len(nodes) == 1 or membership(first)["leader"] != name
    restart_as(nodes[name], module)
    first.wait_for("/v1/update", lambda reply: node_states(reply)[name] != "turn")
    hold_at_restart(nodes[name])
    return str(name)


def node_states(status: Any) -> dict[str, str]:
    return {node["name"]: node["state"] for node in status["nodes"]}


def start_cli(node: Node, *arguments: object) -> subprocess.Popen[str]:
    command = [sys.executable, "-m", "girginosvm", "--root", str(node.root), "update", *map(str, arguments)]
    return subprocess.Popen(command, cwd=REPO, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def ended(process: subprocess.Popen[str], code: int = 0) -> str:
    try:
        output = process.communicate(timeout=90)[0]
    finally:
        process.kill()
    assert process.returncode == code, output
    return output


def run(node: Node, *arguments: object, code: int = 0) -> str:
    return ended(start_cli(node, *arguments), code)


def test_three_nodes_are_updated_from_a_mirror_during_writes_and_with_a_protected_vm(
    start_node: StartNode, publisher: Publisher, mirror: Mirror
) -> None:
    settings = {"GIRGINOSVM_HA_DEAD_AFTER": "900ms"}
    nodes = start_voters(partial(start_node, **settings), 3)
    first = nodes["n1"]
    install(nodes, publisher)
    bundle = publisher.bundle(RELEASE)
    publisher.write_list()
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    vm = run_vm(nodes)
    wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/replicas", target="n2"))
    first.call("POST", "/v1/ha/arm", {})
    first.wait_for(f"/v1/vms/{vm}/ha/explanation", lambda reply: reply["facts"]["protected"])

    assert "girginosvm update mirror set URL" in run(first, "check")
    run(first, "mirror", "set", f"{mirror.url}/releases.json")
    assert mirror.asked == []
    assert f"To install {RELEASE}" in run(first, "check")
    leader, writer = membership(first)["leader"], Writer(lambda number: nodes[f"n{number % 3 + 1}"])
    command = start_cli(nodes["n3"], "apply", "--backup")
    try:
        order = [serve_turn(nodes, NEXT_RELEASE) for _ in nodes]
    finally:
        writer.end()
        output = ended(command)
    assert (sorted(order), order[-1]) == (list(nodes), leader)
    assert all(f"{name}: done, release {RELEASE}" in output for name in nodes)
    assert mirror.asked.count(f"/{bundle.name}") == 1
    first.call("GET", "/v1/tokens?fresh=1")
    assert token_names(first) >= set(writer.acknowledged)
    assert (power_of(first, vm), first.call("GET", "/v1/ha/history")["items"]) == ("running", [])

    status = first.call("GET", "/v1/update")
    assert (nodes["n3"].root / "var/backups" / status["backup"]).exists()
    assert (status["state"], status["level"], status["level_held"]) == ("installed", HIGHEST_SUPPORTED, True)
    assert "an update holds" in membership(first)["level_reason"]
    run(first, "confirm")
    first.wait_for("/v1/update", lambda reply: reply["level"] == LEVEL)
    assert status["backup"] in run(first, "rollback", code=5)
    assert [path for node in nodes.values() for path in (node.root / "var/lib/girginosvm/updates").iterdir()] == []
    link = resource_of(vm)
    for node in nodes.values():
        node.stop()
    link.path.unlink()


def test_bundle_without_the_package_of_a_node_begins_no_update(
    start_node: StartNode, publisher: Publisher, mirror: Mirror
) -> None:
    node = start_node("n1").ready()
    install({"n1": node}, publisher)
    with host_of(node).edit("facts") as facts:
        facts["os"] = "Debian GNU/Linux 13 (trixie)"
    node.kill("agent")
    node.wait_for("/v1/nodes/n1", lambda answer: answer.get("os") == facts["os"])
    bundle = publisher.bundle(RELEASE, kinds=["rpm"])
    publisher.write_list()
    run(node, "mirror", "set", mirror.url)
    for source in ((), ("--file", bundle)):
        assert "no package for Debian, which these nodes have: n1" in run(node, "apply", *source, code=10)
    assert "to_release" not in {name for name, value in node.call("GET", "/v1/update").items() if value}
    run(node, "apply", "--dry-run", "--file", publisher.bundle(RELEASE, kinds=["deb"]))


def test_single_node_refuses_bad_releases_and_keeps_its_level_so_that_a_rollback_loses_nothing(
    start_node: StartNode, publisher: Publisher, mirror: Mirror, tmp_path: Path
) -> None:
    node = start_node("n1").ready()
    nodes, bundle = {"n1": node}, publisher.bundle(RELEASE)

    def refusal(file: Path | None = None, **body: object) -> str:
        answer = node.call("POST", "/v1/update/bundles", file.read_bytes()) if file else {"bundle": ""}
        return str(
            answer.get("code") or node.call("POST", "/v1/update/apply", {"bundle": answer["bundle"], **body})["code"]
        )

    assert refusal(bundle) == "release-no-bundle"
    install(nodes, publisher)
    (changed := tmp_path / "changed.sh").write_bytes(bundle.read_bytes().replace(b"package\n", b"pAckage\n"))
    assert refusal(changed) == "release-changed"
    assert refusal(Publisher(tmp_path / "stranger").bundle(RELEASE)) == "release-foreign"
    assert refusal(publisher.bundle("0.0.1")) == "release-older"
    assert refusal(publisher.bundle(__version__)) == "release-installed"
    assert refusal() == "update-no-mirror"
    with_password = node.call("PUT", "/v1/update/mirror", {"url": "https://ada:secret@mirror.test"})
    assert with_password["code"] == "update-mirror-invalid"
    (empty := tmp_path / "empty.sh").touch()
    assert f"{empty} is empty" in run(node, "apply", "--file", empty, code=2)
    node.call("PUT", "/v1/update/mirror", {"url": mirror.url})
    publisher.write_list(expires_at="2020-01-01T00:00:00Z")
    assert refusal() == "release-expired"
    publisher.write_list()
    assert refusal(release="98") == "release-missing"
    # The mirror offers a correctly signed bundle under the name of another release.
    good = bundle.read_bytes()
    bundle.write_bytes(publisher.bundle("0.0.1").read_bytes())
    assert refusal(dry_run=True) == "release-changed"
    bundle.write_bytes(good)
    assert "changes pause" in run(node, "apply", "--file", bundle, "--dry-run")
    assert node.call("GET", "/v1/update")["state"] == "none"

    started = node.call("POST", "/v1/update/apply", {}, key="once")
    assert node.call("POST", "/v1/update/apply", {}, key="once")["id"] == started["id"]
    assert refusal() == "update-running"
    serve_turn(nodes, NEXT_RELEASE)
    assert node.wait_for("/v1/update", lambda reply: reply["state"] == "installed")["level"] == HIGHEST_SUPPORTED
    node.call("POST", "/v1/tokens", {"name": "after-the-update", "role": "viewer"})
    command = start_cli(node, "rollback", "--format", "json")
    serve_turn(nodes, "girginosvm")
    output = ended(command)
    status = json.loads(output[output.index("{") :])
    assert (status["state"], status["nodes"][0]["release"]) == ("rolled-back", __version__)
    assert token_names(node) == {"after-the-update"}

    hold_at_restart(node, holds=False)
    output = run(node, "apply", "--file", publisher.bundle("98.0.0", agent_fails=True), code=9)
    assert "has returned to its old one: the agent fails" in output


@pytest.mark.soak
def test_witness_is_updated_and_an_observer_that_returns_after_the_level_was_raised_updates_itself(
    start_node: StartNode, publisher: Publisher
) -> None:
    start = partial(start_node, module=THIS_RELEASE)
    nodes = start_voters(start, 2)
    first, witness = nodes["n1"], start("w", GIRGINOSVM_WITNESS="true")
    witness.wait_for("/v1/membership", lambda reply: reply["members"])
    join(witness, first, "w")
    first.wait_for("/v1/membership", lambda reply: reply["voters"] == 3)
    nodes["w"], late = witness, start("n4").ready()
    join(late, first, "n4")
    install(nodes | {"n4": late}, publisher)
    late.stop()
    first.wait_for("/v1/update", lambda reply: not all(node["reachable"] for node in reply["nodes"]))
    assert "updated when they return: n4" in run(first, "apply", "--file", publisher.bundle(RELEASE), "--no-wait")
    order = [serve_turn(nodes, NEXT_RELEASE) for _ in nodes]
    assert order[0] == "w"
    first.wait_for("/v1/update", lambda reply: reply["state"] == "installed")
    run(first, "confirm")
    first.wait_for("/v1/update", lambda reply: reply["level"] == LEVEL)

    late = start("n4", again=True)
    results = late.root / "var/lib/girginosvm/update/results"
    late.wait_until(lambda: any("step=restart" in path.read_text() for path in results.glob("*")), "its own request")
    restart_as(late, NEXT_RELEASE)
    first.wait_for("/v1/update", lambda reply: node_states(reply)["n4"] == "done")
    assert late.call("GET", "/v1/update?fresh=1")["level"] == LEVEL


@pytest.mark.soak
def test_center_that_is_restored_from_the_backup_before_an_update_does_not_continue_it(
    start_node: StartNode, publisher: Publisher
) -> None:
    node = start_node("n1").ready()
    install({"n1": node}, publisher)
    hold_at_restart(node, holds=False)
    node.call("PUT", "/v1/update/mirror", {"url": "https://mirror.example.test"})
    run(node, "apply", "--file", publisher.bundle(RELEASE))
    archive = node.root / "var/backups" / node.call("GET", "/v1/update")["backup"]
    node.call_ok("POST", "/v1/backups/restore", {"file": str(archive), "confirm": True, "replace_cluster": True})
    status = node.wait_for("/v1/update", lambda reply: reply.get("state") == "none")
    assert (status["level_held"], status["mirror"]) == (False, "https://mirror.example.test")
