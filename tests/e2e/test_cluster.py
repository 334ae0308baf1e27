"""Three virtual hosts, each with a running VM, form a cluster and lose their leader. No VM is affected."""

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.hypervisor.libvirt.processor_xml import ORIGIN_URI
from tests.support.lab import loop_lvm
from tests.support.lab.cluster import LabCluster
from tests.support.lab.lab_node import CommandError
from tests.support.lab.namespaces import wait_until

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def cluster(tiny: Path) -> Iterator[LabCluster]:
    """Three separate nodes, each with the tiny image and a network."""
    with LabCluster() as lab_cluster:
        lab_cluster.start_nodes(tiny)
        yield lab_cluster


@pytest.fixture(scope="module")
def vm_addresses(cluster: LabCluster) -> dict[str, str]:
    """A running VM on each host: its address by host."""
    return cluster.create_vms("on-")


@pytest.fixture(scope="module")
def qemu_pids(cluster: LabCluster, vm_addresses: dict[str, str]) -> dict[str, list[int]]:
    """The QEMU processes before the nodes form a cluster. They must never change."""
    pids = cluster.qemu_pids()
    assert [len(host_pids) for host_pids in pids.values()] == [1, 1, 1]
    return pids


@pytest.fixture(scope="module")
def join_results(cluster: LabCluster, qemu_pids: dict[str, list[int]]) -> dict[str, Any]:
    """The output of ``membership join`` on h2 and h3, which join the cluster of h1."""
    return {name: cluster.join(name) for name in ("h2", "h3")}


def check_vms_unaffected(cluster: LabCluster, qemu_pids: dict[str, list[int]], vm_addresses: dict[str, str]) -> None:
    """Every VM runs in its first QEMU process and answers a ping."""
    assert cluster.qemu_pids() == qemu_pids
    for address in vm_addresses.values():
        assert cluster.hosts["h1"].answers_ping(address)


def test_join_does_not_affect_running_vms(
    cluster: LabCluster,
    vm_addresses: dict[str, str],
    qemu_pids: dict[str, list[int]],
    join_results: dict[str, Any],
) -> None:
    assert {name: result["brings"] for name, result in join_results.items()} == {
        "h2": "1 VM, 1 image",
        "h3": "1 VM, 1 image",
    }
    for name, node in cluster.nodes.items():
        wait_until(lambda node=node: len(node("node", "list")) == 3, 30, f"three nodes on {name}")
        for host, address in vm_addresses.items():
            row = node.wait_state(f"on-{host}", "running")
            assert (row["node"], row["addresses"]) == (host, [address])
    check_vms_unaffected(cluster, qemu_pids, vm_addresses)


@pytest.fixture(scope="module")
def voting_cluster(cluster: LabCluster, join_results: dict[str, Any]) -> LabCluster:
    """The cluster with three voters, so that any leader can be lost."""
    cluster.wait_for_voters(3)
    return cluster


def create_tokens(cluster: LabCluster, name: str, prefix: str) -> set[str]:
    """Create three tokens on this node and return their ids."""
    node = cluster.nodes[name]
    return {str(node("token", "create", f"{prefix}-{number}", "--role", "viewer")["id"]) for number in range(3)}


def wait_for_tokens(cluster: LabCluster, name: str, ids: set[str]) -> None:
    """Wait until this node lists all of these tokens."""
    node = cluster.nodes[name]
    wait_until(lambda: ids <= {row["id"] for row in node("token", "list")}, 30, f"every write on {name}")


def node_state(cluster: LabCluster, reporter: str, name: str) -> str:
    """The state of node ``name`` as ``reporter`` lists it."""
    return str(next(row["state"] for row in cluster.nodes[reporter]("node", "list") if row["name"] == name))


