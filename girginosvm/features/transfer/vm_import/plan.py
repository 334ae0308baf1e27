"""Derives the hardware and the place of an imported VM, both for the import and for its preview."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import SourceVm
from girginosvm.core.errors import Invalid, NotFound, Problem
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement_types import PlacementRequest, PlacementResult, PoolSpace
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.compatibility import ProcessorSettings
from girginosvm.features.network.network import service as networks
from girginosvm.features.storage.pool.records import find_pool, find_pool_by_name
from girginosvm.features.storage.pool.space import with_space
from girginosvm.features.transfer.vm_import.fields import ImportChoices, parse_map
from girginosvm.features.transfer.vm_import.interfaces import NewInterface
from girginosvm.features.transfer.vm_import.task import ImportOrigin
from girginosvm.features.vm.hardware.disks import MAX_DISKS
from girginosvm.features.vm.placement_rule.selection import NewVm
from girginosvm.features.vm.placement_rule.service import with_rules_for_new
from girginosvm.features.vm.vm.new_hardware import DEFAULT_MEMORY_MB, DEFAULT_VCPUS
from girginosvm.features.vm.vm.options import VmOptions
from girginosvm.features.vm.vm.requirements import require_uefi, with_processor, with_requirements
from girginosvm.features.vm.vm.service import disk_bytes
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

# The bounds of `vm create`.
_MAX_VCPUS: Final = 512
_MEMORY_MB: Final = range(64, 16 * 1024 * 1024 + 1)
_MAX_DISK_BYTES: Final = 65536 * GIB


class Hardware(msgspec.Struct, frozen=True, kw_only=True):
    """What the VM gets. Bus and model in ``options`` are those for which the guest needs no new driver."""

    vcpu: int
    memory_bytes: int
    firmware: str
    disk_sizes: tuple[int, ...]
    disk_pools: tuple[str, ...]
    options: VmOptions
    installs_drivers: bool
    remarks: tuple[Message, ...]


def plan_hardware(
    source: SourceVm, choices: ImportChoices, pools: Sequence[str] = (), *, is_first_version: bool = False
) -> Hardware:
    """Return the hardware of the source with the user's changes. Raises Invalid if no VM can have it.

    ``pools`` has the pool of each disk, unless all go to the same. ``is_first_version`` is about the log entry."""
    vcpu = choices.vcpu or source.vcpu or DEFAULT_VCPUS
    memory_mb = choices.memory_mb or -(-source.memory_bytes // MIB) or DEFAULT_MEMORY_MB
    if not 0 < vcpu <= _MAX_VCPUS or memory_mb not in _MEMORY_MB:
        detail = phrase("a VM has 1 to 512 vCPUs and 64 MiB to 16 TiB of memory; choose with --vcpu and --memory")
        raise Invalid("import-unsupported", detail)
    sizes = [disk.size_bytes for disk in source.disks]
    if not 0 < len(sizes) <= MAX_DISKS or not all(0 < size <= _MAX_DISK_BYTES for size in sizes):
        detail = phrase("a source needs 1 to {count} disks, none of them empty or above 64 TiB", count=MAX_DISKS)
        raise Invalid("import-unsupported", detail)
    firmware = source.firmware if choices.firmware == "auto" else choices.firmware
    options = _options(source, choices, firmware)
    require_uefi(firmware, options)
    return Hardware(
        vcpu=vcpu,
        memory_bytes=memory_mb * MIB,
        firmware=firmware,
        disk_sizes=tuple(disk_bytes(0 if n else choices.disk_gb, -(-size // GIB)) for n, size in enumerate(sizes)),
        disk_pools=tuple(pools) or (choices.pool,) * len(sizes),
        options=options,
        installs_drivers=choices.disk_bus == "auto" and not source.has_virtio_disk,
        remarks=(*source.remarks, *_remarks(source, choices, is_first_version)),
    )


def _options(source: SourceVm, choices: ImportChoices, firmware: str) -> VmOptions:
    """As for a converted VM, cloud-init must not take the guest for a new one, and replace its users and keys."""
    has_secure_boot = source.has_secure_boot and firmware == "uefi"
    bus, model = choices.disk_bus, choices.nic_model
    if model == "auto":
        model = "virtio" if source.has_virtio_nic or bus == "virtio" else "e1000e"
    if bus == "auto":
        bus = "virtio" if source.has_virtio_disk else "sata"
    return VmOptions(
        secure_boot=has_secure_boot if choices.secure_boot is None else choices.secure_boot,
        tpm=source.has_tpm if choices.tpm is None else choices.tpm,
        os=source.os if choices.os == "auto" else choices.os,
        disk_bus=bus,
        nic_model=model,
        network_only=True,
        was_adopted=True,
        has_seed_last=True,
    )


def _remarks(source: SourceVm, choices: ImportChoices, is_first_version: bool) -> Iterator[Message]:
    if not (source.memory_bytes or choices.memory_mb):
        yield phrase("the source does not say how much memory it needs, so the VM gets 1 GiB")
    if source.platform == "file" and choices.os == "auto":
        yield phrase("disk files do not name their system; give --os windows if it is Windows")
    if source.has_tpm:
        yield phrase("the keys in the TPM stay behind; suspend BitLocker first, or have the recovery key ready")
    if source.firmware == "uefi" and not is_first_version:
        yield phrase("UEFI boot entries and enrolled keys stay behind; the import looks for the boot loader")
    elif source.firmware == "uefi":
        yield phrase("UEFI boot entries stay behind; the guest has to start from EFI/BOOT/BOOTX64.EFI")
    if len(source.disks) > 1:
        yield phrase("the disks may get other device names; the guest should mount them by UUID or label")


def choose_pools(db: Reader, source: DescribedVm, pairs: Sequence[str], default: str) -> tuple[str, ...]:
    """Return the ID of each disk's pool, or nothing if no storage is mapped. Raises Invalid or NotFound."""
    pools = {}
    for storage, name in parse_map("pools", pairs, source.disk_storages).items():
        if (pool := find_pool_by_name(db, name) or find_pool(db, name)) is None:
            detail = phrase("{resource} {value} does not exist", resource="pool", value=repr(name))
            raise NotFound("pool-missing", detail, hint="girginosvm storage pool list")
        pools[storage] = pool.id
    return tuple(pools.get(storage.casefold(), default) for storage in source.disk_storages) if pools else ()


