"""The agent is killed while it creates, enlarges and deletes volumes on a LUN. The host is fake."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from girginosvm.core.parsing.units import GIB
from girginosvm.hypervisor.fake.lun.group import Volume
from girginosvm.hypervisor.fake.lun.hosts import Device
from girginosvm.hypervisor.fake.lun.link import WWID, LunLink
from tests.integration.test_replica_crashes import killed_at
from tests.integration.test_replicas import failpoints
from tests.integration.test_shared_pool_crashes import add_pool
from tests.support.node_cluster import run_nodes
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import (
    Pair,
    host_of,
    migrate,
    power_of,
    request_until_accepted,
    run_pair,
    run_vm,
    wait_for_end,
)

pytestmark = pytest.mark.soak

CREATION = failpoints(
    *(f"luns.{method}" for method in ("read_group", "create_volume", "active_volumes", "activate", "fill")),
    "luns.finish_volume",
)
OPENING = failpoints("shared_pools.open_disks")
GROWTH = failpoints("luns.fill", "luns.absorb_volume")
DELETION = failpoints("luns.deactivate", "luns.remove_volume")
LEFTOVER = failpoints("luns.end_users")
POOL_GROWTH = failpoints("shared_pools.grow_pool", "luns.grow_group")
LUN_VOLUME_FAILPOINTS = (*CREATION, *OPENING, *GROWTH, *DELETION, *LEFTOVER, *POOL_GROWTH)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with run_nodes(tmp_path_factory.mktemp("nodes")) as start:
        started = start("n1").ready()
        started.upload_image("tiny", create_qcow2(started.root / "tiny.qcow2"))
        add_pool(started, "san", lun=WWID)
        yield started


def volumes_of(node: Node, vm: str) -> list[tuple[int, str, str]]:
    """The size in GiB, the node that fills it, and the old data of each volume of a VM. A new LUN is full of that."""
    lun = LunLink(host_of(node)).read()
    own = (volume for path, volume in lun.group.volumes.items() if vm in path)
    return [(each.size_bytes // GIB, each.unfinished_on, lun.old_data_in(each.extents)) for each in own]


def disk_of(node: Node, vm: str) -> str:
    return str(node.call("GET", f"/v1/vms/{vm}")["disks"][0]["path"])


def new_vm(node: Node) -> str:
    return run_vm({"n1": node}, pool="san", disk_gb=1)


def grow(node: Node, vm: str) -> None:
    operation = wait_for_end(node, request_until_accepted(node, f"/v1/vms/{vm}/disks/resize", size_gb=2))
    assert (operation["state"], volumes_of(node, vm), power_of(node, vm)) == ("done", [(2, "", "")], "running")


@pytest.mark.parametrize("point", CREATION)
def test_vm_gets_one_disk_without_old_data_after_a_kill(node: Node, point: str) -> None:
    with killed_at(node, point):
        vm = new_vm(node)
    assert volumes_of(node, vm) == [(1, "", "")]


@pytest.mark.parametrize("point", GROWTH)
def test_disk_grows_without_old_data_after_a_kill(node: Node, point: str) -> None:
    """Fails if the disk lacks the size, has old data or a scratch volume, or if the guest has stopped."""
    vm = new_vm(node)
    with killed_at(node, point):
        grow(node, vm)


@pytest.mark.parametrize("point", LEFTOVER)
def test_disk_grows_although_a_program_of_an_earlier_agent_has_its_scratch_volume_open(node: Node, point: str) -> None:
    """Fails if the disk lacks the size, or has old data or a scratch volume."""
    vm = new_vm(node)
    scratch = f"{disk_of(node, vm)}-growth"
    with killed_at(node, point):
        with LunLink(host_of(node)).edit() as lun:
            volume = lun.group.volumes[scratch] = Volume(lun.new_number(), lun.group.allocate(GIB), "earlier")
            lun.hosts[min(lun.hosts)].devices[scratch] = Device(volume, ["blkdiscard"], ["blkdiscard"])
        grow(node, vm)


@pytest.mark.parametrize("point", DELETION)
def test_disk_is_deleted_after_a_kill(node: Node, point: str) -> None:
    vm = new_vm(node)
    with killed_at(node, point):
        operation = wait_for_end(node, node.call("DELETE", f"/v1/vms/{vm}", {"force": True, "purge": True}))
    assert (operation["state"], volumes_of(node, vm)) == ("done", [])


@pytest.mark.parametrize("point", POOL_GROWTH)
def test_pool_grows_with_its_lun_after_a_kill(node: Node, point: str) -> None:
    link = LunLink(host_of(node))
    size_bytes = link.read().size_bytes + 100 * GIB
    with killed_at(node, point):
        link.change(size_bytes=size_bytes)
    node.wait_until(lambda: link.read().group.device_bytes == size_bytes, "the larger volume group")
    assert power_of(node, new_vm(node)) == "running"


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with run_pair(tmp_path_factory.mktemp("pair")) as nodes:
        add_pool(nodes["n1"], "san", lun=WWID)
        nodes["n1"].wait_for("/v1/pools/san", lambda pool: len(pool["reached_by"]) == 2)
        yield nodes


@pytest.mark.parametrize("point", OPENING)
def test_vm_migrates_after_a_kill_of_its_target(pair: Pair, point: str) -> None:
    source, target = pair.values()
    vm = new_vm(source)
    with killed_at(target, point):
        assert wait_for_end(source, migrate(source, vm))["state"] == "done"
    target.wait_until(lambda: power_of(target, vm) == "running", "the guest to continue")
    disk = disk_of(target, vm)
    source.wait_until(lambda: disk not in LunLink(host_of(source)).attachment().devices, "the end of the old device")
