"""Conflicts between a cluster and a node that joins it: everything that has to be unique in a cluster."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Conflict
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.features.administration.join.conflicts import find_conflicts
from girginosvm.features.cluster.membership.responses import ImportedNetwork, ImportedPool, ImportedVm, NodeInventory
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.storage.image.commands import RecordImage
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.desired_state import ImportedDisk
from girginosvm.features.vm.vm.queries import ListVms
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import VM_ID, import_vm

OTHER_VM_ID = "66666666-2222-4333-8444-555555555555"
DISK = ImportedDisk("", "/var/lib/libvirt/images/web.qcow2", "qcow2", 0, "", "", full_copy=True)


def conflicts(engine: Engine, inventory: NodeInventory) -> list[str]:
    """The conflicts of node n2 with this inventory."""
    return list(
        find_conflicts(engine.reader, "n2", "192.0.2.12:1995", inventory, release="0.2.0", level=HIGHEST_SUPPORTED)
    )


@pytest.fixture
def adopted(engine: Engine) -> Engine:
    """The cluster has an adopted VM whose disk is in no pool."""
    engine.furnish()
    engine.run(replace(import_vm(NODE), adopted=True, disks=(DISK,)), node=NODE)
    return engine


@pytest.mark.parametrize(
    ("level", "expected"), [(2, [f"VM web has the disk {DISK.path}, and so has VM shop of the cluster"]), (3, [])]
)
def test_same_path_on_another_host_is_conflict_only_at_old_levels(level: int, expected: list[str]) -> None:
    engine = Engine(level=level)
    engine.furnish()
    engine.run(replace(import_vm(NODE), adopted=True, disks=(DISK,)), node=NODE)
    vm = ImportedVm(OTHER_VM_ID, "web", "default", disks=(DISK.path, "/srv/other.qcow2"))
    assert conflicts(engine, NodeInventory(vms=(vm,))) == expected


def test_vm_of_an_unreachable_node_is_conflict_for_a_host_with_another_name(adopted: Engine) -> None:
    """The host may be that node. Its guest would be left running, and `vm recover --from-replica` would start a
    second one."""
    inventory = NodeInventory(vms=(ImportedVm(VM_ID, "shop", "default"),))
    assert conflicts(adopted, inventory) == []
    adopted.run(ReportReachability(node=NODE, away=True), node="leader")
    assert "shop" in " ".join(conflicts(adopted, inventory))


def test_import_of_vm_with_disk_of_another_vm_is_refused(adopted: Engine) -> None:
    other = replace(import_vm(NODE), id=OTHER_VM_ID, name="web", adopted=True, disks=(DISK,), nics=())
    with pytest.raises(Conflict) as refused:
        adopted.run(other, node=NODE)
    assert refused.value.code == "disk-taken"
    assert [row["id"] for row in adopted.rows("SELECT id FROM vm")] == [VM_ID]


@pytest.mark.parametrize(
    ("name", "path", "expected"),
    [
        ("fast", "/var/lib/girginosvm/storage", []),
        (
            "default",
            "/srv",
            ["storage pool default differs: /srv on this node, /var/lib/girginosvm/storage in the cluster"],
        ),
    ],
)
def test_pool_may_share_directory_but_not_name(engine: Engine, name: str, path: str, expected: list[str]) -> None:
    engine.furnish()
    assert conflicts(engine, NodeInventory(pools=(ImportedPool(name, path),))) == expected


@pytest.mark.parametrize(
    ("address", "cidr", "expected"),
    [
        ("10.9.0.8", "10.9.0.0/24", []),
        (
            "10.9.0.7",
            "10.9.0.0/24",
            ["VM web has the address 10.9.0.7 in network office, and so has VM shop of the cluster"],
        ),
        (
            "10.8.0.7",
            "10.8.0.0/24",
            ["network office uses bridge br0, and so does the cluster's network lan (10.9.0.0/24)"],
        ),
    ],
)
def test_same_network_under_another_name_is_no_conflict(
    engine: Engine, address: str, cidr: str, expected: list[str]
) -> None:
    """Networks with VMs cannot be renamed. An address that is used on both sides is a conflict all the same."""
    engine.furnish()
    engine.run(AddNetwork(name="lan", bridge="br0", cidr="10.9.0.0/24"))
    (ids,) = engine.rows(
        "SELECT network.id AS network, image.id AS image, pool.id AS pool FROM image, pool, network "
        "WHERE network.name = 'lan'"
    )
    engine.run(CreateVm(name="shop", address="10.9.0.7", **ids))
    vm = ImportedVm(OTHER_VM_ID, "web", "default", leases=(("office", address),))
    network = ImportedNetwork("office", "bridge", "br0", cidr, "")
    assert conflicts(engine, NodeInventory(vms=(vm,), networks=(network,))) == expected


def test_imported_vm_shows_name_of_renamed_image(engine: Engine) -> None:
    """The cluster has another image of that name, so the node's image was renamed."""
    engine.furnish()
    image = RecordImage(
        name="tiny-n2",
        node=NODE,
        source="upload",
        sha256="1" * 64,
        size_bytes=1,
        virtual_bytes=1,
        format="qcow2",
        state="ready",
    )
    engine.run(replace(import_vm(NODE), image=engine.run(image)["image"], image_name="tiny"), node=NODE)
    assert [vm.image for vm in ListVms().fetch(engine.reader).items] == ["tiny-n2"]
