"""Declares the request for a new VM, and derives its hardware, both for `vm create` and for its preview."""

from __future__ import annotations

from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.fields import Name, NameOrId, field
from girginosvm.core.host.host_types import Limits
from girginosvm.core.parsing.ssh_keys import KEY_HELP, KEY_PATTERN, MAX_KEYS
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.cluster.node.placement_types import PlacementRequest
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.allocation import Demand
from girginosvm.features.cluster.processor.compatibility import ProcessorSettings
from girginosvm.features.network.network import service as networks
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.image.records import Image
from girginosvm.features.storage.image.windows_drivers import find_driver_iso
from girginosvm.features.vm.hardware.plan_service import get_plan
from girginosvm.features.vm.order import locations
from girginosvm.features.vm.order.fields import ExtraAddresses, ExtraBackups, ExtraDisk, ExtraTraffic
from girginosvm.features.vm.passthrough.allocation import with_new_devices
from girginosvm.features.vm.passthrough.service import devices_of_plan
from girginosvm.features.vm.placement_rule.selection import NewVm
from girginosvm.features.vm.placement_rule.service import with_rules_for_new
from girginosvm.features.vm.vm.options import VmOptions, platform_of
from girginosvm.features.vm.vm.requirements import require_uefi, with_processor, with_requirements
from girginosvm.features.vm.vm.service import disk_bytes
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

DEFAULT_VCPUS: Final = 1
DEFAULT_MEMORY_MB: Final = 1024
_ISO_DISK_GB: Final = 32  # an ISO image does not say how much its system needs
GROUP_PATTERN = r"^([A-Za-z0-9][A-Za-z0-9_.:-]{0,62})?$"
GROUP_PATTERN_HELP = "letters, digits and _ . : -, beginning with a letter or digit, at most 63 characters"
Tag = Annotated[
    str,
    field(
        "",
        pattern=r"^[A-Za-z0-9][A-Za-z0-9_.:-]{0,39}$",
        pattern_help="letters, digits and _ . : -, beginning with a letter or digit, at most 40 characters",
    ),
]
# One value may be a whole authorized_keys file. The log has one key in each value.
SshKey = Annotated[str, field("", pattern_help=KEY_HELP, pattern=KEY_PATTERN, max_length=64 * 1024)]
# This limits the encrypted user-data, which is a third longer than the plain text.
_MAX_USER_DATA_CHARS = 160 * 1024


