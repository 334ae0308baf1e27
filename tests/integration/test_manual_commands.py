"""Runs each command line and each route of the manual in a shell, as printed, on nodes with fake hosts.

Lines that begin with "+" are not from the manual; they prepare the next ones. The installer's line is run by
``test_installer.py``, and those of the scripts in /usr/local/bin by ``test_diagnosis_scripts.py``.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.crash_cases import SSH_KEY
from tests.support.node_cluster import StartNode, join
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.support.ports import free_port
from tests.support.vm_pair import host_of

# Ordered so that the objects of each command exist.
ON_ONE_NODE = r"""
girginosvm vm list
girginosvm net pool add --name pub-eu --cidr 49.12.158.176/29 \
  --gateway 49.12.158.177 --vlan 4001 --bridge br-vsw
girginosvm vm create --name web01 --image almalinux-10 \
  --vcpu 4 --memory 8192 --disk 80 --network br-vsw
girginosvm vm show <vm-id>
girginosvm vm cloud-init get  <vm-id>
+ echo '#!/bin/sh' > user-data.yaml
girginosvm vm cloud-init set  <vm-id> --file user-data.yaml
girginosvm vm rebuild         <vm-id> --confirm
+ mkdir ~/.ssh && echo "$SSH_KEY" > ~/.ssh/id_ed25519.pub
girginosvm vm inject-ssh-key  <vm-id> --key-file ~/.ssh/id_ed25519.pub
girginosvm vm snapshot create <vm-id> --name pre-upgrade
girginosvm vm snapshot revert <vm-id> --name pre-upgrade
girginosvm vm network-reset   <vm-id> --snapshot
girginosvm schedule list <vm-id>
girginosvm schedule add  <vm-id> --action stop --cron "0 22 * * *"
girginosvm net list
girginosvm ipam leases
girginosvm ipam sync
girginosvm ipam repair --dry-run
girginosvm net arp-flush --vm <id>
girginosvm fw show   <vm-id>
+ echo '{"rules": [{"protocol": "tcp", "ports": "22"}]}' > rules.json
girginosvm fw set    <vm-id> --file rules.json
girginosvm fw apply  <vm-id>
girginosvm fw preset <vm-id> --name web
+ for name in db ssh-only locked; do girginosvm fw preset <vm-id> --name $name || exit; done
girginosvm vm stop     <vm-id> --graceful
girginosvm vm start    <vm-id>
girginosvm vm reboot   <vm-id>
+ girginosvm vm stop   <vm-id>
girginosvm vm destroy  <vm-id> --purge
+ girginosvm net pool rm pub-eu
+ girginosvm net pool add --name routed --cidr 49.12.158.176/29 --gateway 49.12.158.177 --bridge br-routed
girginosvm arpguard status
girginosvm arpguard pin    --bridge br-routed --ip 49.12.158.177 --mac aa:bb:cc:dd:ee:ff
girginosvm arpguard unpin  --bridge br-routed --ip 49.12.158.177
girginosvm center promote --bind 0.0.0.0:1997 \
  --public-url https://center.example.net:1997 \
  --admin-password "$ADMIN_PW"
girginosvm center status
girginosvm center demote --confirm
girginosvm membership join \
  --center https://center.example.net:1997 \
  --token  ops-xxxxxxxx
girginosvm membership status
girginosvm image list
girginosvm image pull almalinux-10
girginosvm image rm   debian-12
girginosvm storage pool list
girginosvm storage pool add  --name fast --path /var/lib/girginosvm/storage
girginosvm storage health
girginosvm storage disk list
+ girginosvm backup destination add s3-prod --kind local --path $(mktemp -d -p $GIRGINOSVM_ROOT)
girginosvm-center backup run     --destination s3-prod
girginosvm-center backup list
girginosvm-center restore        /var/backups/center-2026-05-18.tar.zst
girginosvm customer list
girginosvm customer create --name acme --email ops@acme.io
girginosvm project  list   --customer acme
girginosvm quota    set    --customer acme --vcpu 64 --memory 256GiB --disk 4TiB
girginosvm dcim rack   add --site dc1 --row r1 --name R03 --units 47
girginosvm dcim site   list
girginosvm update check
girginosvm update apply   --backup
girginosvm update rollback
girginosvm doctor
girginosvm quorum
girginosvm run-script ovmf-refresh
"""
# After the route that creates the VM. The lines and routes about modules are run by ``test_modules.py``.
IN_A_CLUSTER = r"""
girginosvm vm migrate <vm-id> --target node-b.local --detect-zeroes
girginosvm ha prepare <vm-id>
girginosvm ha pause   <vm-id>
girginosvm ha resume  <vm-id>
girginosvm ha unflap  <vm-id>
girginosvm ha drill   <vm-id>
girginosvm ha history --limit 200
girginosvm ha summary  --window 1h
girginosvm drbd status
girginosvm drbd promote   <resource> --force
+ girginosvm drbd promote <resource> --force --yes
girginosvm drbd recover
"""
DRAIN = "girginosvm membership drain"
LOGIN = r"""curl -sS -X POST -H "Content-Type: application/json" \
  -d '{"email":"admin@local","password":"$PW"}' \
  https://center.example.net:1997/v1/auth/login"""