def test_killed_leader_stops_no_vms(
    voting_cluster: LabCluster, vm_addresses: dict[str, str], qemu_pids: dict[str, list[int]]
) -> None:
    cluster = voting_cluster
    leader = cluster.wait_for_leader()
    first, second = cluster.other_nodes(leader)
    acknowledged = create_tokens(cluster, first, "before-the-kill")
    cluster.nodes[leader].kill_all()
    cluster.wait_for_leader(first, second, other_than=leader)
    acknowledged |= create_tokens(cluster, second, "after-the-kill")
    check_vms_unaffected(cluster, qemu_pids, vm_addresses)
    # A new VM is not placed on the unreachable host.
    wait_until(lambda: node_state(cluster, first, leader) == "silent", 30, f"{leader} to be called silent")
    node = cluster.nodes[first]
    node("vm", "create", "--name", "meanwhile", "--image", "tiny", "--network", "lab", "--memory", "128")
    assert node.wait_state("meanwhile", "running")["node"] != leader
    node("vm", "destroy", "meanwhile", "--purge", "--force")
    cluster.nodes[leader].start()
    for name in cluster.nodes:
        wait_for_tokens(cluster, name, acknowledged)
    check_vms_unaffected(cluster, qemu_pids, vm_addresses)


def test_isolated_leader_cannot_write_and_catches_up(
    voting_cluster: LabCluster, vm_addresses: dict[str, str], qemu_pids: dict[str, list[int]]
) -> None:
    cluster = voting_cluster
    leader = cluster.wait_for_leader()
    first, second = cluster.other_nodes(leader)
    cluster.switch.take_link_down(leader)
    try:
        cluster.wait_for_leader(first, second, other_than=leader)
        acknowledged = create_tokens(cluster, first, "majority")
        wait_until(lambda: not cluster.membership(leader)["quorum"], 30, f"{leader} to notice the lost quorum")
        with pytest.raises(CommandError) as refusal:
            create_tokens(cluster, leader, "isolated")
        assert refusal.value.code == 7  # NoQuorum: not done
        assert len(cluster.nodes[leader]("vm", "list")) == 3  # reads still work
        check_vms_unaffected(cluster, qemu_pids, vm_addresses)
    finally:
        cluster.switch.restore_links()
    wait_for_tokens(cluster, leader, acknowledged)
    wait_until(lambda: node_state(cluster, first, leader) != "silent", 30, f"{leader} to be reachable again")
    assert not [row for row in cluster.nodes[first]("token", "list") if row["name"].startswith("isolated")]
    check_vms_unaffected(cluster, qemu_pids, vm_addresses)


def migrate(cluster: LabCluster, vm: str, target: str, *options: str) -> None:
    """Migrate a VM, and wait until it runs on ``target``."""

    def is_accepted() -> bool:
        try:
            cluster.nodes["h3"]("vm", "migrate", vm, "--target", target, "--detect-zeroes", *options)
        except CommandError as error:
            if not any(
                code in str(error) for code in ("node-unheard", "vm-off", "pool-unknown", "reported its processor")
            ):
                raise
            return False  # the first reports after a join, and those of a new pool, take some seconds
        return True

    wait_until(is_accepted, 60, "the migration to start")
    assert cluster.nodes["h3"].wait_state(vm, "running")["node"] == target


def test_vm_moves_without_reboot(
    voting_cluster: LabCluster, vm_addresses: dict[str, str], qemu_pids: dict[str, list[int]]
) -> None:
    """A page in the guest's memory, the number of its boots on the disk, and its serial log stay. Runs after the tests
    above, since VMs change places."""
    cluster, address = voting_cluster, vm_addresses["h2"]
    host, node = cluster.hosts["h1"], cluster.nodes["h3"]
    boots, serial_log = host.fetch_page(address, "/boots"), node.run_text("vm", "serial", "on-h2")
    assert "TINY READY" in serial_log
    node("vm", "snapshot", "create", "on-h2", "--name", "before", "--memory")
    migrate(cluster, "on-h2", "h1")
    assert host.answers_ping(address)
    assert host.fetch_page(address, "/boots") == boots
    pids = cluster.qemu_pids()
    assert (len(pids["h1"]), pids["h2"], pids["h3"]) == (2, [], qemu_pids["h3"])
    with socket.socket(socket.AF_UNIX) as console:
        console.connect(str(host.root / f"run/girginosvm/vm/{node.wait_state('on-h2', 'running')['id']}.serial"))
        console.sendall(b"echo moved $((1 + 1))\n")
        wait_until(lambda: "moved 2" in node.run_text("vm", "serial", "on-h2"), 30, "the guest's answer in the log")
    assert node.run_text("vm", "serial", "on-h2").startswith(serial_log)
    storage = cluster.hosts["h2"].root / "var/lib/girginosvm/storage"
    wait_until(lambda: not list(storage.glob("[!.]*")), 30, "h2 to delete its disk and its saved memory")


