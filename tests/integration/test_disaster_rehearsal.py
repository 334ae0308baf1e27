"""Hosts rehearse the recovery from a disaster, or wait for it as a second site: real processes on fake hosts."""

from __future__ import annotations

import json
import re
import time
from pathlib import Path
from typing import Any

from tests.integration.test_center_backup import add_destination, listed, run_cli
from tests.support.center_archives import back_up, recovery_key, restore
from tests.support.node_cluster import StartNode, write_token
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import run_vm, wait_for_end

POLICY = "/v1/backup-policies/nightly"


def run_policy(node: Node) -> None:
    """Wait for the backups of the policy."""
    node.call_ok("POST", f"{POLICY}/run", {})
    node.wait_for(POLICY, lambda policy: policy["state"] != "running")


def start_original(start_node: StartNode, share: Path) -> Node:
    """Start a cluster whose VM "web" and whose center have a backup."""
    original = start_node("n1").ready()
    add_destination(original, share)
    original.upload_image("tiny", create_qcow2(share.with_name("tiny.qcow2")))
    run_vm({"n1": original}, name="web")
    policy = {"name": "nightly", "destination": "nas", "all_vms": True, "center": True, "cron": "@yearly"}
    original.call("POST", "/v1/backup-policies", policy | {"restore_test": "off"})
    run_policy(original)
    return original


def download(node: Node, name: str) -> Any:
    return node.call("POST", f"/v1/backups/{name}/download", {"destination": "nas"})


def restore_center(node: Node, key: str, **options: Any) -> Any:
    """Restore the newest archive of the original and scan, as the manual says. Returns the missing VM."""
    name = next(row["name"] for row in listed(node, "?destination=nas") if row["line"] == "original")
    restore(node, Path(download(node, name)["path"]), key=key, **options)
    assert wait_for_end(node, node.call("POST", "/v1/backup-destinations/nas/scan", {}))["state"] == "done"
    (missing,) = node.call("GET", "/v1/cluster/restored")["missing"]
    return missing


def restore_all(node: Node, *words: str) -> str:
    result = run_cli(node, "vm", "backup", "restore-all", "--yes", *words)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def files_in(share: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in share.rglob("*") if path.is_file()}


def newest_backup(node: Node) -> str:
    return str(node.call("GET", "/v1/vm-backups?vm=web")["items"][0]["id"])


def test_rehearsal_changes_nothing_at_the_destination_and_can_be_repeated(
    start_node: StartNode, tmp_path: Path
) -> None:
    share = tmp_path / "nas"
    original = start_original(start_node, share)
    hook = {"name": "hook", "kind": "webhook", "url": f"https://127.0.0.1:{original.port}/no-receiver"}
    original.call_ok("POST", "/v1/alert-channels", hook)
    run_policy(original)
    key, host = recovery_key(original), start_node("rehearsal").ready()
    add_destination(host, share)
    before = files_in(share)

    archive = download(host, listed(host, "?destination=nas")[0]["name"])["path"]
    forgotten = host.call("POST", "/v1/backups/restore", {"file": archive, "key": key, "confirm": True})
    assert (forgotten["code"], "--rehearsal" in forgotten["hint"]) == ("cluster-running", True)
    misplaced = {"file": str(back_up(original)), "confirm": True, "rehearsal": True}
    assert "--replace-cluster" not in original.call("POST", "/v1/backups/restore", misplaced)["hint"]
    restore_center(host, key, rehearsal=True)
    assert "web: restored on rehearsal" in restore_all(host)
    for words in (("set", "nas", "--no-read-only"), ("create", "more", "--kind", "local", "--path", f"{share}/more")):
        assert "(cluster-rehearsal)" in run_cli(host, "backup", "destination", *words).stderr
    assert not (share / "more").exists()
    host.call("POST", "/v1/cluster/restored", {"confirm": True})
    assert host.call("POST", "/v1/backups", {"destination": "nas"})["code"] == "destination-restricted"
    host.call("POST", f"{POLICY}/run", {})
    host.call("DELETE", f"/v1/vm-backups/{newest_backup(host)}", {})
    assert "is a rehearsal" in host.call("POST", "/v1/alert-channels/hook/test", {})["detail"]
    diagnosis = run_cli(host, "doctor").stdout
    assert ("is a rehearsal of a recovery" in diagnosis, "credentials" in diagnosis) == (True, False)

    own = {"file": str(back_up(host)), "key": key, "confirm": True}
    assert host.call("POST", "/v1/backups/restore", own)["detail"] == "this archive was written by a rehearsal cluster"
    assert "originals: web;" in host.call("POST", "/v1/backups/restore", own | {"rehearsal": True})["detail"]
    wait_for_end(host, host.call("DELETE", "/v1/vms/web", {"force": True, "purge": True}))
    assert restore_center(host, key, rehearsal=True)["backup"] == newest_backup(original)
    assert files_in(share) == before


