"""What the command line says about the VMs that a run shuts down with their host: real processes on fake hosts."""

from __future__ import annotations

import io
from functools import partial

from girginosvm.cli.main import CommandLine
from girginosvm.hypervisor.packages.fake_boot import keep_until_boot
from tests.integration.test_host_upgrade import KERNEL, packages_of
from tests.integration.test_replicas import resource_of
from tests.support.node_cluster import start_voters
from tests.support.node_processes import create_qcow2
from tests.support.vm_pair import host_of, power_of, request_until_accepted, run_vm, wait_for_end

FUNCTIONS = ("0000:01:10.0", "0000:01:10.2")


def cli(node, line, code=0):
    output = io.StringIO()
    found = CommandLine("girginosvm", output, output, {}).run(["--root", str(node.root), *line.split()])
    print(f"$ {line}\n{output.getvalue()}")
    assert found == code
    return output.getvalue()


def run_vm_with_device(nodes, name, node, mapping):
    vm = run_vm(nodes, name=name, node=node)
    for line in (f"vm stop {name}", f"vm device add {name} {mapping}", f"vm start {name}"):
        cli(nodes["n1"], line)
    return vm


def test_upgrade_names_the_vm_that_stays_away_and_stops_for_the_one_that_does_not_start(start_node):
    nodes = start_voters(partial(start_node, GIRGINOSVM_HA_VM_LIVE="true"), 3)
    first = nodes["n1"]
    first.call("POST", "/v1/membership/lead", {"node": "n1", "order": "first"})
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    cli(first, "net create public --bridge br-public --vlan 100 --cidr 203.0.113.0/24 --gateway 203.0.113.1")
    cli(first, "device mapping create fast --id 8086:10ca --network public")
    cli(first, "device mapping create gpu --id 10de:2235")
    render, router = run_vm_with_device(nodes, "render", "n2", "gpu"), run_vm_with_device(nodes, "router", "n3", "fast")
    wait_for_end(first, request_until_accepted(first, f"/v1/vms/{render}/replicas", target="n1"))
    first.wait_for(f"/v1/vms/{render}/ha/explanation", lambda reply: reply["facts"]["protected"])
    for node in nodes.values():
        packages_of(node).publish(KERNEL)
    keep_until_boot(host_of(nodes["n3"]), devices=FUNCTIONS)

    output = cli(first, "node upgrade n2 n3 --stop-unmovable --timeout 300", 9)
    assert "render stays on n1, and has not returned to n2: VM render moves only while it is off" in output
    assert "missing on n3: VM router does not run on n3" in output
    assert f"missing on n3: the device {FUNCTIONS[1]} (8086:10ca) is gone" in output
    assert "resume --accept-missing" in cli(first, "node upgrade status")

    with host_of(nodes["n3"]).edit("hardware") as hardware:
        hardware.clear()
    output = cli(first, "node upgrade resume --timeout 120")
    assert ("The run is done" in output, "render stays on n1" in output) == (True, True)
    assert (power_of(nodes["n3"], router), power_of(first, render)) == ("running", "running")

    output = cli(first, "node reboot n3 --stop-unmovable --no-wait")
    assert ("router cannot move: " in output, "reasons=" in output) == (True, False)
    first.wait_for("/v1/host-run", lambda reply: reply["state"] == "done")
    resource_of(render).path.unlink()
