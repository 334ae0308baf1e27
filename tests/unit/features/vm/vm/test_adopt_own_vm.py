"""Adoption reads the backing chain of each disk, and makes an ordinary VM again of one that girginosvm has created."""

from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import InUse
from girginosvm.core.host.host_types import (
    Acceleration,
    DiskSpec,
    DomainSpec,
    Firmware,
    Limits,
    NicSpec,
    ObservedDomain,
    PowerState,
    VolumeSpec,
)
from girginosvm.core.parsing.units import GIB
from girginosvm.features.storage.image.commands import RemoveImage
from girginosvm.features.storage.image.reconciler import ImageReconciler
from girginosvm.features.storage.pool.commands import AddPool, ForgetDisk, ImportDisk
from girginosvm.features.storage.pool.queries import ListPools
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.features.vm.vm.on_host.examine_adopted import examine
from girginosvm.features.vm.vm.options import VmOptions, get_options
from girginosvm.features.vm.vm.queries import ShowVm
from girginosvm.features.vm.vm.records import disks_of, nics_of
from girginosvm.features.vm.vm.reports import ReportUnmanagedVms, ReportVm
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.pools import FakePlaces
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import add_pool

VM = "11111111-2222-4333-8444-555555555555"
POOL = "/var/lib/girginosvm/storage"


class Node:
    def __init__(self, engine: Engine, root: Path) -> None:
        self.engine, self.image = engine, engine.furnish()
        harness = ReconcilerHarness(engine, root)
        self.host, self.context = harness.host, harness.context
        self.image_file = self.context.image_path(f"{self.image}.qcow2")
        self.image_file.parent.mkdir(parents=True)
        self.image_file.touch()

    async def create_disk(self, path: str, base: str = "", pool: str = POOL) -> str:
        path, pool = self.context.host_path(path), self.context.host_path(pool)
        disk_format = "raw" if path.startswith("/dev/") else "qcow2"
        await self.host.volumes.ensure_pool(pool)
        spec = VolumeSpec(path=path, format=disk_format, size_bytes=3 * GIB, pool=pool, base=base, base_format="qcow2")
        await self.host.volumes.ensure(spec)
        return path

    async def define_own_vm(self, base: str = "", *more_disks: DiskSpec, **fields: Any) -> None:
        """Define a VM as a former cluster did. Its first interface was removed."""
        path = await self.create_disk(f"{POOL}/{VM}-0-4.qcow2", base or str(self.image_file))
        seed = DiskSpec(str(self.context.seed_path(VM)), "raw", "vdb", serial="cidata-2", read_only=True)
        bridge = self.engine.rows("SELECT bridge FROM network")[0]["bridge"]
        spec = DomainSpec(
            id=VM,
            name="web",
            generation=7,
            vcpu=1,
            memory_bytes=GIB,
            firmware=Firmware.UEFI,
            acceleration=Acceleration.TCG,
            disks=(DiskSpec(path, "qcow2", "vda", serial=f"{VM[:8]}-0"), *more_disks, seed),
            nics=(NicSpec("52:54:00:aa:bb:cc", bridge, tap_name(VM, 1)),),
            serial_log="",
            serial_socket="",
            vnc_socket="",
            **fields,
        )
        await self.host.domains.define(spec)

    def add_unmanaged_vm(self, path: str) -> None:
        disks = (DiskSpec(path, "qcow2", "vda"),)
        domain = ObservedDomain(id=VM, name="old", managed=False, power=PowerState.STOPPED, disks=disks)
        FakeDomains(self.host.state).add_domain(domain)

    async def adopt(self) -> Any:
        self.engine.run(ReportUnmanagedVms(node=NODE, domains=await self.host.domains.observe()))
        self.engine.run(AdoptVm(vm=VM, name="web"))
        await examine(self.context, VM)
        self.engine.run(ReportVm(vm=VM, node=NODE, state="stopped", observed_generation=8))
        return ShowVm(vm=VM).fetch(self.engine.reader)


@pytest.fixture
def node(engine: Engine, tmp_path: Path) -> Node:
    return Node(engine, tmp_path)