def test_recovery_after_an_undeclared_rehearsal_takes_the_backups_of_the_original(
    start_node: StartNode, tmp_path: Path
) -> None:
    share = tmp_path / "nas"
    original = start_original(start_node, share)
    key, rehearsal = recovery_key(original), start_node("rehearsal").ready()
    add_destination(rehearsal, share)
    restore_center(rehearsal, key, replace_cluster=True)
    later_s = int(time.time()) + 1  # archives and lines are named after their second
    restore_all(rehearsal)
    rehearsal.call("POST", "/v1/cluster/restored", {"confirm": True})

    original.wait_until(lambda: time.time() > later_s, "the next second")
    write_token(original, "added-later")
    run_policy(original)
    newest = newest_backup(original)
    run_policy(rehearsal)
    for node in (original, rehearsal):
        node.stop()

    new = start_node("new").ready()
    add_destination(new, share)
    first = listed(new, "?destination=nas")[0]
    assert (first["overlaps"], download(new, first["name"])["code"]) == (True, "backup-other-line")
    missing = restore_center(new, key)
    assert (missing["backup"], missing["other_line"]) == (newest, first["line"])
    assert [token["name"] for token in new.call("GET", "/v1/tokens")["items"]] == ["added-later"]
    refused = run_cli(new, "vm", "backup", "restore-all", "--yes")
    assert (refused.returncode != 0, "web: failed: its newest backup is in doubt" in refused.stdout) == (True, True)
    restore_all(new, "--other-lines", "skip")
    assert [
        event for event in new.call("GET", "/v1/events?filter=kind=vm.restored")["items"] if newest in event["text"]
    ]


def test_archive_that_the_destination_has_lost_leaves_the_list(start_node: StartNode, tmp_path: Path) -> None:
    node = start_original(start_node, tmp_path / "nas")
    node.wait_for("/v1/backups", lambda archives: len(archives["items"]) == 1)
    (tmp_path / "nas" / node.call("GET", "/v1/membership")["cluster"] / "center" / listed(node)[0]["name"]).unlink()
    node.call("POST", "/v1/backup-destinations/nas/scan", {})
    node.wait_for("/v1/backups", lambda archives: archives["items"] == [])
    assert len(node.call("GET", "/v1/events?filter=kind=backup.missing")["items"]) == 1


def test_command_line_shows_the_whole_policy_and_the_way_back_from_a_deletion(
    start_node: StartNode, tmp_path: Path
) -> None:
    node = start_original(start_node, tmp_path / "nas")
    shown = run_cli(node, "backup", "policy", "set", "nightly", "--keep-hourly", "24", "--time-zone", "Etc/GMT-3")
    assert re.search(r"keep.hourly\W+24\n.*Etc/GMT-3", shown.stdout, re.DOTALL | re.IGNORECASE), shown.stdout
    node.call("POST", "/v1/backup-deletion", {"keep": "7d"})
    backup = newest_backup(node)
    wrong = run_cli(node, "vm", "backup", "restore", backup, "--disk", "0").stderr
    assert ("--disk-number needs --replace" in wrong, "--disk: " in wrong) == (True, False)
    assert run_cli(node, "vm", "backup", "delete", backup, "--yes").returncode == 0
    assert f"vm backup undelete {backup}" in run_cli(node, "vm", "backup", "restore", backup[:-2]).stderr
    assert run_cli(node, "vm", "backup", "undelete", backup).returncode == 0
    assert newest_backup(node) == backup


def test_second_site_tests_the_copies_and_takes_the_vms_over(start_node: StartNode, tmp_path: Path) -> None:
    share = tmp_path / "nas"
    original, second = start_original(start_node, share), start_node("second").ready()
    before = files_in(share)
    for words in (
        ("backup", "destination", "create", "first", "--kind", "local", "--path", str(share), "--read-only"),
        ("net", "add", "spare", "--bridge", "br-spare"),
        ("backup", "site", "set", "first", "--network", "default=spare"),
    ):
        result = run_cli(second, *words)
        assert result.returncode == 0, result.stderr
    second.wait_for("/v1/backup-sites", lambda sites: "has failed" in sites["items"][0]["problem"])
    assert "backup key add" in run_cli(second, "backup", "site", "status").stderr
    assert "hint: add the key" in run_cli(second, "backup", "scan", "first").stderr
    assert "backup site status first" in run_cli(second, "doctor").stdout
    second.call("POST", "/v1/backup-keys", {"recovery_key": recovery_key(original)})
    second.wait_for("/v1/backup-site-vms", lambda vms: [vm["restore_test"] for vm in vms["items"]] == ["passed"])
    (copy,) = json.loads(run_cli(second, "backup", "site", "status", "--json").stdout)
    assert (copy["name"], copy["state"], copy["backup"]) == ("web", "ready", newest_backup(original))

    original.stop()
    assert (
        copy["backup"] in run_cli(second, "vm", "backup", "restore-all", "--destination", "first", "--dry-run").stdout
    )
    assert "confirm-missing" in run_cli(second, "vm", "backup", "restore-all", "--destination", "first").stderr
    restore_all(second, "--destination", "first", "--start")
    assert second.wait_for("/v1/vms/web", lambda vm: vm["state"] == "running")["id"] == copy["id"]
    assert [vm["name"] for vm in second.call("GET", "/v1/vms?filter=network=spare")["items"]] == ["web"]
    assert files_in(share) == before