class NewVmFields(Command, frozen=True, kw_only=True):
    """The fields of a request for a new VM."""

    name: Annotated[
        Name, field("Name of the VM, and host name of the guest. Unique within the project.", form={"group": "what"})
    ]
    image: Annotated[NameOrId, field("Image to create the VM from.", resource="image", form={"group": "what"})]
    plan: Annotated[
        str,
        field(
            "Plan that sets vCPUs, memory, disk and limits; vds-* plans have dedicated cores.",
            resource="plan",
            max_length=63,
            since=2,
            form={"group": "size"},
        ),
    ] = ""
    vcpu: Annotated[int, field("Number of virtual CPUs.", ge=1, le=512, form={"group": "size"})] = DEFAULT_VCPUS
    memory_mb: Annotated[
        int, field("Memory size.", ge=64, le=16 * 1024 * 1024, flag="memory", unit="MiB", form={"group": "size"})
    ] = DEFAULT_MEMORY_MB
    disk_gb: Annotated[
        int,
        field(
            "Size of the first disk; 0: the smallest that the image allows.",
            ge=0,
            le=65536,
            flag="disk",
            unit="GiB",
            form={"group": "size"},
        ),
    ] = 0
    network: Annotated[
        str,
        field(
            "Network of the first interface; empty: the default.",
            resource="network",
            max_length=63,
            form={"group": "network"},
        ),
    ] = ""
    address: Annotated[
        str,
        field(
            "IPv4 address of the first interface; empty: the next free one.", max_length=15, form={"group": "network"}
        ),
    ] = ""
    address6: Annotated[
        str,
        field("Its IPv6 address or /64; empty: the next free one.", max_length=49, since=2, form={"group": "network"}),
    ] = ""
    mac: Annotated[
        str, field("Its MAC address; empty: a generated one.", max_length=32, since=3, form={"group": "network"})
    ] = ""
    firewall: Annotated[
        Literal["auto", "open", "web", "db", "ssh-only", "locked"],
        field(
            "Preset of the firewall; auto: the default preset, or else the preset of the network.",
            since=2,
            form={"group": "network"},
        ),
    ] = "auto"
    pool: Annotated[
        str,
        field(
            "Storage pool for the first disk; empty: the default.",
            resource="pool",
            max_length=63,
            form={"group": "size"},
        ),
    ] = ""
    full_copy: Annotated[
        bool,
        field(
            "Copy the whole image, so that the disk does not depend on the image. Default: a linked clone; on "
            "LVM always a copy.",
            form={"group": "size"},
        ),
    ] = False
    firmware: Annotated[
        Literal["auto", "bios", "uefi"], field("Firmware; auto: the one that the image needs.", form={"group": "what"})
    ] = "auto"
    secure_boot: Annotated[bool, field("Use UEFI, and boot only signed systems.", since=2, form={"group": "what"})] = (
        False
    )
    tpm: Annotated[bool, field("Add a virtual TPM 2.0.", since=2, form={"group": "what"})] = False
    os: Annotated[
        Literal["auto", "linux", "windows"],
        field("Operating system of the guest; auto: as set for the image.", since=3, form={"group": "devices"}),
    ] = "auto"
    disk_bus: Annotated[
        Literal["auto", "virtio", "sata"],
        field("Disk bus; sata needs no virtio driver; auto: as set for the image.", since=3, form={"group": "devices"}),
    ] = "auto"
    nic_model: Annotated[
        Literal["auto", "virtio", "e1000e"],
        field(
            "Interface model; e1000e needs no virtio driver; auto: as set for the image.",
            since=3,
            form={"group": "devices"},
        ),
    ] = "auto"
    second_iso: Annotated[
        Annotated[str, msgspec.Meta(max_length=63)] | None,
        field(
            'ISO image in a second drive; "": none. Windows gets virtio-win by default, if that exists.',
            resource="image",
            since=3,
            form={"group": "devices"},
        ),
    ] = None
    cpu_model: Annotated[
        str,
        field(
            "Processor of the guest: host, or a model of `node list --cpu-models`; empty: the cluster's default.",
            max_length=63,
            since=3,
            form={"group": "size"},
        ),
    ] = ""
    nested: Annotated[
        bool | None,
        field(
            "Nested virtualization: the guest can run VMs of its own. Default: the setting of the plan; without "
            "one, off in a new cluster.",
            since=5,
            form={"group": "size"},
        ),
    ] = None
    ssh_keys: Annotated[
        tuple[SshKey, ...],
        field(
            "SSH public keys for logging in to the guest, in the format of an authorized_keys file.",
            max_length=MAX_KEYS,
            flag="ssh-key",
            form={"group": "guest"},
        ),
    ] = ()
    password: Annotated[  # the preflight check replaces it by its hash
        str,
        field(
            "Password of root or Administrator, for the console. Whether SSH accepts it is up to the guest.",
            max_length=256,
            secret="seal",
            since=3,
            form={"group": "guest", "hint": "root-password"},
        ),
    ] = ""
    user_data: Annotated[
        str,
        field(
            "cloud-init user-data: #cloud-config, a script, or another format of cloud-init.",
            max_length=_MAX_USER_DATA_CHARS,
            secret="seal",
            file="user-data",
            form={"group": "guest"},
        ),
    ] = ""
    protect: Annotated[
        bool | None,
        field(
            "Restart the VM on another node if its host fails. Local disks get a copy there.",
            since=5,
            form={"group": "place"},
        ),
    ] = None
    start: Annotated[bool, field("Start the VM after creating it.", form={"group": "what"})] = True
    project: Annotated[str, field("Project that the VM belongs to.", max_length=63, form={"group": "notes"})] = (
        "default"
    )
    tags: Annotated[
        tuple[Tag, ...],
        field(
            "Tags for searching and filtering.",
            max_length=32,
            flag="tag",
            separated=True,
            unique=True,
            form={"group": "notes"},
        ),
    ] = ()
    notes: Annotated[str, field("Notes, as free text.", max_length=4000, form={"group": "notes"})] = ""
    external_id: Annotated[
        str, field("ID of the VM in another system, such as billing.", max_length=100, form={"group": "notes"})
    ] = ""
    node: Annotated[
        str,
        field(
            "Node to create the VM on; empty: the cluster chooses one.",
            resource="node",
            max_length=63,
            form={"group": "place"},
        ),
    ] = ""
    location: Annotated[
        str,
        field(
            "Tag of the nodes to run on; empty: any location of the plan.",
            max_length=40,
            since=4,
            form={"group": "place"},
        ),
    ] = ""
    anti_affinity: Annotated[
        str,
        field(
            "Anti-affinity group: its VMs run on different nodes, and in different failure domains where possible.",
            pattern=GROUP_PATTERN,
            pattern_help=GROUP_PATTERN_HELP,
            form={"group": "place"},
        ),
    ] = ""
    anti_affinity_soft: Annotated[
        bool, field("Allow several VMs of the group on one node if no other node is suitable.", form={"group": "place"})
    ] = False
    extra_addresses: Annotated[
        ExtraAddresses, field("IPv4 addresses beyond those of the plan.", since=4, form={"group": "order"})
    ] = 0
    extra_disk_gb: Annotated[
        ExtraDisk,
        field(
            "Space that is added to the first disk.", flag="extra-disk", unit="GiB", since=4, form={"group": "order"}
        ),
    ] = 0
    extra_traffic_gb: Annotated[
        ExtraTraffic,
        field(
            "Monthly traffic beyond that of the plan.",
            flag="extra-traffic",
            unit="GiB",
            since=4,
            form={"group": "order"},
        ),
    ] = 0
    extra_backups: Annotated[
        ExtraBackups, field("On-demand backups beyond those that the plan includes.", since=4, form={"group": "order"})
    ] = 0


