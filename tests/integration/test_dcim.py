"""The manual's lines about DCIM, as printed, and what follows from them on a real cluster."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys

from tests.support.node_processes import REPO
from tests.support.vm_pair import request_until_accepted, run_pair, run_vm, wait_for_end

MANUAL = """
girginosvm dcim site   list
girginosvm dcim rack   add --site dc1 --row r1 --name R03 --units 47
"""


def test_manual_lines_add_a_rack_that_nodes_doctor_and_inventory_know(tmp_path):
    def run(line, exit_code=0):
        environment = {**os.environ, "PYTHONPATH": str(REPO), "GIRGINOSVM_ROOT": str(node.root)}
        options = {"env": environment, "stdin": subprocess.DEVNULL, "capture_output": True, "text": True, "timeout": 60}
        result = subprocess.run([sys.executable, "-m", *shlex.split(line)], check=False, **options)
        assert result.returncode == exit_code, (line, result.stdout, result.stderr)
        return result.stdout + result.stderr

    def doctor():
        return [check["code"] for check in node.call("GET", "/v1/doctor")["checks"] if check["name"] == "racks"]

    with run_pair(tmp_path) as pair:
        node = pair["n1"]
        list_sites, add_rack = MANUAL.strip().splitlines()
        assert "dc1" not in run(list_sites)
        run(add_rack)
        assert run(list_sites).splitlines()[1].split() == ["dc1", "1", "0", "0"]
        assert "dcim-name-taken" in run(add_rack, 5)

        assert "n1=dc1/R03" in run("girginosvm dcim device create --rack r03 --unit 12 --height 2 --node n1")
        run("girginosvm dcim device create --rack dc1/R03 --unit 47 --node n2")
        assert node.call("POST", "/v1/nodes/n2/domain", {"domain": "feed-a"})["domain"] == "feed-a"
        assert "dc1/R03" in run('girginosvm node set n2 --domain ""')
        run("girginosvm dcim cable create n1:eth1 n2:eth1")
        assert "U1-11, U14-46" in run("girginosvm dcim rack show R03")
        assert [each["domain"] for each in node.call("GET", "/v1/nodes")["items"]] == ["dc1/R03", "dc1/R03"]

        vm = run_vm(pair, name="shop")
        replication = request_until_accepted(node, f"/v1/vms/{vm}/replicas", target="n2")
        assert wait_for_end(node, replication)["state"] == "done"
        assert doctor() == []  # there is no other rack
        assert "shop" in run("girginosvm dcim impact R03")

        inventory = node.call("GET", "/v1/admin/inventory")
        assert [(rack["row"], rack["units"]) for rack in inventory["racks"]] == [("r1", 47)]
        assert [len(inventory[part]) for part in ("sites", "devices", "cables")] == [1, 2, 1]

        assert "n2:eth1" in run("girginosvm dcim cable delete n1:eth1 --dry-run")
        node.call("POST", "/v1/dcim/racks", {"site": "dc1", "name": "R04"})
        assert doctor() == ["racks.shared"]
        run("girginosvm dcim device set n2 --rack R04 --unit 1")
        assert doctor() == ["racks.ok"]
        run("girginosvm dcim cable delete n2:eth1")
        assert node.call("GET", "/v1/dcim/cables")["items"] == []
