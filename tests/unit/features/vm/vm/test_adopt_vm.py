"""An unmanaged domain is adopted as it is: its devices are shown, kept and never deleted."""

from typing import Any

import msgspec
import pytest

from girginosvm.core.errors import Conflict, Invalid, NotFound, SafetyCheckFailed
from girginosvm.core.host.host_types import DiskSpec, ObservedDomain, ObservedNic, PowerState
from girginosvm.core.settings import Settings
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.pool.queries import ListDisks
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.on_host.load_desired import readable_vms
from girginosvm.features.vm.vm.queries import ListVms, ShowVm
from girginosvm.features.vm.vm.reports import ReportUnmanagedVms, ReportVm
from tests.support.feature_engine import NODE, Engine

VM = "11111111-2222-4333-8444-555555555555"
DISK = DiskSpec("/srv/old/mail.qcow2", "qcow2", "vda")
ISO = DiskSpec("/srv/iso/debian.iso", "raw", "sda", read_only=True)
NIC = ObservedNic("52:54:00:aa:bb:cc", "virbr7", "vnet3")
MAIL = ObservedDomain(
    id=VM,
    name="mail",
    managed=False,
    power=PowerState.RUNNING,
    vcpu=2,
    memory_bytes=1 << 30,
    disks=(DISK, ISO),
    nics=(NIC,),
)


def report_domain(engine: Engine, **fields: Any) -> None:
    engine.run(ReportUnmanagedVms(node=NODE, domains=(msgspec.structs.replace(MAIL, **fields),)))


def test_adopted_vm_shows_its_disks_and_interfaces(engine: Engine) -> None:
    engine.furnish()
    report_domain(engine)
    assert [(row.name, row.ours) for row in ListVms(foreign=True).fetch(engine.reader).items] == [("mail", False)]
    engine.run(AdoptVm(vm=VM))
    response = ShowVm(vm=VM).fetch(engine.reader)
    assert [(disk.path, disk.pool) for disk in response.disks] == [(DISK.path, "")]
    assert [(nic.mac, nic.bridge, nic.tap, nic.network) for nic in response.nics] == [(NIC.mac, "virbr7", "vnet3", "")]
    assert [(row.name, row.ours) for row in ListVms(foreign=True).fetch(engine.reader).items] == [("mail", True)]


def test_adopt_accepts_uuid_in_capitals(engine: Engine) -> None:
    engine.furnish()
    uuid = "abcdef11-2222-4333-8444-555555555555"
    report_domain(engine, id=uuid)
    assert engine.run(AdoptVm(vm=uuid.upper()))["vm"] == uuid


def test_adopted_vm_is_not_built_filtered_or_deleted(engine: Engine) -> None:
    engine.furnish()
    report_domain(engine)
    engine.run(AdoptVm(vm=VM))
    context = NodeContext(
        handlers=REGISTRY.handlers,
        node=NODE,
        node_name="h1",
        settings=Settings(),
        host=None,
        query_database=None,
        propose=None,
        decrypt=str,
        clock=None,
        log=None,
        progress={},
    )
    (desired,) = readable_vms(engine.reader, context)[0]
    assert (desired.disks, desired.nics) == ((), ())
    with pytest.raises(SafetyCheckFailed, match=DISK.path):
        engine.run(DestroyVm(vm=VM, purge=True, force=True))


def test_deletion_without_purge_retains_adopted_disks(engine: Engine) -> None:
    engine.furnish()
    report_domain(engine)
    engine.run(AdoptVm(vm=VM))
    engine.run(DestroyVm(vm=VM, force=True))
    engine.run(ReportVm(vm=VM, node=NODE, state="gone", observed_generation=2))
    assert [(disk.path, disk.vm) for disk in ListDisks().fetch(engine.reader).items] == [(DISK.path, "mail")]
    assert ListVms().fetch(engine.reader).items == []


def test_adopt_refuses_mac_or_disk_of_another_vm(engine: Engine) -> None:
    image = engine.furnish()
    pool, network = (engine.rows(f"SELECT id FROM {table}")[0]["id"] for table in ("pool", "network"))
    engine.run(CreateVm(name="web01", image=image, network=network, pool=pool))
    mac, path = engine.rows("SELECT mac FROM vm_nic")[0]["mac"], engine.rows("SELECT path FROM vm_disk")[0]["path"]
    report_domain(engine, nics=(ObservedNic(mac, "virbr7", "vnet3"),))
    with pytest.raises(Conflict, match="web01"):
        engine.run(AdoptVm(vm=VM))
    report_domain(engine, disks=(DiskSpec(path, "qcow2", "vda"),))
    with pytest.raises(Conflict, match="disk of VM web01"):
        engine.run(AdoptVm(vm=VM))
    assert len(ListVms().fetch(engine.reader).items) == 1
    assert engine.rows("SELECT * FROM vm_disk WHERE vm = ?", VM) == []


def test_adopt_asks_for_another_name_if_invalid(engine: Engine) -> None:
    engine.furnish()
    report_domain(engine, name="Mail Server")
    with pytest.raises(Invalid, match="--name"):
        engine.run(AdoptVm(vm=VM))
    engine.run(AdoptVm(vm=VM, name="mail"))
    with pytest.raises(NotFound):
        engine.run(AdoptVm(vm=VM, name="again"))