class NewHardware(msgspec.Struct, frozen=True, kw_only=True):
    """The size, firmware and options that a new VM gets. ``demand`` is None unless it has dedicated cores."""

    vcpu: int
    memory_bytes: int
    disk_bytes: int
    firmware: str
    options: VmOptions
    demand: Demand | None
    processor: ProcessorSettings


def new_hardware(db: Reader | Tx, request: NewVmFields, image: Image) -> NewHardware:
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
    ).with_nesting(request.nested, plan.nesting if plan else None)
    if options.os == "windows" and request.second_iso is None:
        options = msgspec.structs.replace(options, second_iso=find_driver_iso(db, request.project))
    usual = image.firmware or ("uefi" if request.secure_boot else "bios")
    firmware = usual if request.firmware == "auto" else request.firmware
    require_uefi(firmware, options)
    usual_bytes = disk_bytes(disk_gb or _ISO_DISK_GB, 1) if is_iso else disk_bytes(disk_gb, images.min_disk_gb(image))
    return NewHardware(
        vcpu=(plan or request).vcpu,
        memory_bytes=(plan or request).memory_mb * MIB,
        disk_bytes=usual_bytes + request.extra_disk_gb * GIB,
        firmware=firmware,
        options=options,
        demand=plan.demand if plan else None,
        processor=ProcessorSettings(cpu_model=processors.find_model(db, request.cpu_model or processors.DEFAULT_MODEL)),
    )


def placement_request(db: Reader | Tx, request: NewVmFields, hardware: NewHardware, pool_name: str) -> PlacementRequest:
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
    locations.require_choosable(db, request.plan, request.location, node=request.node)
    needs = locations.within(db, needs, locations.allowed_locations(db, request.plan, request.location))
    needs = with_new_devices(db, needs, devices_of_plan(db, request.plan))
    needs = with_rules_for_new(db, needs, NewVm(request.project, request.tags, request.plan))
    return with_processor(db, with_requirements(db, needs, hardware.options, hardware.demand), hardware.processor)
