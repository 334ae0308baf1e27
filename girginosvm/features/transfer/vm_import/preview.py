"""Shows what an import would create. Nothing is reserved: the import decides again."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import SourceVm
from girginosvm.core.errors import ErrorInfo, Problem
from girginosvm.features.backup.vm_restore.request import as_remarks
from girginosvm.features.backup.vm_summary.backups import BackupSubject
from girginosvm.features.backup.vm_summary.sentence import summarize
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.network.firewall.rules import PRESETS
from girginosvm.features.network.network.reservations import reserved_in
from girginosvm.features.network.network.service import check_requested_address
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.transfer.vm_import.fields import ImportChoices
from girginosvm.features.transfer.vm_import.firewall_and_protection import Safety
from girginosvm.features.transfer.vm_import.interfaces import NewInterface, plan_interfaces, source_nics
from girginosvm.features.transfer.vm_import.kept_settings import link_remarks
from girginosvm.features.transfer.vm_import.plan import Hardware, choose_node, choose_pools, plan_hardware
from girginosvm.features.transfer.vm_import.responses import ImportPreview, PlannedDisk, PlannedInterface
from girginosvm.features.transfer.vm_import.task import ImportOrigin
from girginosvm.features.vm.vm.rows import check_name_free
from girginosvm.state.reader import Reader

_AS_DEFAULTS: Final = Safety()


def preview_import(
    reader: Reader,
    source: DescribedVm,
    choices: ImportChoices,
    origin: ImportOrigin,
    pool_map: Sequence[str] = (),
    *,
    safety: Safety = _AS_DEFAULTS,
    is_alone: bool = True,
) -> ImportPreview:
    """A preview that is refused still describes the source, so that the user can choose better."""
    hardware, kept = plan_hardware(source, choices, choose_pools(reader, source, pool_map, choices.pool)), source.kept
    nics: list[NewInterface] = []
    node, refused = "", None
    try:
        nics = plan_interfaces(reader, source, choices, is_alone=is_alone)
        check_name_free(reader, choices.project, choices.name)
        for nic in nics:
            _check_addresses(reader, nic)
        placement = choose_node(
            reader,
            choices,
            hardware,
            nics,
            origin,
            kept.tags,
            lambda request, spaces: nodes.require_placed(nodes.preview_placement(reader, request, spaces, {})),
        )
        node = nodes.node_name(reader, placement.node)
    except Problem as problem:
        refused = ErrorInfo(problem.code, problem.detail, problem.detail_message)
    options = hardware.options
    of_nics = (remark for nic in nics for remark in (*nic.remarks(), *link_remarks(kept, nic)))
    disks = _disks(reader, source, hardware)
    summary = summarize(
        reader,
        project=choices.project,
        node=node,
        pools=(disk.pool for disk in disks),
        networks=(nic.network.name for nic in nics),
        firewall=PRESETS[safety.preset(reader, choices.project, nics)],
        protect=safety.is_protected(reader, choices.project),
        is_protected=False,
        backups=BackupSubject(choices.project, kept.tags),
    )
    return ImportPreview(
        summary=None if refused else summary,
        name=choices.name,
        source_name=source.name,
        platform=source.platform,
        is_running=source.is_running,
        node=node,
        vcpu=hardware.vcpu,
        memory_bytes=hardware.memory_bytes,
        firmware=hardware.firmware,
        secure_boot=options.secure_boot,
        tpm=options.tpm,
        os=options.os,
        disk_bus=options.disk_bus,
        nic_model=options.nic_model,
        installs_drivers=hardware.installs_drivers,
        disks=disks,
        interfaces=_interfaces(source, nics),
        remarks=as_remarks((*hardware.remarks, *of_nics)),
        kept=kept,
        refused=refused,
    )


def _disks(reader: Reader, source: DescribedVm, hardware: Hardware) -> list[PlannedDisk]:
    storages, pools = dict(enumerate(source.disk_storages)), [get_pool(reader, pool) for pool in hardware.disk_pools]
    return [
        PlannedDisk(n, disk.name, disk.format, hardware.disk_sizes[n], storages.get(n, ""), pools[n].name)
        for n, disk in enumerate(source.disks)
    ]


def _check_addresses(reader: Reader, nic: NewInterface) -> None:
    """The import ends the reservations that were made for the source itself."""
    own = [each.address for each in reserved_in(reader, nic.network.id) if nic.mac and each.mac == nic.mac]
    for address in nic.addresses:
        if ":" not in address and address not in own:
            check_requested_address(reader, nic.network, address)


def _interfaces(source: SourceVm, nics: list[NewInterface]) -> list[PlannedInterface]:
    shown = [
        PlannedInterface(number=number, source_network=nic.network, mac=nic.mac, addresses=nic.addresses)
        for number, nic in enumerate(source_nics(source))
    ]
    for nic in nics:
        shown[nic.number] = replace(shown[nic.number], network=nic.network.name, mac=nic.mac, addresses=nic.addresses)
    return shown
