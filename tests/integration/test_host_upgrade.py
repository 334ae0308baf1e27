"""`node upgrade` and `node reboot` through the command line, on real processes with fake hosts."""

from __future__ import annotations

import contextlib
import io
import threading
from functools import partial

import pytest

from girginosvm.cli.main import CommandLine
from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import Package
from girginosvm.hypervisor.fake.replicas import FakeReplicas
from girginosvm.hypervisor.packages.fake import FIRST_KERNEL, FakePackages
from tests.integration.test_replicas import resource_of
from tests.support.node_cluster import create_join_token, start_voters, wait_for_voters, write_token
from tests.support.node_processes import create_qcow2
from tests.support.vm_pair import host_of, power_of, request_until_accepted, run_vm, wait_for_end

KERNEL, NEW_KERNEL = Package("kernel-core", "6.2.0-1"), "6.2.0-1.x86_64"


def cli(node, line, code=0):
    output = io.StringIO()
    found = CommandLine("girginosvm", output, output, {}).run(["--root", str(node.root), "node", *line.split()])
    print(f"$ node {line}\n{output.getvalue()}")
    assert found == code
    return output.getvalue()


def packages_of(node):
    return FakePackages(host_of(node))


@contextlib.contextmanager
def writing_records(nodes, vms):
    """Let each guest append records to its disk, wherever it runs. Yields the acknowledged ones of each."""
    written, ends = dict.fromkeys(vms, ""), threading.Event()

    def write():
        while not ends.wait(0.2):
            for vm in vms:
                for node in (node for node in nodes.values() if power_of(node, vm) == "running"):
                    disks, record = FakeReplicas(host_of(node)), f"{node.root.name}:{len(written[vm])};"
                    with contextlib.suppress(OSError, HostError):
                        disks.write(vm, disks.read(vm) + record)
                        written[vm] += record

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield written
    finally:
        ends.set()
        thread.join()


def test_run_stops_at_a_kernel_without_drbd_and_continues_after_the_repair_without_losing_a_record(start_node):
    nodes = start_voters(partial(start_node, GIRGINOSVM_HA_VM_LIVE="true"), 3)
    first = nodes["n1"]
    first.call("POST", "/v1/membership/lead", {"node": "n1", "order": "first"})
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    homes = {run_vm(nodes, node=name): name for name in nodes}
    for vm, standby in zip(homes, ("n2", "n3", "n1"), strict=True):
        wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/replicas", target=standby))
        first.wait_for(f"/v1/vms/{vm}/ha/explanation", lambda reply: reply["facts"]["protected"])
    for node in nodes.values():
        packages_of(node).publish(KERNEL, Package("qemu-kvm-core", "8.0-1"))
    with packages_of(nodes["n3"]).edit() as system:
        system.kernels_without_drbd = [NEW_KERNEL]
    assert cli(first, "upgrade n1 n2,n3 --dry-run").count("without failover meanwhile") == 3

    with writing_records(nodes, homes) as written:
        assert "node n3: it was not rebooted: the DRBD module" in cli(first, "upgrade --all --timeout 120", 9)
        systems = [packages_of(node).system() for node in nodes.values()]
        assert [(each.boots, each.default_kernel) for each in systems] == [
            (1, FIRST_KERNEL),
            (2, NEW_KERNEL),
            (1, FIRST_KERNEL),
        ]
        assert "node run resume" in cli(first, "upgrade status")
        assert KERNEL.full_name in cli(first, "upgrade output n3")
        assert "n1: packages: 2, reboot" in cli(first, "upgrade --all --dry-run")
        packages_of(nodes["n3"]).publish(Package("kmod-drbd9x", "2.0-1"))
        assert "The run is done" in cli(first, "upgrade resume --timeout 120")

    systems = [packages_of(node).system() for node in nodes.values()]
    assert {(each.boots, each.default_kernel) for each in systems} == {(2, NEW_KERNEL)}
    for vm, name in homes.items():
        assert power_of(nodes[name], vm) == "running"
        assert len({record.partition(":")[0] for record in written[vm].split(";") if record}) >= 2
        assert [copy.content.endswith(written[vm]) for copy in resource_of(vm).read().copies.values()] == [True] * 2
    kinds = {event["kind"] for event in first.call("GET", "/v1/events?limit=1000")["items"]}
    assert kinds.isdisjoint({"vm.stopped", "vm.crashed", "vm.failed-over", "cluster.ha-disarmed"})
    for vm in homes:
        resource_of(vm).path.unlink()


def test_only_node_says_what_a_reboot_costs_and_a_second_one_keeps_the_quorum(start_node):
    first = start_node("n1").ready()
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    vm = run_vm({"n1": first})
    for line in ("upgrade", "upgrade n1 --all", "upgrade --all --at soon", "upgrade --all --security --reboot-only"):
        cli(first, line, 2)
    cli(first, "upgrade --all --at 02:00")
    assert "host-run-active" in cli(first, "reboot n1", 5)
    cli(first, "upgrade cancel")
    assert "--stop-unmovable" in cli(first, "reboot n1", 10)
    for _ in range(2):
        assert "this is the only node" in cli(first, "reboot n1 --stop-unmovable --key once --timeout 60")
    assert packages_of(first).system().boots == 2
    first.wait_until(lambda: power_of(first, vm) == "running", "the VM to start again")

    witness = start_node("w1", GIRGINOSVM_WITNESS="true")
    witness.wait_for("/v1/membership", lambda reply: reply["members"])
    witness.call(
        "POST", "/v1/witness", {"center": f"https://127.0.0.1:{first.port}", "token": create_join_token(first)}
    )
    wait_for_voters(first, 2)
    packages_of(witness).publish(KERNEL)
    assert "only two nodes vote" in cli(first, "upgrade w1 --timeout 60")
    assert packages_of(witness).system().default_kernel == NEW_KERNEL
    wait_for_voters(first, 2)
    cli(first, "poweroff n1 --stop-unmovable --no-wait")
    first.wait_until(lambda: packages_of(first).system().is_off, "the power-off")
    first.stop()
    assert witness.wait_for("/v1/host-run", lambda reply: reply["state"] == "done")["hosts"][0]["in_maintenance"]
    assert write_token(witness, "with-a-quorum")


@pytest.mark.soak
def test_upgrade_ends_with_the_steps_for_its_packages_and_keeps_the_checklist_green(start_node):
    node = start_node("n1").ready()
    node.wait_for("/v1/pools", lambda pools: all(pool["capacity_bytes"] for pool in pools["items"]))
    node.call("POST", "/v1/selftest/cluster", {})
    assert node.wait_for("/v1/selftest/cluster", lambda result: result["ended_at"])["state"] == "passed"

    def upgrade(package, options=""):
        packages_of(node).publish(package)
        output = cli(node, f"upgrade --all --timeout 120 {options}")
        (line,) = (each for each in node.call("GET", "/v1/checklist")["checklist"] if each["name"] == "acceptance-test")
        return output, line["state"], {step["step"] for step in node.call("GET", "/v1/selftest/cluster")["steps"]}

    output, state, steps = upgrade(Package("openssl", "2.0-1"))
    assert "has passed the steps of the acceptance test" in output
    assert (state, steps) == ("ok", {"node", "create", "console", "migration", "delete", "selinux"})
    _, state, steps = upgrade(KERNEL)
    assert (state, "snapshot" in steps) == ("ok", True)
    output, state, _ = upgrade(Package("kernel-core", "6.3.0-1"), "--no-test")
    assert ("acceptance test" in output, state) == (False, "open")
