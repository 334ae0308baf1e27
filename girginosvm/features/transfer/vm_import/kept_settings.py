"""Decides which settings of its source an imported VM gets, stores them, and says where the VM differs."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec
from msgspec.structs import replace

from girginosvm.core.converter.settings import DescribedVm, KeptSettings
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.transfer.vm_import.interfaces import NewInterface
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.options import get_options, options_after, store_options
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def choose_kept(source: DescribedVm, *, can_keep: bool, level: int) -> tuple[KeptSettings, list[Message]]:
    """Return the settings, and what is lost. Where the source names no boot order, the firmware tries all disks."""
    if not can_keep:
        remark = phrase(
            "until all nodes are updated, an import connects every interface, and keeps no VLANs, boot order, UUID, "
            "serial numbers, tags, notes, limits, start order or deletion lock"
        )
        return KeptSettings(), [remark]
    tried = source.kept.boot_disks or tuple(range(len(source.disks)))
    kept, remarks = replace(source.kept, boot_disks=() if tried == (0,) else tried), []
    if kept.nested and "nested" in options_after(level):
        kept = replace(kept, nested=False)
        remarks.append(
            phrase(
                "until all nodes are updated, an import cannot keep nested virtualization; "
                "allow it afterwards with `vm set --nested`"
            )
        )
    if kept.nested:
        remarks.append(phrase("the VM gets nested virtualization, as on the source; `vm set --no-nested` ends that"))
    if not kept.smbios_uuid:
        remarks.append(phrase("the VM gets a new SMBIOS UUID; licences may depend on it"))
    if renamed := [disk.name for number, disk in enumerate(source.disks) if number not in dict(kept.disk_serials)]:
        remarks.append(phrase("these disks get new serial numbers: {names}", names=", ".join(renamed)))
    return kept, remarks


def link_remarks(kept: KeptSettings, nic: NewInterface) -> Iterator[Message]:
    """Name an interface that is disconnected or a trunk."""
    link = kept.link(nic.number)
    if not link.is_connected:
        yield phrase("interface {number} is disconnected, as on the source", number=nic.number)
    if link.vlans and nic.network.carries_vlans:
        yield phrase(
            "interface {number} carries the VLANs {vlans}, in which the guest can use any IP address",
            number=nic.number,
            vlans=link.vlans,
        )
    elif link.vlans:
        yield phrase(
            "interface {number} loses the VLANs {vlans}; they need a network of the kind bridge that is not a VLAN",
            number=nic.number,
            vlans=link.vlans,
        )


@since(version=2)
def store_kept(tx: Tx, vm: str, kept: KeptSettings, nics: Sequence[NewInterface]) -> None:
    """Give a new VM these settings, except the deletion lock, which would keep a failed import from deleting it."""
    rows.update_vm(tx, vm, tags=msgspec.json.encode(kept.tags).decode(), notes=kept.notes)
    same = {name: getattr(kept, name) for name in ("limits", "boot_disks", "disk_serials", "smbios_uuid")}
    options = replace(get_options(tx, vm), **same, nested=kept.nested or None)
    for number, nic in enumerate(nics):
        link = kept.link(nic.number)
        options = options.with_link(number, link if nic.network.carries_vlans else replace(link, vlans=""))
    store_options(tx, vm, options)