def test_moved_vm_is_reverted_to_snapshot_of_its_former_host(
    voting_cluster: LabCluster, vm_addresses: dict[str, str]
) -> None:
    host, node, address = voting_cluster.hosts["h1"], voting_cluster.nodes["h1"], vm_addresses["h2"]
    boots = host.fetch_page(address, "/boots")
    node("vm", "snapshot", "revert", "on-h2", "--name", "before", "--yes")
    wait_until(lambda: host.answers_ping(address), 30, "the guest to continue")
    assert host.fetch_page(address, "/boots") == boots
    domain = f"on-h2-{node('vm', 'show', 'on-h2')['id'][:8]}"
    assert " avx2 " in host.run("virsh", "metadata", domain, ORIGIN_URI, "--live").stdout
    node("vm", "snapshot", "rm", "on-h2", "--name", "before", "--yes")
    assert not list((host.root / "var/lib/girginosvm/storage").glob("*.memory"))


def test_uefi_variables_and_cpu_model_move_with_vm(voting_cluster: LabCluster, vm_addresses: dict[str, str]) -> None:
    cluster, node = voting_cluster, voting_cluster.nodes["h2"]
    options = ("--image", "tiny", "--network", "lab", "--memory", "128", "--firmware", "uefi", "--node", "h2")
    node("vm", "create", "--name", "uefi", "--cpu-model", "westmere", *options)
    vm = node.wait_state("uefi", "running")
    # The image boots with BIOS only, so the firmware stores its boot entries and starts its shell.
    wait_until(lambda: "Shell>" in node.run_text("vm", "serial", "uefi"), 180, "the shell of the firmware")
    file = f"/var/lib/libvirt/qemu/nvram/uefi-{vm['id'][:8]}_VARS.fd"
    variables = cluster.hosts["h2"].run("sha256sum", file).stdout
    migrate(cluster, "uefi", "h1")
    assert cluster.hosts["h1"].run("sha256sum", file).stdout == variables
    moved, definition = node("vm", "show", "uefi"), cluster.hosts["h1"].run("virsh", "dumpxml", vm["id"]).stdout
    assert (moved["cpu_model"], moved["restart_needed"]) == ("Westmere", False)
    assert all(
        part in definition for part in (">Westmere</model>", f"machine='{moved['machine_type']}'", 'vendor="AMD"')
    )


def test_vm_moves_to_volume_group_and_back(voting_cluster: LabCluster, vm_addresses: dict[str, str]) -> None:
    """Its disk becomes a block device, and then a file again."""
    cluster, address = voting_cluster, vm_addresses["h3"]
    host, node = cluster.hosts["h1"], cluster.nodes["h1"]
    boots = host.fetch_page(address, "/boots")
    loop_lvm.install(cluster.hosts["h2"])
    node("storage", "pool", "add", "fast", "--volume-group", loop_lvm.GROUP)
    migrate(cluster, "on-h3", "h2", "--to-pool", "fast")
    (disk,) = node("vm", "show", "on-h3")["disks"]
    assert (disk["format"], Path(disk["path"]).parent) == ("raw", Path("/dev", loop_lvm.GROUP))
    assert host.fetch_page(address, "/boots") == boots
    migrate(cluster, "on-h3", "h1", "--to-pool", "default")
    (disk,) = node("vm", "show", "on-h3")["disks"]
    assert disk["path"].endswith(".qcow2")
    assert host.fetch_page(address, "/boots") == boots