def default_processor(db: Reader | Tx) -> ProcessorSettings:
    """Return the processor of a new VM."""
    return ProcessorSettings(cpu_model=processors.find_model(db, processors.DEFAULT_MODEL))


def choose_node(
    db: Reader | Tx,
    choices: ImportChoices,
    hardware: Hardware,
    interfaces: Sequence[NewInterface],
    origin: ImportOrigin,
    tags: Sequence[str],
    place: Callable[[PlacementRequest, dict[str, PoolSpace]], PlacementResult],
) -> PlacementResult:
    """Return the result of ``place``. The node that has the files comes first, since they need not be sent then."""
    if choices.node:
        nodes.get_node(db, choices.node)
    request = PlacementRequest(
        memory_bytes=hardware.memory_bytes,
        disk_bytes=0,
        pool="",
        firmware=hardware.firmware,
        node=choices.node,
        excluded=networks.nodes_to_avoid(db, [nic.network.id for nic in interfaces], named=choices.node),
    )
    request = with_processor(db, with_requirements(db, request, hardware.options, None), default_processor(db))
    request = with_rules_for_new(db, request, NewVm(choices.project, tags))
    needs = dict.fromkeys(hardware.disk_pools, 0)
    for pool, size_bytes in zip(hardware.disk_pools, hardware.disk_sizes, strict=True):
        needs[pool] += size_bytes
    request, spaces = with_space(db, request, needs)
    if origin.files and not choices.node and origin.holder not in request.unwanted:
        with contextlib.suppress(Problem):
            return place(replace(request, node=origin.holder), spaces)
    return place(request, spaces)
