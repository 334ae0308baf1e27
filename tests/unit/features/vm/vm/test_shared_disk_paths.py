"""Disk files that several VMs use one after the other, and files of the same path on two nodes."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import Conflict, InUse
from girginosvm.core.host.host_types import DiskSpec, ObservedDomain, PowerState
from girginosvm.core.parsing.units import GIB
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.storage.image.commands import RemoveImage
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.features.vm.vm.reports import ReportUnmanagedVms, ReportVm
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import create_cluster, create_vm


def adopt(engine: Engine, n: int, path: str, node: str = NODE) -> str:
    vm = f"00000000-0000-4000-8000-00000000000{n}"
    domain = ObservedDomain(
        id=vm,
        name=f"old{n}",
        managed=False,
        power=PowerState.STOPPED,
        vcpu=1,
        memory_bytes=1 << 30,
        disks=(DiskSpec(path, "qcow2", "vda"),),
    )
    engine.run(ReportUnmanagedVms(node=node, domains=(domain,)), node=node)
    engine.run(AdoptVm(vm=vm))
    return vm


def delete(engine: Engine, vm: str, **fields: Any) -> None:
    engine.run(DestroyVm(vm=vm, force=True, **fields))
    (row,) = engine.rows("SELECT generation, node FROM vm WHERE id = ?", vm)
    engine.run(ReportVm(vm=vm, node=row["node"], state="gone", observed_generation=row["generation"]), node=row["node"])
    assert engine.rows("SELECT 1 FROM vm WHERE id = ?", vm) == []


def test_vm_with_formerly_retained_disk_can_be_deleted(engine: Engine) -> None:
    engine.furnish()
    for n in (1, 2):
        delete(engine, adopt(engine, n, "/srv/a.qcow2"))
    assert engine.rows("SELECT path, vm_name FROM disk_kept") == [{"path": "/srv/a.qcow2", "vm_name": "old2"}]


def test_two_nodes_may_have_disks_of_the_same_path(engine: Engine) -> None:
    create_cluster(engine, "n2")
    vms = [adopt(engine, 1, "/srv/a.qcow2"), adopt(engine, 2, "/srv/a.qcow2", "n2")]
    with pytest.raises(Conflict, match="disk of VM old1"):
        adopt(engine, 3, "/srv/a.qcow2")
    for vm in vms:
        delete(engine, vm)
    assert engine.rows("SELECT node FROM disk_kept ORDER BY node") == [{"node": "n1"}, {"node": "n2"}]


def test_adopted_retained_disk_keeps_pool_and_image(engine: Engine) -> None:
    image = engine.furnish()
    vm = create_vm(engine, "web", disk_gb=5)["vm"]
    pool_load = engine.rows("SELECT * FROM pool_load")
    (disk,) = engine.rows("SELECT * FROM vm_disk")
    delete(engine, vm)
    second_vm = adopt(engine, 1, disk["path"])
    assert engine.rows("SELECT 1 FROM disk_kept") == []  # a disk in use is not offered for deletion
    assert engine.rows("SELECT * FROM vm_disk") == [{**disk, "vm": second_vm}]
    assert engine.rows("SELECT * FROM pool_load") == pool_load
    with pytest.raises(InUse):
        engine.run(RemoveImage(image=image))
    delete(engine, second_vm, purge=True)
    assert engine.rows("SELECT 1 FROM disk_kept") == []


async def test_disks_of_adopted_vm_have_a_size(engine: Engine, tmp_path: Path) -> None:
    """Fails if the adopted VM's disk is not recorded with its size on the host, 10 GiB, within 10 s."""
    engine.furnish()
    harness = ReconcilerHarness(engine, tmp_path)
    domain = ObservedDomain(
        id="00000000-0000-4000-8000-000000000001",
        name="old",
        managed=False,
        power=PowerState.RUNNING,
        disks=(DiskSpec("/srv/a.img", "raw", "vda"),),
    )
    FakeDomains(harness.host.state).add_domain(domain)
    async with harness.run_reconcilers(
        NetworkReconciler(harness.context), FirewallReconciler(harness.context), VmReconciler(harness.context)
    ):
        await harness.wait_for(lambda: harness.row("SELECT 1 FROM vm_foreign"), "it to be seen")
        harness.run(AdoptVm(vm=domain.id))
        await harness.wait_for(lambda: harness.row("SELECT 1 FROM vm_disk WHERE size_bytes = ?", 10 * GIB), "its size")