async def test_own_vm_becomes_an_ordinary_one_with_its_settings(node: Node) -> None:
    settings = {"limits": Limits(disk_iops=100), "tpm": True, "secure_boot": True, "boots_iso": True}
    await node.define_own_vm(iso=str(node.image_file), **settings)
    vm = await node.adopt()
    assert (vm.adopted, vm.image, [nic.n for nic in nics_of(node.engine.reader, VM)]) == (False, "tiny", [1])
    assert [(disk.path, disk.pool, disk.size_gb) for disk in vm.disks] == [(f"{POOL}/{VM}-0-4.qcow2", "default", 3)]
    assert get_options(node.engine.reader, VM) == VmOptions(iso=node.image, instance=2, **settings)
    assert ListPools().fetch(node.engine.reader).items[0].booked_bytes == 3 * GIB
    node.engine.run(CreateSnapshot(vm=VM, name="again"))


async def test_own_disk_keeps_its_number_and_its_thin_pool(node: Node) -> None:
    for name, thin_pool in (("thick", ""), ("thin", "tp0")):
        node.engine.run(AddPool(name=name, volume_group="vg0", thin_pool=thin_pool))
        add_pool(node.engine, NODE, pool=name)
    path = await node.create_disk(f"/dev/vg0/{VM}-2", pool="/dev/vg0/tp0")
    await node.define_own_vm("", DiskSpec(path, "raw", "vdd", serial=f"{VM[:8]}-2"))
    assert [(disk.number, disk.pool) for disk in (await node.adopt()).disks] == [(0, "default"), (2, "thin")]
    assert [disk.full_copy for disk in disks_of(node.engine.reader, VM)] == [False, True]


async def test_own_vm_with_a_disk_of_the_administrator_stays_adopted_and_keeps_its_image(node: Node) -> None:
    await node.define_own_vm("", DiskSpec(await node.create_disk("/srv/own.qcow2", pool="/srv"), "qcow2", "vdc"))
    assert (await node.adopt()).adopted
    with pytest.raises(InUse, match="web"):
        node.engine.run(RemoveImage(image=node.image))


async def test_own_vm_whose_image_the_cluster_lacks_stays_adopted(node: Node) -> None:
    await node.define_own_vm(str(node.context.image_path("99999999-2222-4333-8444-555555555555.qcow2")))
    assert (await node.adopt()).adopted


async def test_image_deep_in_the_chain_of_an_adopted_vm_cannot_be_removed(node: Node) -> None:
    middle = await node.create_disk("/srv/middle.qcow2", str(node.image_file), pool="/srv")
    node.add_unmanaged_vm(await node.create_disk("/srv/top.qcow2", middle, pool="/srv"))
    assert (await node.adopt()).adopted
    with pytest.raises(InUse, match="web"):
        node.engine.run(RemoveImage(image=node.image))


async def test_node_keeps_the_file_of_a_removed_image_while_an_unmanaged_vm_needs_it(node: Node) -> None:
    path = await node.create_disk(f"{POOL}/copy.qcow2", str(node.image_file))
    node.add_unmanaged_vm(path)
    node.engine.run(RemoveImage(image=node.image))
    with pytest.raises(InUse, match=r"copy\.qcow2"):
        await run_round(ImageReconciler(node.context))
    FakePlaces(node.host.state).unmount(node.context.host_path(POOL))
    with pytest.raises(InUse, match="not mounted"):
        await run_round(ImageReconciler(node.context))
    assert node.image_file.exists()
    FakePlaces(node.host.state).mount(node.context.host_path(POOL))
    await node.host.volumes.remove(path)
    await run_round(ImageReconciler(node.context))
    assert not node.image_file.exists()


async def test_node_keeps_the_file_of_a_removed_image_while_a_retained_disk_needs_it(node: Node) -> None:
    """Release 0.2.0 retained the disks of adopted VMs without their image."""
    path = await node.create_disk("/srv/old.img", str(node.image_file), pool="/srv")
    retained = ImportDisk(node=NODE, path=path, pool="", size_bytes=0, image="", vm_name="old", at_ms=0)
    disk = node.engine.run(retained)["disk"]
    node.engine.run(RemoveImage(image=node.image))
    with pytest.raises(InUse, match=r"old\.img"):
        await run_round(ImageReconciler(node.context))
    node.engine.run(ForgetDisk(disk=disk))
    await run_round(ImageReconciler(node.context))
    assert not node.image_file.exists()