REFRESH = r"""curl -sS -X POST -H "Authorization: Bearer $TOKEN" \
  https://center.example.net:1997/v1/auth/refresh"""
CREATE_VM = r"""curl -sS -X POST -H "Authorization: Bearer $TOKEN" \
  -H "Idempotency-Key: $(uuidgen)" \
  -H "Content-Type: application/json" \
  -d '{"name":"web01","image":"almalinux-10","vcpu":4,"memory_mb":8192}' \
  https://node-a.local:1996/v1/vms"""
INVENTORY = r"""curl -sS -H "Authorization: Bearer $TOKEN" \
  https://center.example.net:1997/v1/admin/inventory"""
DRILL = r"""curl -sS -X POST -H "Authorization: Bearer $TOKEN" \
  https://center.example.net:1997/v1/admin/ha/vm/<vm-id>/drill"""
FLAPS = r"""curl -sS -H "Authorization: Bearer $TOKEN" \
  https://center.example.net:1997/v1/admin/ha/vm/flaps"""
# Commands that need a mirror, a file, a token, a terminal or a failed host: their exit code and error without it.
EXPECTED_FAILURES = {
    "girginosvm membership join": (2, "(join-token-unreadable)"),
    "girginosvm image pull": (2, "(mirror-missing)"),
    "girginosvm-center restore": (4, "(backup-missing)"),
    "girginosvm update apply": (5, "(update-no-mirror)"),
    "girginosvm update rollback": (5, "(update-none)"),
    "girginosvm doctor": (1, ""),
    "girginosvm drbd promote": (10, "(confirm-missing)"),
    "+ girginosvm drbd promote": (10, "(node-answers)"),
}
VARIABLES = {
    "GIRGINOSVM_HA_VM_LIVE": "false",
    "GIRGINOSVM_STALE_AFTER": "20s",
    "GIRGINOSVM_VDS_DISK_IO": "auto",
    "GIRGINOSVM_NET_VHOST": "1",
    "GIRGINOSVM_TOKEN": "ops-0123456789abcdef0123456789abcdef",
}
PASSWORD = "correct horse battery"
TRY_AGAIN = 7  # the exit code while a node has not yet reported what a command needs


class Shell:
    """Runs lines on a node, in a home directory of their own. ``placeholders`` are replaced in each line."""

    def __init__(self, node: Node, home: Path) -> None:
        self.node, self.home = node, home
        self.placeholders: dict[str, str] = {}
        self.variables = {"SSH_KEY": SSH_KEY, "ADMIN_PW": PASSWORD, "HOME": str(home), "PYTHONPATH": str(REPO)}
        self.programs = dict.fromkeys(("girginosvm", "girginosvm-center"), f"{sys.executable} -m girginosvm")

    def run(self, line: str) -> subprocess.CompletedProcess[str]:
        for placeholder, value in self.placeholders.items():
            line = line.replace(placeholder, value)
        functions = "".join(f'{name}() {{ command {program} "$@"; }}\n' for name, program in self.programs.items())
        return subprocess.run(
            ["bash", "-c", functions + line],
            cwd=self.home,
            env={**os.environ, **self.variables, "GIRGINOSVM_ROOT": str(self.node.root)},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )

    def expect(self, line: str) -> str:
        """Run a line, which has to succeed or to fail as expected, and return its output."""
        code, error = next((end for start, end in EXPECTED_FAILURES.items() if line.startswith(start)), (0, ""))
        results = []

        def is_answered() -> bool:
            results.append(self.run(line.removeprefix("+ ")))
            return results[-1].returncode != TRY_AGAIN

        self.node.wait_until(is_answered, line)
        result = results[-1]
        assert (result.returncode, error in result.stderr) == (code, True), f"{line}\n{result.stdout}{result.stderr}"
        return result.stdout


