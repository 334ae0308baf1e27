"""A backup policy on a fake host, with real workers and a directory."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.integration.test_vm_backups import BackupNode, files_of, text

POLICIES = "/v1/backup-policies"


@pytest.fixture
def node(tmp_path: Path) -> Iterator[BackupNode]:
    with BackupNode(tmp_path / "n1", tmp_path / "share") as started:
        yield started.set_up()


def wait_until_done(node: BackupNode) -> None:
    node.wait_for(f"{POLICIES}/nightly", lambda policy: policy["state"] == "waiting")
    for path in ("/v1/vm-backups?vm=web", "/v1/backups"):
        node.wait_for(path, lambda answer: len(answer["items"]) == 1)


def test_a_policy_replaces_the_backups_of_a_vm_and_the_center_also_across_a_kill(node: BackupNode) -> None:
    web = node.create_vm("web")
    node.create_vm("other")
    settings = {"destination": "nas", "vms": ["web"], "center": True, "keep_last": 1, "cron": "@yearly"}
    assert node.call("POST", POLICIES, {"name": "nightly", **settings})["vms"] == ["default/web"]
    node.write(web, "monday")
    assert node.call("POST", f"{POLICIES}/nightly/run", {})["state"] == "running"
    wait_until_done(node)

    node.write(web, "tuesday")
    node.call("POST", f"{POLICIES}/nightly/run", {})
    node.kill("agent")
    wait_until_done(node.ready())
    backup = node.call("GET", f"/v1/vm-backups/{node.listed(web)[0]}")
    node.assert_has(backup, "tuesday")
    assert (backup["policy"], len(node.snapshots(backup))) == ("nightly", 1)
    assert len(list(node.share.glob("*/center/*.tar.zst"))) == 1
    status = node.call("GET", "/v1/backup-status")["items"]
    assert [(vm["name"], vm["state"]) for vm in status] == [("other", "no-policy"), ("web", "own-disk")]
    assert "policies.ok" in [check["code"] for check in node.call("GET", "/v1/doctor")["checks"]]

    assert node.call("POST", POLICIES, {"name": "nightly", "center": False})["vms"] == ["default/web"]
    node.call("DELETE", f"{POLICIES}/nightly")
    assert (node.call("GET", POLICIES)["items"], node.listed(web)) == ([], [backup["id"]])


def back_up_by_policy(node: BackupNode) -> Any:
    """Create the VM "web" and a policy for it and the center, run that once, and return the backup of the VM."""
    web = node.create_vm("web")
    node.call("POST", POLICIES, {"name": "nightly", "destination": "nas", "all_vms": True, "center": True})
    node.call("POST", f"{POLICIES}/nightly/run", {})
    wait_until_done(node)
    return node.call("GET", f"/v1/vm-backups/{node.listed(web)[0]}")


def test_next_backup_marks_those_of_a_lost_repository_as_damaged(node: BackupNode) -> None:
    lost = back_up_by_policy(node)
    node.call("POST", f"/v1/vm-backups/{lost['id']}/protect", {})
    shutil.rmtree(node.share / lost["repository"])
    node.back_up(lost["vm"])
    node.wait_for("/v1/operations", lambda reply: all(each["state"] != "running" for each in reply["items"]))
    assert node.call("GET", f"/v1/vm-backups/{lost['id']}")["state"] == "damaged"


def test_doctor_warns_if_the_only_backup_of_a_vm_is_on_its_own_host(node: BackupNode) -> None:
    back_up_by_policy(node)
    warnings = [check["says"] for check in node.call("GET", "/v1/doctor")["checks"] if check["state"] != "ok"]
    assert any(re.search(r"\b(nas|web)\b", text) for text in warnings), warnings


def test_verification_finds_an_inherited_fault_and_a_full_backup_has_none(node: BackupNode) -> None:
    web = node.create_vm("web")
    node.write(web, content := text(2))
    first = node.back_up(web)
    pack = max(files_of(node.share / first["repository"], "data"), key=lambda file: file.stat().st_size)
    data = bytearray(pack.read_bytes())
    data[len(data) // 4] ^= 1
    pack.chmod(0o600)
    pack.write_bytes(data)

    def checked(**wishes: bool) -> Any:
        backup = node.finish("POST", f"/v1/vms/{web}/backups", verify=True, **wishes)["backup"]
        path = f"/v1/vm-backups/{backup}"
        node.wait_for(path, lambda shown: shown["verified_at"] or shown["state"] == "damaged")
        return node.call("GET", path)

    assert checked()["state"] == "damaged"
    full = checked(full=True)
    assert (full["state"], full["read_bytes"], full["sent_bytes"] > 1 << 20) == ("complete", 2 << 20, True)
    node.assert_has(full, content)
    assert node.back_up(web)["repository"] == full["repository"] != first["repository"]
    assert node.finish("POST", "/v1/backup-destinations/nas/scan")["ended"]["state"] == "done"
    assert full["id"] in node.listed(web)

    policy = {"name": "nightly", "destination": "nas", "all_vms": True, "time_zone": "europe/berlin"}
    node.call("POST", POLICIES, policy)
    assert node.call("GET", f"{POLICIES}/nightly")["time_zone"] == "Europe/Berlin"
