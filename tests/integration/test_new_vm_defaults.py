"""The command line says what a new VM gets, and the VM gets it."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from pathlib import Path

from girginosvm.cli.errors import EXIT_CODES
from tests.integration.test_vm_backups import BackupNode
from tests.support.node_processes import REPO, Node, create_qcow2


def say(node: Node, line: str, exit_code: int = 0) -> str:
    """Run a command that has to end with this exit code, and return its output, followed by its messages."""
    command = [sys.executable, "-m", "girginosvm", *shlex.split(line), "--root", str(node.root)]
    done = subprocess.run(command, cwd=REPO, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert done.returncode == exit_code, done.stderr
    return done.stdout if line.endswith("json") else done.stdout + done.stderr


def test_new_and_imported_vms_follow_the_defaults_and_say_so(tmp_path: Path) -> None:
    with Node(tmp_path, GIRGINOSVM_BIND="127.0.0.1", GIRGINOSVM_NODE_NAME="h1") as node:
        disk = create_qcow2(node.root / "tiny.qcow2")
        node.ready().upload_image("tiny", disk)
        subnet = {"cidr": "203.0.113.0/24", "gateway": "203.0.113.1"}
        node.call_ok("POST", "/v1/networks", {"name": "public", "bridge": "br-public", "vlan": 100, **subnet})
        say(node, "storage pool create vms --path /srv/vms --default")
        node.wait_for("/v1/pools", lambda pools: all(pool["capacity_bytes"] for pool in pools["items"]))

        closed = "On h1, in pool vms, on network public, not protected, not backed up, accepts no incoming connection."
        importing = f"vm import {disk} --memory 64"
        assert closed in say(node, f"{importing} --name mail --network public --dry-run")
        answer = say(node, f"{importing} --name mail --network public")
        assert closed in answer
        assert "fw set mail --preset ssh-only" in answer

        defaults = {"network": "public", "firewall": "ssh-only", "protection": "on"}
        node.call_ok("POST", "/v1/vm-defaults", defaults)
        creation = "vm create web --image tiny --memory 64"
        preview = json.loads(say(node, f"{creation} --dry-run -f json"))
        assert (preview["pools"], preview["firewall"], preview["protect"]) == (["vms"], "ssh-only", True)
        assert json.loads(say(node, f"{creation} -f json"))["summary"] == preview
        assert preview["says"] in say(node, f"{importing} --name old")
        assert "not protected, not backed up, all ports" in say(
            node, f"{importing} --name o --firewall open --no-protect"
        )


def test_one_option_gets_a_new_vm_backed_up(tmp_path: Path) -> None:
    with BackupNode(tmp_path / "node", tmp_path / "share") as node:
        node.set_up()
        for name, selection in (("named", {"projects": ["other"]}), ("tagged", {"tags": ["keep"]})):
            node.call_ok("POST", "/v1/backup-policies", {"name": name, "destination": "nas", **selection})
        options = f"--image {node.call('GET', '/v1/images')['items'][0]['name']} --memory 64"
        for policy in ("named", "tagged"):
            creation = f"vm create {policy} {options} --backup-policy {policy}"
            preview = json.loads(say(node, f"{creation} --dry-run -f json"))
            assert (preview["backup_policies"], preview["backup_schedule"]) == ([policy], "nightly")
            assert json.loads(say(node, f"{creation} --no-wait -f json"))["summary"] == preview
        assert node.call("GET", "/v1/backup-policies/named")["projects"] == ["other"]
        assert "named, tagged" in say(node, f"vm create web {options} --backup-policy nightly", EXIT_CODES["Missing"])
        assert "name-taken" in say(node, f"vm create named {options} --dry-run", EXIT_CODES["Conflict"])
        assert not node.call("GET", "/v1/vms?filter=name=web")["items"]