@pytest.fixture
def start_shell(start_node: StartNode, tmp_path: Path) -> Callable[..., Shell]:
    """``start_shell(*images)`` starts the node "node-a" with these images."""

    def start(*images: str) -> Shell:
        node = start_node("node-a", **VARIABLES).ready()
        for number, image in enumerate(images, 1):
            node.upload_image(image, create_qcow2(tmp_path / image, 64 * number))
        return Shell(node, tmp_path)

    return start


def split_commands(text: str) -> list[str]:
    """Return the commands. One command may continue over several lines."""
    return [line.strip() for line in re.split(r"(?<!\\)\n", text) if line.strip()]


def test_manual_commands_work_on_one_node(start_shell: Callable[..., Shell]) -> None:
    shell = start_shell("almalinux-10", "debian-12")
    with host_of(shell.node).edit("neighbours") as neighbours:
        neighbours["49.12.158.177"] = ["aa:bb:cc:dd:ee:ff"]
    for line in split_commands(ON_ONE_NODE):
        shell.expect(line)
        if line.startswith("girginosvm vm create"):
            shell.placeholders = dict.fromkeys(("<vm-id>", "<id>"), shell.node.call("GET", "/v1/vms/web01")["id"])


def test_manual_routes_and_commands_work_in_a_cluster(start_shell: Callable[..., Shell], start_node: StartNode) -> None:
    shell = start_shell("almalinux-10")
    node = shell.node
    center = free_port()
    promote = f"girginosvm center promote --bind 127.0.0.1:{center} --public-url https://center.example.net:{center}"
    shell.expect(f'{promote} --admin-password "$ADMIN_PW"')
    node.wait_for("/v1/centers", lambda reply: [row["state"] for row in reply["items"]] == ["serving"])
    routes = f"--connect-to :1997:127.0.0.1:{center} --connect-to :1996:127.0.0.1:{node.port}"
    shell.programs |= {"curl": f'curl --noproxy "*" --insecure {routes}', "uuidgen": "cat /proc/sys/kernel/random/uuid"}

    shell.placeholders["$PW"] = PASSWORD  # the shell does not replace it between single quotes
    shell.variables["TOKEN"] = json.loads(shell.expect(LOGIN))["token"]
    assert json.loads(shell.expect(REFRESH))["code"] == "refresh-too-early"
    vm = json.loads(shell.expect(CREATE_VM))["vm"]
    shell.placeholders |= {"<vm-id>": vm, "<resource>": vm}  # a DRBD resource is named by the ID of its VM
    node.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "running")

    join(start_node("node-b").ready(), node, "node-b")
    node.wait_for("/v1/nodes", lambda reply: [other["state"] for other in reply["items"]] == ["ready"] * 2)
    for line in split_commands(IN_A_CLUSTER):
        shell.expect(line)
    assert [(row["name"], row["node"]) for row in json.loads(shell.expect(INVENTORY))["vms"]] == [("web01", "node-b")]
    assert json.loads(shell.expect(DRILL))["vm"] == "web01"
    assert json.loads(shell.expect(FLAPS))["items"] == []
    shell.expect(DRAIN)


def test_filter_selects_the_vms_of_a_command(start_shell: Callable[..., Shell]) -> None:
    run_in_shell = start_shell("almalinux-10").run
    run_in_shell("for n in a b c; do girginosvm vm create $n --image almalinux-10 --memory 64 --tag x-$n,many; done")
    stopped = run_in_shell("girginosvm vm set b --tag '' >&2 && girginosvm vm stop --filter tags=many")
    assert stopped.stdout.splitlines() == ["default/a: done", "default/c: done"]
    for arguments, exit_code in (
        ("--filter tags=many", 10),
        ("--filter 'state!=runing'", 2),
        ("--filter ''", 2),
        ("--filter tags=none --yes", 4),
    ):
        assert run_in_shell(f"girginosvm vm delete {arguments}").returncode == exit_code
    assert run_in_shell("girginosvm vm delete --filter tags=many --yes").returncode == 0
    assert run_in_shell("girginosvm vm list -f csv --fields name").stdout.split() == ["name", "b"]
