"""A real earlier release updates itself to this one, and this one rolls back to it."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any

import pytest

from girginosvm import __version__
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from tests.integration.test_update import hold_at_restart, serve_turn
from tests.integration.test_upgrade import Writer, have_equal_state, releases, token_names
from tests.support.center_archives import recovery_key, restore
from tests.support.node_cluster import StartNode, join, start_voters
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.support.old_release import UPDATING_RELEASES, Release, prefix_for, unpack_old_release
from tests.support.releases import Publisher, install_bundle
from tests.support.vm_pair import power_of, wait_for_end

pytestmark = pytest.mark.parametrize("previous", UPDATING_RELEASES)


@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.soak)], ids=["single-node", "three-nodes"])
def test_update_is_rolled_back_without_a_loss_and_raises_the_level_once_it_is_confirmed(
    request: pytest.FixtureRequest, start_node: StartNode, tmp_path: Path, previous: Release, count: int
) -> None:
    old, installed, publisher = tmp_path / "old", tmp_path / "installed", Publisher(tmp_path / "publisher")
    unpack_old_release(previous, old)
    installed.symlink_to(old)  # the release that a process runs from its next start on
    nodes = start_voters(partial(start_node, prefix=prefix_for(installed)), count)
    first, old_bundle, bundle = nodes["n1"], publisher.bundle(previous.version), publisher.bundle(__version__)
    for node in nodes.values():
        install_bundle(old_bundle, node.root / "var/lib/girginosvm")
        hold_at_restart(node)
    first.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
    vms = [_create_vm(first, "before")]
    writer = Writer(lambda number: nodes[f"n{number % count + 1}"])
    request.addfinalizer(writer.end)

    def take_turns(source: Path, release: tuple[str, int], state: str) -> Any:
        events = first.host_state()["happened"]
        installed.unlink()
        installed.symlink_to(source)
        assert sorted(serve_turn(nodes, "girginosvm") for _ in nodes) == list(nodes)
        first.wait_until(lambda: releases(first) == dict.fromkeys(nodes, release), f"all nodes to report {release}")
        writer.wait_for_writes(first)
        assert first.host_state()["happened"] == events
        return first.wait_for("/v1/update", lambda status: status["state"] == state)

    def update() -> None:
        uploaded = _accepted(first, "update/bundles", bundle.read_bytes())
        _accepted(first, "update/apply", {"bundle": uploaded["bundle"]})
        status = take_turns(REPO, (__version__, HIGHEST_SUPPORTED), "installed")
        assert (status["level"], status["level_held"]) == (previous.level, True)

    update()
    vms.append(_create_vm(first, "between"))
    _accepted(first, "update/rollback", {})
    assert take_turns(old, (previous.version, previous.level), "rolled-back")["level"] == previous.level
    assert wait_for_end(first, _accepted(first, "vms/between/reboot", {}))["state"] == "done"

    update()
    _accepted(first, "update/confirm", {})
    for node in nodes.values():
        node.wait_for("/v1/membership", lambda status: status["level"] == HIGHEST_SUPPORTED)
    writer.wait_for_writes(first)
    writer.end()
    first.wait_until(lambda: have_equal_state(list(nodes.values())), "all nodes to be equal")
    assert token_names(first) >= set(writer.acknowledged)
    assert [power_of(first, vm) for vm in vms] == ["running", "running"]


@pytest.mark.soak
def test_way_back_after_the_level_has_risen_keeps_every_guest_running(
    start_node: StartNode, tmp_path: Path, previous: Release
) -> None:
    """The steps of "After the level has risen" in docs/operate/updates.md."""
    old, installed, publisher = tmp_path / "old", tmp_path / "installed", Publisher(tmp_path / "publisher")
    unpack_old_release(previous, old)
    installed.symlink_to(old)
    host = start_node("n1", prefix=prefix_for(installed)).ready()
    install_bundle(publisher.bundle(previous.version), host.root / "var/lib/girginosvm")
    hold_at_restart(host)
    host.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
    vms, key = [_create_vm(host, "before")], recovery_key(host)
    uploaded = _accepted(host, "update/bundles", publisher.bundle(__version__).read_bytes())
    _accepted(host, "update/apply", {"bundle": uploaded["bundle"]})
    installed.unlink()
    installed.symlink_to(REPO)
    serve_turn({"n1": host}, "girginosvm")
    archive = host.wait_for("/v1/update", lambda status: status.get("state") == "installed")["backup"]
    _accepted(host, "update/confirm", {})
    host.wait_for("/v1/membership", lambda status: status["level"] == HIGHEST_SUPPORTED)
    vms.append(_create_vm(host, "after"))
    assert host.call("POST", "/v1/update/rollback", {})["status"] == 409
    events = host.host_state()["happened"]["events"]

    fresh = start_node("fresh", prefix=prefix_for(old)).ready()
    restore(fresh, host.root / "var/backups" / archive, key=key, replace_cluster=True)
    join(host, fresh, "n1", confirm=True)
    for vm in vms:
        fresh.wait_for(f"/v1/vms/{vm}", lambda shown: shown.get("state") == "running")
    host.stop()
    host = start_node("n1", again=True, prefix=prefix_for(old)).ready()

    expected = dict.fromkeys(("fresh", "n1"), (previous.version, previous.level))
    fresh.wait_until(lambda: releases(fresh) == expected, "both nodes to have the old release")
    assert [event for event in host.host_state()["happened"]["events"][len(events) :] if event[1] in vms] == []
    assert wait_for_end(fresh, _accepted(fresh, "vms/after/reboot", {}))["state"] == "done"
    fresh.wait_until(lambda: have_equal_state([fresh, host]), "both nodes to be equal")


def _accepted(node: Node, path: str, body: Any) -> Any:
    answer = node.call("POST", f"/v1/{path}", body)
    assert not answer.get("code"), answer
    return answer


def _create_vm(node: Node, name: str) -> str:
    answer = _accepted(node, "vms", {"name": name, "image": "tiny", "memory_mb": 64, "node": "n1"})
    assert wait_for_end(node, answer)["state"] == "done"
    return str(answer["vm"])
