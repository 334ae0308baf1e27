"""Derives the hardware of a new VM from its request, plan and image, both for `vm create` and for its preview."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from girginosvm.core.host.host_types import Limits
from girginosvm.core.parsing.units import MIB
from girginosvm.features.cluster.node.placement_types import PlacementRequest
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.allocation import Demand
from girginosvm.features.cluster.processor.compatibility import ProcessorSettings
from girginosvm.features.network.network import service as networks
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.image.records import Image
from girginosvm.features.storage.image.windows_drivers import find_driver_iso
from girginosvm.features.vm.hardware.plan_service import get_plan
from girginosvm.features.vm.vm.options import VmOptions, platform_of
from girginosvm.features.vm.vm.requirements import require_uefi, with_processor, with_requirements
from girginosvm.features.vm.vm.service import disk_bytes
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

if TYPE_CHECKING:
    from girginosvm.features.vm.vm.commands import CreateVm

DEFAULT_VCPUS: Final = 1
DEFAULT_MEMORY_MB: Final = 1024
_ISO_DISK_GB: Final = 32  # an ISO image does not say how much its system needs


class NewHardware(msgspec.Struct, frozen=True, kw_only=True):
    """The size, firmware and options that a new VM gets. ``demand`` is None unless it has dedicated cores."""

    vcpu: int
    memory_bytes: int
    disk_bytes: int
    firmware: str
    options: VmOptions
    demand: Demand | None
    processor: ProcessorSettings


def new_hardware(db: Reader | Tx, request: CreateVm, image: Image) -> NewHardware:
    """Return the hardware that a new VM gets. Raises Invalid if the request contradicts its plan or its image."""
    plan = get_plan(db, request.plan) if request.plan else None
    if plan:
        plan.require_size(
            vcpu=None if request.vcpu == DEFAULT_VCPUS else request.vcpu,
            memory_mb=None if request.memory_mb == DEFAULT_MEMORY_MB else request.memory_mb,
        )
    is_iso, disk_gb = image.is_iso, request.disk_gb or (plan.disk_gb if plan else 0)
    options = VmOptions(
        limits=plan.limits if plan else Limits(),
        iso=request.image if is_iso else "",  # the empty disk cannot boot, so the firmware uses the drive
        plan=request.plan,
        secure_boot=request.secure_boot,
        tpm=request.tpm,
        second_iso=request.second_iso or "",
        **platform_of(image) | platform_of(request),
    )
    if options.os == "windows" and request.second_iso is None:
        options = msgspec.structs.replace(options, second_iso=find_driver_iso(db, request.project))
    usual = image.firmware or ("uefi" if request.secure_boot else "bios")
    firmware = usual if request.firmware == "auto" else request.firmware
    require_uefi(firmware, options)
    return NewHardware(
        vcpu=(plan or request).vcpu,
        memory_bytes=(plan or request).memory_mb * MIB,
        disk_bytes=disk_bytes(disk_gb or _ISO_DISK_GB, 1) if is_iso else disk_bytes(disk_gb, images.min_disk_gb(image)),
        firmware=firmware,
        options=options,
        demand=plan.demand if plan else None,
        processor=ProcessorSettings(cpu_model=processors.find_model(db, request.cpu_model or processors.DEFAULT_MODEL)),
    )


def placement_request(db: Reader | Tx, request: CreateVm, hardware: NewHardware, pool_name: str) -> PlacementRequest:
    """Return what a new VM needs of a node, as a request for placement."""
    needs = PlacementRequest(
        memory_bytes=hardware.memory_bytes,
        disk_bytes=hardware.disk_bytes,
        pool=pool_name,
        firmware=hardware.firmware,
        node=request.node,
        group=request.anti_affinity,
        required=not request.anti_affinity_soft,
        excluded=networks.nodes_to_avoid(db, [request.network], named=request.node),
    )
    return with_processor(db, with_requirements(db, needs, hardware.options, hardware.demand), hardware.processor)
