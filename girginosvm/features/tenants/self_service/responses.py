"""The answers of the tenant routes. They name no node, pool, path, operator or other customer."""

from typing import Literal

import msgspec

from girginosvm.core.errors import ErrorInfo
from girginosvm.core.host.network_types import Verdict
from girginosvm.core.texts.messages import Message
from girginosvm.features.network.firewall.rules import FirewallRule

VmState = Literal[
    "building", "starting", "running", "stopping", "stopped", "paused", "hibernated", "failed", "deleting", "unknown"
]
ActorKind = Literal["tenant", "provider", "system"]


class Accepted(msgspec.Struct, frozen=True):
    """The request was accepted. ``operation`` ends when it has been carried out; empty: it is done already."""

    vm: str
    operation: str = ""


class Operation(msgspec.Struct, frozen=True, kw_only=True):
    """A change of a VM that takes time. ``title_said``: code and values of ``title``, for translation. ``progress``:
    percent, if it is known. ``actor``: the user or token, if a tenant has requested it."""

    id: str
    kind: str
    title: str
    title_said: Message
    vm: str
    vm_name: str
    state: Literal["running", "done", "failed"]
    progress: int | None
    problem: ErrorInfo | None
    actor_kind: ActorKind
    actor: str
    created_at: str
    finished_at: str | None


class Operations(msgspec.Struct, frozen=True):
    """A page of operations, the newest first."""

    items: list[Operation]
    next: str


class Event(msgspec.Struct, frozen=True, kw_only=True):
    """Something that has happened to a VM. ``text_said``: code and values of ``text``, for translation."""

    id: str
    at: str
    kind: str
    vm: str
    vm_name: str
    text: str
    text_said: Message
    actor_kind: ActorKind
    actor: str


class Events(msgspec.Struct, frozen=True):
    """A page of events, the newest first."""

    items: list[Event]
    next: str


class Vm(msgspec.Struct, frozen=True, kw_only=True):
    """A VM. ``suspended``: the provider keeps it off. ``iso``: the rescue system in its drive. ``restart_needed``: a
    change takes effect with the next reboot. ``agent``: its guest agent runs, which sets passwords and SSH keys.
    ``operation``: what is being done to it."""

    id: str
    name: str
    project: str
    state: VmState
    suspended: bool
    suspension_reason: str
    plan: str
    vcpu: int
    memory_mb: int
    disk_gb: int
    image: str
    iso: str
    addresses: list[str]
    agent: bool
    restart_needed: bool
    operation: Operation | None
    created_at: str


class Vms(msgspec.Struct, frozen=True):
    """A page of VMs, by name."""

    items: list[Vm]
    next: str


class Disk(msgspec.Struct, frozen=True):
    """A disk of a VM."""

    number: int
    size_gb: int


class Interface(msgspec.Struct, frozen=True, kw_only=True):
    """A network interface of a VM, with what its guest needs for a static configuration."""

    number: int
    network: str
    is_vpc: bool
    mac: str
    address: str
    cidr: str
    gateway: str
    address6: str
    gateway6: str
    secondary_addresses: tuple[str, ...]


class Contents(msgspec.Struct, frozen=True, kw_only=True):
    """What a VM includes: IPv4 addresses, GiB of its first disk (0: no size is stated), bytes of traffic for each month
    (null: no limit), snapshots, backups on request, and whether the provider backs it up by a schedule."""

    addresses: int
    disk_gb: int
    traffic_bytes: int | None
    snapshots: int
    backups: int
    scheduled_backups: bool


class Extras(msgspec.Struct, frozen=True, kw_only=True):
    """What was ordered for a VM beyond its plan."""

    addresses: int
    disk_gb: int
    traffic_gb: int
    backups: int


class VmDetail(Vm, frozen=True, kw_only=True):
    """A VM with its disks and interfaces. ``plan_disk_gb``: the size to which its first disk may be enlarged.
    ``location``: empty if it has none, or runs elsewhere. ``included`` has its plan and its ``extras`` together.
    ``self_service``: tenants may resize and delete it. ``ssh_command`` leads into it; empty if none is known to.
    ``firewall``: the name of a preset, or custom. ``protected``: it restarts on another host if its own fails."""

    disks: list[Disk]
    interfaces: list[Interface]
    plan_disk_gb: int
    supports_snapshots: bool
    location: str
    included: Contents
    extras: Extras
    self_service: bool
    ssh_command: str = ""
    firewall: str = "open"
    accepts_connections: bool = True
    protected: bool = False


class NewVm(msgspec.Struct, frozen=True, kw_only=True):
    """What a new VM gets. ``firewall``: its preset, unless the request names one. ``protect``: it is meant to restart
    on another host if its own fails. ``backup_schedule``: how often the provider backs it up; empty: never."""

    network: str
    firewall: str
    can_choose_firewall: bool
    protect: bool
    backup_schedule: str


