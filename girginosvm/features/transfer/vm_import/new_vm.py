"""Inserts the rows of an imported VM, with the checks of `vm create`."""

from __future__ import annotations

from msgspec.structs import replace

from girginosvm.core.converter.guest_jobs import GuestInterface
from girginosvm.core.converter.settings import KeptSettings
from girginosvm.core.converter.source import SourceVm
from girginosvm.core.errors import Problem
from girginosvm.core.host.pool_paths import disk_path
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.network.firewall import service as firewalls
from girginosvm.features.network.network import reservations
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.leases import changes, macs
from girginosvm.features.network.network.projects import check_project
from girginosvm.features.network.network.records import interfaces
from girginosvm.features.replication.protection import wishes
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.image.windows_drivers import find_driver_iso
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.transfer.vm_import.fields import ImportChoices
from girginosvm.features.transfer.vm_import.firewall_and_protection import Safety
from girginosvm.features.transfer.vm_import.interfaces import NewInterface, plan_interfaces
from girginosvm.features.transfer.vm_import.kept_settings import link_remarks, store_kept
from girginosvm.features.transfer.vm_import.plan import Hardware, choose_node, default_processor
from girginosvm.features.transfer.vm_import.task import AddressChoice, ImportOrigin
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.features.vm.vm.options import store_options
from girginosvm.features.vm.vm.records import Disk, Nic, Vm
from girginosvm.features.vm.vm.service import get_vm, save_placement
from girginosvm.state.tx import Tx


def create_vm(
    tx: Tx,
    source: SourceVm,
    choices: ImportChoices,
    hardware: Hardware,
    origin: ImportOrigin,
    kept: KeptSettings,
    safety: Safety,
) -> tuple[Vm, list[Message], tuple[GuestInterface, ...], tuple[AddressChoice, ...]]:
    """Return the new VM, the remarks about its interfaces, their places in the source, and their address choices."""
    check_project(tx, choices.project)
    rows.check_name_free(tx, choices.project, choices.name)
    nics, vm = plan_interfaces(tx, source, choices), tx.new_id()
    placement = choose_node(
        tx, choices, hardware, nics, origin, kept.tags, lambda request, spaces: nodes.place(tx, request, spaces, {})
    )
    save_placement(tx, vm, placement.node, 1, placement.candidates)
    rows.insert_vm(
        tx,
        vm,
        name=choices.name,
        project=choices.project,
        node=placement.node,
        generation=1,
        power="off",
        vcpu=hardware.vcpu,
        memory_bytes=hardware.memory_bytes,
        firmware=hardware.firmware,
        created_at_ms=tx.log_time_ms,
        anti_affinity="",
        anti_affinity_soft=0,
    )
    for number, size_bytes in enumerate(hardware.disk_sizes):
        _insert_disk(tx, vm, number, hardware.disk_pools[number], size_bytes)
    inserted = []
    for number, nic in enumerate(nics):
        try:
            mac = _insert_nic(tx, vm, number, choices.project, nic)
            inserted.append(GuestInterface(nic=number, source_nic=nic.number, mac=mac))
        except Problem as problem:
            if nic.addresses and problem.code.startswith("address-"):
                problem.set_hint(
                    phrase("--address {number}=auto gives the interface a free address", number=nic.number)
                )
            raise
    if drivers := (find_driver_iso(tx, choices.project) if hardware.options.os == "windows" else ""):
        images.request_copy(tx, drivers, placement.node)
    store_options(tx, vm, replace(hardware.options, second_iso=drivers))
    store_kept(tx, vm, kept, nics)
    processors.store_settings(tx, vm, default_processor(tx))
    firewalls.apply_preset_to_new_vm(tx, vm, safety.preset(tx, choices.project, nics), network="")
    wishes.set_wish(tx, vm, is_on=safety.is_protected(tx, choices.project))
    remarks = [remark for nic in nics for remark in (*nic.remarks(), *link_remarks(kept, nic))]
    return get_vm(tx, vm), remarks, tuple(inserted), tuple(nic.address_choice() for nic in nics)


def _insert_disk(tx: Tx, vm: str, number: int, pool: str, size_bytes: int) -> None:
    place = get_pool(tx, pool).path
    disk = Disk(
        vm=vm,
        n=number,
        pool=pool,
        path=disk_path(place, f"{vm}-{number}", kind_of(place).format),
        format=kind_of(place).format,
        size_bytes=size_bytes,
        image="",
        image_format="",
        full_copy=True,
    )
    rows.insert_disk(tx, disk)


def _insert_nic(tx: Tx, vm: str, number: int, project: str, nic: NewInterface) -> str:
    """Return its MAC address."""
    network = nic.network.id
    if nic.mac:
        macs.check_chosen(tx, nic.mac)  # an earlier interface of this VM may have it
        reservations.release_device(tx, network, nic.mac)  # `net address sync` may have seen the source
    address, address6 = (next((text for text in nic.addresses if (":" in text) == v6), "") for v6 in (False, True))
    lease = networks.lease(
        tx, network, vm=vm, nic=number, project=project, address=address, address6=address6, mac=nic.mac
    )
    tap = tap_name(vm, number)
    rows.insert_nic(tx, Nic(vm=vm, n=number, network=network, mac=lease.mac, address=lease.address, tap=tap))
    for text in nic.addresses:
        (stored,) = interfaces(tx, "mac = ?", lease.mac)
        if not changes.find_lease(stored, text):
            changes.add_secondary(tx, stored, text, is_ipv6=":" in text)
    return lease.mac
