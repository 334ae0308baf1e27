"""Runs the commands of the manual in a shell, as printed, on one node with a fake host. VM names replace `<vm-id>`."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from girginosvm.cli import commands as cli_commands
from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.parsing import suggestions
from tests.support.crash_cases import SSH_KEY
from tests.support.node_processes import REPO, Node, create_qcow2

# Ordered so that the objects of each command exist.
AVAILABLE = r"""
girginosvm vm list
girginosvm net pool add --name pub-eu --cidr 49.12.158.176/29 \
  --gateway 49.12.158.177 --vlan 4001 --bridge br-vsw
girginosvm vm create --name web01 --image almalinux-10 \
  --vcpu 4 --memory 8192 --disk 80 --network br-vsw
girginosvm vm show web01
girginosvm vm migrate web01 --target node-b.local --detect-zeroes
girginosvm vm cloud-init get web01
girginosvm vm cloud-init set web01 --file <(echo '#!/bin/sh')
girginosvm vm rebuild web01 --confirm
girginosvm vm inject-ssh-key web01 --key-file <(echo ssh-ed25519 $KEY)
girginosvm vm snapshot create web01 --name pre-upgrade
girginosvm vm snapshot revert web01 --name pre-upgrade
girginosvm vm network-reset web01 --snapshot
girginosvm schedule list web01
girginosvm schedule add  web01 --action stop --cron "0 22 * * *"
girginosvm net list
girginosvm ipam leases
girginosvm ipam sync                 # reconcile reservations
girginosvm ipam repair --dry-run
girginosvm net arp-flush --vm web01   # cluster-wide GARP burst
girginosvm fw show   web01
girginosvm fw set    web01 --file <(echo '{"rules": [{"protocol": "tcp", "ports": "22"}]}')
girginosvm fw apply  web01
girginosvm fw preset web01 --name web      # web / db / ssh-only / locked
girginosvm arpguard status
girginosvm arpguard pin    --bridge br-vsw --ip 49.12.158.177 --mac aa:bb:cc:dd:ee:ff --force
girginosvm arpguard unpin  --bridge br-vsw --ip 49.12.158.177
girginosvm vm stop     web01 --graceful
girginosvm vm start    web01
girginosvm vm reboot   web01
girginosvm vm stop     web01
girginosvm vm destroy  web01 --purge
girginosvm center promote --bind 0.0.0.0:1997 \
  --public-url https://center.example.net:1997 \
  --admin-password "$ADMIN_PW"
girginosvm center status
girginosvm center demote --confirm
girginosvm membership join \
  --center https://center.example.net:1997 \
  --token  ops-xxxxxxxx
girginosvm membership drain   # graceful exit for rolling reboot
girginosvm membership status
girginosvm ha history --limit 200
girginosvm ha summary  --window 1h
girginosvm image list
girginosvm image pull almalinux-10
girginosvm image rm   debian-12
girginosvm storage pool list
girginosvm storage pool add  --name fast --path /var/lib/girginosvm/storage
girginosvm storage disk list
girginosvm backup destination add s3-prod --kind local --path $(mktemp -d -p $GIRGINOSVM_ROOT)
girginosvm-center backup run     --destination s3-prod
girginosvm-center backup list
girginosvm-center restore        /var/backups/center-2026-05-18.tar.zst
girginosvm customer list
girginosvm customer create --name acme --email ops@acme.io
girginosvm project  list   --customer acme
girginosvm quota    set    --customer acme --vcpu 64 --memory 256GiB --disk 4TiB
girginosvm update check
girginosvm update apply   --backup
girginosvm update rollback
girginosvm doctor                                # full health bundle
girginosvm quorum                                # witness reachability
girginosvm run-script ovmf-refresh               # encrypted scriptvault entry
"""
# Commands that fail on a single node with a fake host and without a mirror: exit code and text of the error.
EXPECTED_FAILURES = {
    "girginosvm membership join": (2, "(join-token-unreadable)"),
    "girginosvm membership drain": (10, "(last-member)"),
    "girginosvm image pull": (2, "(mirror-missing)"),
    "girginosvm-center restore": (4, "(backup-missing)"),
    "girginosvm update apply": (5, "(update-no-mirror)"),
    "girginosvm update rollback": (5, "(update-none)"),
    "girginosvm doctor": (1, ""),
    "girginosvm vm migrate": (4, "(node-missing)"),
}
PLANNED = r"""
girginosvm dcim rack   add --site dc1 --row r1 --name R03 --units 47
"""
VARIABLES = {
    "HA_VM_LIVE": "false",
    "STALE_AFTER": "20s",
    "VDS_DISK_IO": "auto",
    "NET_VHOST": "1",
    "TOKEN": "ops-0123456789abcdef0123456789abcdef",
}
RunInShell = Callable[[str], "subprocess.CompletedProcess[str]"]


@pytest.fixture(scope="module")
def run_in_shell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunInShell]:
    """Runs a line in a shell in which both names of the executable are commands."""
    root, programs = tmp_path_factory.mktemp("node"), tmp_path_factory.mktemp("bin")
    for name in ("girginosvm", "girginosvm-center"):
        (programs / name).write_text(f'#!/bin/bash\nexec {sys.executable} -m girginosvm "$@"\n')
        (programs / name).chmod(0o755)
    environment = {
        **os.environ,
        "PATH": f"{programs}:{os.environ['PATH']}",
        "PYTHONPATH": str(REPO),
        "GIRGINOSVM_ROOT": str(root),
        "KEY": SSH_KEY.split()[1],
        "ADMIN_PW": "correct horse battery",
    }
    with Node(root, **{f"GIRGINOSVM_{name}": value for name, value in VARIABLES.items()}) as node:
        node.ready()
        for image in ("almalinux-10", "debian-12"):
            node.upload_image(image, create_qcow2(Path(programs, image), 64 if image == "debian-12" else 128))
        yield lambda line: subprocess.run(
            ["bash", "-c", line],
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )


def split_commands(text: str) -> list[str]:
    """Return the commands. One command may continue over several lines."""
    return [line.strip() for line in re.split(r"(?<!\\)\n", text) if line.strip()]


def test_manual_commands_work(run_in_shell: RunInShell) -> None:
    for line in split_commands(AVAILABLE):
        exit_code, error = next(
            (failure for start, failure in EXPECTED_FAILURES.items() if line.startswith(start)), (0, "")
        )
        result = run_in_shell(line)
        assert (result.returncode, error in result.stderr) == (exit_code, True), (
            f"{line}\n{result.stdout}{result.stderr}"
        )


def test_filter_selects_the_vms_of_a_command(run_in_shell: RunInShell) -> None:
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


def test_planned_command_is_refused(run_in_shell: RunInShell) -> None:
    planned = [
        line for line in split_commands(PLANNED) if cli_commands.match_command(COMMANDS, line.split()[1:])[0] is None
    ]
    for line in planned:
        result = run_in_shell(line)
        assert (result.returncode, result.stdout) == (2, "")
        assert "not possible yet" in result.stderr
        assert "did you mean" not in result.stderr


def test_built_commands_are_not_listed_as_planned() -> None:
    names = [command["name"] for command in COMMANDS]
    for name in names:
        assert suggestions.not_possible(names, name.split(), "girginosvm", "1") is None
