"""Drills and reserved memory on the command line, against two nodes on fake hosts."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from tests.integration.test_replicas import prepare, wait_until_in_sync
from tests.support.vm_pair import run_pair, run_vm


def test_command_line_shows_reserve_drill_and_worst_failure(tmp_path: Path) -> None:
    with run_pair(tmp_path) as pair:
        node = pair["n1"]

        def run(line: str, exit_code: int = 0) -> str:
            command = [sys.executable, "-m", "girginosvm", *line.split(), "--root", str(node.root)]
            result = subprocess.run(command, capture_output=True, text=True, check=False)
            assert result.returncode == exit_code, result.stderr
            return " ".join((result.stdout + result.stderr).split())

        vm = run_vm(pair)
        prepare(node, vm)
        wait_until_in_sync(node, vm)
        run("node domain n1 --domain rack1")
        assert "n2 node 64 MiB node n1" in run("ha reserve list")
        run("ha reserve set domain")
        assert "n2 domain 64 MiB domain rack1" in run("ha reserve list")
        assert "n1 stays-off the cluster would have no quorum" in run("ha drill --node n1")
        assert "NAME rack1 NODES n1 QUORUM no" in run("ha drill --domain=rack1")
        assert "WOULD FAIL OVER no" in run(f"ha drill {vm}")
        assert "no node is in failure domain rack2" in run("ha drill --domain rack2", 4)
        status = run("ha status")
        assert "Worst node to lose: n1. The quorum would be lost; VMs down: 1" in status
        assert "(girginosvm ha what-if --domain rack1)" in status
