"""Answers of the REST API about VMs."""

from typing import Literal

import msgspec

from girginosvm.core.errors import ErrorInfo
from girginosvm.core.host.host_types import DiskBus, GuestOs, Limits, NicModel
from girginosvm.core.host.tuning_types import Pinning
from girginosvm.core.texts.messages import Message
from girginosvm.features.cluster.operation.responses import Operation
from girginosvm.features.replication.protection.wish_status import VmProtection
from girginosvm.features.storage.pool_encryption.clear_text import VmEncryption
from girginosvm.features.vm.start_order.records import StartWait


class Disk(msgspec.Struct, frozen=True):
    """A disk of a VM. ``backup``: backups of the VM have it."""

    number: int
    path: str
    pool: str
    size_gb: int
    format: str
    image: str
    full_copy: bool
    backup: bool = True


class Nic(msgspec.Struct, frozen=True):
    """A network interface of a VM. ``vlans``: those that it carries with their tags."""

    number: int
    mac: str
    network: str
    bridge: str
    address: str
    tap: str
    address6: str = ""
    secondary_addresses: tuple[str, ...] = ()
    connected: bool = True
    vlans: str = ""


class Pending(msgspec.Struct, frozen=True, kw_only=True):
    """A request that has not been carried out yet. ``waits_for``: the VM's node, if it is unreachable; empty: the
    request is in progress. ``expires_at``: the request is cancelled if the node is not back by then; null: it does not
    expire."""

    request: Literal["create", "start", "shutdown", "power-off", "reboot", "reset", "destroy"]
    since: str | None
    waits_for: str
    expires_at: str | None


class Vm(msgspec.Struct, frozen=True, kw_only=True):
    """A VM. ``desired``: the power state that users requested. ``state``: the state that its node last reported.
    A node that is cut off from the cluster asks its host for its own VMs. Their state can then also be `frozen`, with
    ``frozen_since``, or `unknown`.
    ``heard``: whether ``state`` is current; false: it is the last known state, because the VM's node is unreachable or
    the node that answers is cut off from the cluster. ``pending``: a request that has not been carried out yet.
    ``start_wait``: only while its start order holds it back. ``waits_for_storage``: only while its guest has a disk in
    a shared pool that is full, or that its node does not reach.

    ``restart_needed``: the guest gets a change only with a reboot by girginosvm, or at its next start.
    ``restart_changes`` names these changes: vcpu, memory, firmware, processor, disks, iso (also the boot order), nics,
    second_iso, os, disk_bus, nic_model, boot_disks, smbios_uuid, nested.
    ``nested``: whether it gets nested virtualization at its next start; null for an adopted or unmanaged VM.
    ``running_vcpu`` and ``running_memory_mb``: what the guest has until then; null if that is ``vcpu`` or
    ``memory_mb``. ``networks``: those of all its interfaces; only in lists, since a single VM has ``nics``."""

    id: str
    name: str
    project: str
    customer: str = ""
    suspended: bool = False
    state: str
    state_reason: str
    desired: str
    pending: Pending | None
    heard: bool
    node: str
    vcpu: int
    memory_mb: int
    restart_needed: bool
    restart_changes: list[str] = []
    running_vcpu: int | None = None
    running_memory_mb: int | None = None
    disk_gb: int
    addresses: list[str]
    macs: list[str]
    network: str
    tags: list[str]
    external_id: str
    image: str
    firmware: str
    plan: str = ""
    nested: bool | None = None
    acceleration: str
    agent: bool
    ours: bool
    generation: int
    problem: ErrorInfo | None
    created_at: str | None
    networks: list[str] | msgspec.UnsetType = msgspec.UNSET
    frozen_since: str | msgspec.UnsetType = msgspec.UNSET
    start_wait: StartWait | msgspec.UnsetType = msgspec.UNSET
    waits_for_storage: bool | msgspec.UnsetType = msgspec.UNSET


class PlacementReason(msgspec.Struct, frozen=True):
    """The result for one node. ``node`` is empty if ``text`` counts several nodes. ``word`` and ``values``: code and
    values of the message, for translation; empty if there is no code."""

    node: str
    text: str
    word: str = ""
    values: dict[str, str | int] = {}


class Placement(msgspec.Struct, frozen=True, kw_only=True):
    """Why a VM is on its node: the result for each node when the VM was placed, the chosen node first."""

    node: str
    generation: int
    at: str
    reasons: list[PlacementReason]


class SuspensionInfo(msgspec.Struct, frozen=True, kw_only=True):
    """Why a VM is kept off. ``scope``: `vm`, or `customer` if only that is suspended. ``resumes``: the VM is started
    when the suspension ends."""

    scope: Literal["vm", "customer"]
    reason: str
    since: str
    resumes: bool


class VmDetail(Vm, frozen=True, kw_only=True):
    """A VM with its disks, network interfaces, placement and latest operations. ``pinning``: its dedicated cores.
    ``cpu_model`` and ``machine_type``: what it gets at its next start; empty until its node has reported them.
    ``snapshots``: how many it has. ``start_after``: the names of the VMs that it starts after.
    ``protect``: the VM is to restart on another node if its host fails; ``protection`` says whether it would.
    ``boot_disks``, ``disk_serials`` and ``smbios_uuid``: as `vm set` takes them; empty for the defaults."""

    disks: list[Disk]
    nics: list[Nic]
    limits: Limits
    iso: str
    boot: Literal["disk", "iso"]
    secure_boot: bool
    tpm: bool
    os: GuestOs = "linux"
    disk_bus: DiskBus = "virtio"
    nic_model: NicModel = "virtio"
    second_iso: str = ""
    boot_disks: str = ""
    disk_serials: tuple[str, ...] = ()
    smbios_uuid: str = ""
    cpu_model: str = ""
    machine_type: str = ""
    pinning: Pinning | None
    adopted: bool
    snapshots: int = 0
    ssh_keys: list[str]
    notes: str
    anti_affinity: str
    anti_affinity_soft: bool
    delete_protection: bool = False
    protect: bool = False
    protection: VmProtection | None = None
    encryption: VmEncryption | None = None
    start_after: list[str] = []
    suspension: SuspensionInfo | None = None
    placement: Placement | None
    operations: list[Operation]


class Vms(msgspec.Struct, frozen=True):
    """A page of VMs. If the request selects VMs, ``selection`` says in words which, and ``selected_vms`` counts them
    on all pages, without regard to the filter."""

    items: list[Vm]
    next: str
    applied_index: int
    selection: str | msgspec.UnsetType = msgspec.UNSET
    selection_said: Message | msgspec.UnsetType = msgspec.UNSET
    selected_vms: int | msgspec.UnsetType = msgspec.UNSET
