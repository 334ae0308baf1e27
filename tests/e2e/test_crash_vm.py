"""The agent is killed while it creates and deletes a VM with real libvirt, QEMU, netlink and nftables.

Nothing incomplete remains, and another VM keeps running. These are the most important failpoints;
``tests/integration/test_crash.py`` covers all of them on the fake host.
"""

import json
from pathlib import Path

import pytest

from girginosvm.hypervisor.net import filter_table
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, CommandError, LabNode
from tests.support.lab.namespaces import wait_until
from tests.support.node_processes import LocalApi

pytestmark = pytest.mark.lab
HOME = "var/lib/girginosvm"


@pytest.fixture(scope="module")
def node(host: LabHost, tiny: Path) -> LabNode:
    """A node with a running VM, which the tests do not change."""
    lab_node = LabNode(host)
    lab_node.write_settings({"tiny": tiny})
    lab_node.start(GIRGINOSVM_POINTS_FUSE=str(host.root / "fuse"))
    lab_node("image", "pull", "tiny")
    lab_node("net", "pool", "add", *NETWORK_OPTIONS)
    lab_node("vm", "create", "--name", "beside", "--image", "tiny", "--network", "lab", "--memory", "128")
    lab_node.wait_state("beside", "running")
    return lab_node


def vm_state(host: LabHost, node: LabNode) -> dict[str, object]:
    """What exists of VMs on the host, by kind. The leases are None while they cannot be read."""
    table = filter_table.parse(json.loads(host.run("nft", "-j", "list table bridge girginosvm").stdout)["nftables"])
    try:
        leases = len(node("ipam", "leases"))
    except CommandError:  # the agent is restarting
        leases = None
    return {
        "domains": sorted(host.run("virsh", "list", "--uuid").stdout.split()),
        "defined": sorted(host.run("virsh", "list", "--all", "--uuid").stdout.split()),
        "disks": sorted(file.name[:36] for file in (host.root / HOME / "storage").glob("[!.]*")),
        "seeds": sorted(file.name[:36] for file in (host.root / HOME / "seeds").iterdir()),
        "filters": len(table.jumps),
        "leases": leases,
    }


def complete_state(ids: list[str]) -> dict[str, object]:
    """The result of ``vm_state`` if exactly these VMs run."""
    ids = sorted(ids)
    return {"domains": ids, "defined": ids, "disks": ids, "seeds": ids, "filters": len(ids), "leases": len(ids)}


@pytest.mark.parametrize(
    ("create_failpoint", "destroy_failpoint"),
    [
        pytest.param("volume.link:before", "domains.power_off:after", marks=pytest.mark.soak),
        ("volume.link:after", "domains.undefine:after"),
        pytest.param("seeds.ensure:after", "volumes.remove:before", marks=pytest.mark.soak),
        pytest.param("filter.apply:after", "seeds.remove:after", marks=pytest.mark.soak),
        pytest.param("domains.define:after", "volumes.remove:after", marks=pytest.mark.soak),
        ("domains.start:after", "filter.apply:before"),
        pytest.param("program.run:after", "domains.undefine:before", marks=pytest.mark.soak),
    ],
)
def test_create_and_destroy_survive_kill(
    create_failpoint: str, destroy_failpoint: str, node: LabNode, host: LabHost
) -> None:
    api, fuse = LocalApi(host.root), host.root / "fuse"
    other_vm, qemu_pids = str((node.find_vm("beside") or {})["id"]), host.qemu_pids()
    fuse.write_text(f"agent/{create_failpoint}")
    body = {"name": "web", "image": "tiny", "network": "lab", "memory_mb": 128}
    answer = api.call("POST", "/v1/vms", body, key=create_failpoint)
    assert "vm" in answer, answer
    vm = str(answer["vm"])
    wait_until(lambda: not fuse.exists(), 60, f"{create_failpoint} to be reached")
    wait_until(lambda: vm_state(host, node) == complete_state([other_vm, vm]), 60, "a complete VM")
    assert api.call("POST", "/v1/vms", body, key=create_failpoint)["vm"] == vm
    fuse.write_text(f"agent/{destroy_failpoint}")
    api.call("DELETE", f"/v1/vms/{vm}", {"purge": True, "force": True}, key=destroy_failpoint)
    wait_until(lambda: not fuse.exists(), 60, f"{destroy_failpoint} to be reached")
    wait_until(lambda: vm_state(host, node) == complete_state([other_vm]), 60, "nothing of the VM to remain")
    assert host.qemu_pids() == qemu_pids
    assert list(host.root.rglob(f"*{vm}*")) == []