class Snapshot(msgspec.Struct, frozen=True, kw_only=True):
    """A state of the disks to which the VM can return. ``scheduled``: a schedule of the provider has made it."""

    id: str
    name: str
    note: str
    scheduled: bool
    created_at: str


class Snapshots(msgspec.Struct, frozen=True):
    """The snapshots of a VM, the oldest first, and how many it may have beside those of a schedule."""

    items: list[Snapshot]
    limit: int


class Backup(msgspec.Struct, frozen=True, kw_only=True):
    """A copy of the disks of a VM in another place. ``automatic``: the provider makes and deletes it by a schedule.

    ``excluded_disks``: the numbers of the disks that it has left out."""

    id: str
    vm: str
    vm_name: str
    vm_exists: bool
    state: Literal["running", "complete", "damaged", "deleting"]
    taken_at: str
    size_bytes: int
    automatic: bool
    deletable: bool
    excluded_disks: tuple[int, ...] = ()


class Backups(msgspec.Struct, frozen=True):
    """A page of backups, the newest first."""

    items: list[Backup]
    next: str


class Firewall(msgspec.Struct, frozen=True, kw_only=True):
    """The firewall of a VM. ``provider_rules`` come before ``rules``, and ``later_provider_rules`` after them. Only
    the provider changes those; the address `provider` in them stands for VMs that it has chosen."""

    rules: list[FirewallRule]
    default_in: Verdict
    default_out: Verdict
    provider_rules: list[FirewallRule]
    later_provider_rules: list[FirewallRule]
    revision: int
    state: Literal["active", "pending", "failed"]


class Vpc(msgspec.Struct, frozen=True, kw_only=True):
    """A private network. ``isolated``: it has no gateway to the outside. ``vms``: the names of its VMs."""

    id: str
    name: str
    project: str
    cidr: str
    isolated: bool
    vms: list[str]


class Vpcs(msgspec.Struct, frozen=True):
    """The VPCs of the customer, by name, and how many it may have. New ones need ``gateway_offered`` or `isolated`."""

    items: list[Vpc]
    limit: int
    gateway_offered: bool


class ReverseName(msgspec.Struct, frozen=True):
    """The name that reverse DNS gives for an address; empty: none."""

    address: str
    name: str


class ReverseNames(msgspec.Struct, frozen=True):
    """The public addresses of a VM, each with its name."""

    items: list[ReverseName]


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """A size of VMs. ``dedicated``: it has cores of its own. ``disk_gb``: 0 if the image decides.
    ``locations``: those to choose from; empty: there is no choice. ``devices``: a name for each GPU or other device."""

    name: str
    vcpu: int
    memory_mb: int
    disk_gb: int
    dedicated: bool
    locations: tuple[str, ...]
    included: Contents
    devices: tuple[str, ...]


class Image(msgspec.Struct, frozen=True):
    """A system that a VM can be installed from or, as an ISO image, booted from."""

    name: str
    min_disk_gb: int


class Network(msgspec.Struct, frozen=True):
    """A network of the provider that VMs can be connected to."""

    name: str
    ipv4: bool
    ipv6: bool


class Offers(msgspec.Struct, frozen=True, kw_only=True):
    """What the customer can choose from. ``self_service``: it creates, resizes and deletes VMs. ``backups``: it can
    make backups."""

    self_service: bool
    backups: bool
    projects: list[str]
    plans: list[Plan]
    images: list[Image]
    isos: list[Image]
    networks: list[Network]


class QuotaItem(msgspec.Struct, frozen=True):
    """The use of one resource, and its limit; null: none. ``for_each_vm``: the plan of each VM limits it, too."""

    resource: str
    used: int
    limit: int | None
    for_each_vm: bool = False


class Quota(msgspec.Struct, frozen=True):
    """What the customer uses, and may use."""

    items: list[QuotaItem]


class TrafficDay(msgspec.Struct, frozen=True):
    """The bytes of a VM on one day (UTC)."""

    day: str
    received_bytes: int
    sent_bytes: int


class Traffic(msgspec.Struct, frozen=True, kw_only=True):
    """The bytes of a VM in the present month (UTC). ``included_bytes``: the volume of its plan; null: no limit.
    ``counted_bytes``: the part that counts towards it. ``throttled_mbit_s``: its speed beyond that; 0: not limited.
    The volume applies from the day ``included_from`` to the day before ``included_renews``."""

    month: str
    received_bytes: int
    sent_bytes: int
    included_bytes: int | None
    included_from: str | None
    included_renews: str | None
    counted_bytes: int
    throttled_mbit_s: int
    days: list[TrafficDay]
