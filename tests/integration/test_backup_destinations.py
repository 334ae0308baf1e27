"""Destinations and recovery keys on real nodes, through the command line."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.backup.destinations import MARKER_NAME
from girginosvm.core.backup.recovery_keys import key_from_bytes, key_id
from tests.integration.test_vm_backups import BackupNode
from tests.support.node_cluster import StartNode, join
from tests.support.node_processes import REPO, Node

DESTINATIONS, KEYS = "/v1/backup-destinations", "/v1/backup-keys"


def cli(node: Node, *words: str | Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "girginosvm", "backup", *words, "--root", node.root]
    return subprocess.run(command, cwd=REPO, check=False, capture_output=True, text=True, timeout=90)


def events(node: Node, kind: str) -> list[Any]:
    return [event for event in node.call("GET", "/v1/events?limit=1000")["items"] if event["kind"] == kind]


def key_checks(node: Node) -> list[str]:
    return [check["state"] for check in node.call("GET", "/v1/doctor")["checks"] if check["name"] == "recovery key"]


def test_directory_is_added_tested_changed_and_removed(start_node: StartNode, tmp_path: Path) -> None:
    node, share = start_node("n1").ready(), tmp_path / "share"
    refused = cli(node, "destination", "add", "nas", "--kind", "local", "--path", share / "missing")
    assert (refused.returncode, node.call("GET", DESTINATIONS)["items"]) == (9, [])
    added = cli(node, "destination", "add", "nas", "--kind", "LOCAL", "--path", f"{share}/", "--why", "ticket 7")
    assert added.returncode == 0, added.stderr
    assert "own disk" in added.stderr
    assert "backup key show" in added.stderr
    assert [(event["actor"], event["why"]) for event in events(node, "destination.added")] == [("root", "ticket 7")]
    assert node.call("POST", DESTINATIONS, {"name": "nas", "kind": "local", "path": "/mnt"})["code"] == "name-taken"

    (share / MARKER_NAME).unlink()
    assert "is the share mounted?" in node.call("POST", f"{DESTINATIONS}/nas/test", {})["detail"]
    assert node.call("POST", f"{DESTINATIONS}/nas/settings", {"name": "old"})["name"] == "old"
    assert node.call("POST", f"{DESTINATIONS}/old/test", {"create_marker": True})["nodes"][0]["ok"]
    assert node.call("POST", f"{DESTINATIONS}/old/settings", {"path": f"{share}/a/b"})["code"] == "destination-failed"
    assert node.call("GET", f"{DESTINATIONS}/old")["location"] == str(share)
    assert cli(node, "destination", "rm", "old", "--yes").returncode == 0
    assert node.call("GET", DESTINATIONS)["items"] == []
    assert (share / MARKER_NAME).exists()


@pytest.mark.parametrize("subject", ["vm", "center"])
def test_new_path_is_refused_until_the_backups_are_there(subject: str, tmp_path: Path) -> None:
    new = tmp_path / "new"
    with BackupNode(tmp_path / "n1", tmp_path / "share") as node:
        node.set_up()
        if subject == "vm":
            node.back_up(node.create_vm("web"))
        else:
            assert cli(node, "run", "--destination", "nas").returncode == 0
        refused = cli(node, "destination", "set", "nas", "--path", new)
        assert (refused.returncode, f"{new} does not have the backups" in refused.stderr) == (2, True)
        assert (node.call("GET", f"{DESTINATIONS}/nas")["location"], new.exists()) == (str(node.share), False)
        shutil.copytree(node.share, new, ignore=shutil.ignore_patterns(MARKER_NAME))
        assert node.call("POST", f"{DESTINATIONS}/nas/settings", {"path": str(new)})["location"] == str(new)


def test_key_is_shown_confirmed_rotated_and_removed(start_node: StartNode, tmp_path: Path) -> None:
    node, file = start_node("n1").ready(), tmp_path / "key.txt"
    assert (node.call("GET", KEYS)["items"], key_checks(node)) == ([], [])
    file.write_text(cli(node, "key", "show").stdout, encoding="utf-16", newline="\r\n")
    first = node.call("POST", f"{KEYS}/show", {})
    assert [event["actor"] for event in events(node, "recovery-key.shown")] == ["root", "root"]
    assert key_checks(node) == ["warn"]
    foreign = {"recovery_key": key_from_bytes(bytes(32))}
    assert node.call("POST", f"{KEYS}/confirm", foreign)["code"] == "recovery-key-invalid"
    assert cli(node, "key", "confirm", "--key-file", file).returncode == 0
    assert key_checks(node) == ["ok"]

    second = node.call("POST", f"{KEYS}/rotate", {}, key="once")["id"]
    assert node.call("POST", f"{KEYS}/rotate", {}, key="once")["id"] == second
    assert "older" in node.call("POST", f"{KEYS}/confirm", {"recovery_key": first["key"]})["detail"]
    assert key_checks(node) == ["warn"]
    assert node.call("DELETE", f"{KEYS}/{first['id']}")["code"] == "recovery-key-in-use"
    file.write_text(cli(node, "key", "show").stdout)
    assert cli(node, "key", "confirm", "--key-file", file).returncode == 0
    assert node.call("DELETE", f"{KEYS}/{second}")["code"] == "recovery-key-in-use"
    assert node.call("DELETE", f"{KEYS}/{first['id']}") == {"id": first["id"]}
    assert node.call("POST", KEYS, {"recovery_key": first["key"].lower()}) == {"id": key_id(first["key"])}
    assert [(key["id"], key["current"]) for key in node.call("GET", KEYS)["items"]] == [
        (second, True),
        (first["id"], False),
    ]
    stored = b"".join(file.read_bytes() for file in node.root.rglob("*") if file.is_file())
    assert first["key"].encode() not in stored.upper()
    assert first["key"] not in json.dumps(node.call("GET", "/v1/events?limit=1000"))


def test_join_brings_keys_and_destinations_and_all_nodes_test(start_node: StartNode, tmp_path: Path) -> None:
    center, node = start_node("n1").ready(), start_node("n2").ready()
    for host, name, path in ((center, "nas", "one"), (node, "nas", "two"), (node, "same", "one")):
        assert "id" in host.call("POST", DESTINATIONS, {"name": name, "kind": "local", "path": str(tmp_path / path)})
    own, brought = (host.call("POST", f"{KEYS}/show", {}) for host in (center, node))
    join(node, center, "n2")
    listed = center.wait_for(DESTINATIONS, lambda answer: len(answer["items"]) == 2)["items"]
    assert [(item["name"], Path(item["path"]).name) for item in listed] == [("nas", "one"), ("nas-2", "two")]
    assert center.call("POST", f"{KEYS}/show", {"id": brought["id"]}) == brought
    assert center.call("POST", f"{KEYS}/show", {}) == own

    added = center.call("POST", DESTINATIONS, {"name": "new", "kind": "local", "path": str(tmp_path / "three")})
    assert [(result["node"], result["ok"]) for result in added["nodes"]] == [("n1", True), ("n2", True)]
    node.stop()
    failed = center.call("POST", f"{DESTINATIONS}/new/test", {})["detail"]
    assert failed.startswith("the test has failed on 1 of 2 nodes: n2: ")
