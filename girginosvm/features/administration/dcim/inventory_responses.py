"""The answer of ``GET /v1/admin/inventory``."""

import msgspec

from girginosvm.features.access.customer.responses import CustomerInfo, ProjectInfo
from girginosvm.features.administration.dcim.responses import Cable, Device, Rack, Site
from girginosvm.features.administration.licence.queries import Module
from girginosvm.features.cluster.node.responses import Node
from girginosvm.features.network.network.responses import Network
from girginosvm.features.storage.pool.responses import Pool, RetainedDisk
from girginosvm.features.vm.vm.responses import Vm


class InventoryMember(msgspec.Struct, frozen=True, kw_only=True):
    """A node or a witness, with its release. ``level``: the highest feature level that it supports. ``release`` is
    empty and ``level`` is 0 before its first report."""

    id: str
    name: str
    address: str
    witness: bool
    center: bool
    release: str
    level: int


class InventoryDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk of a VM. ``node``: that of the VM. ``replicas``: the other nodes that have a copy."""

    vm: str
    vm_id: str
    number: int
    node: str
    pool: str
    path: str
    format: str
    size_bytes: int
    image: str
    replicas: list[str]


class InventoryAddress(msgspec.Struct, frozen=True, kw_only=True):
    """An IPv4 or IPv6 address that is assigned to a VM. ``nic``: the number of its network interface."""

    address: str
    mac: str
    network: str
    vm: str
    vm_id: str
    nic: int


class Inventory(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster after the log entry ``applied_index``, which has the time ``at``. ``level``: its feature level.
    ``vms`` has the managed VMs only."""

    applied_index: int
    at: str
    level: int
    members: list[InventoryMember]
    nodes: list[Node]
    sites: list[Site]
    racks: list[Rack]
    devices: list[Device]
    cables: list[Cable]
    pools: list[Pool]
    networks: list[Network]
    modules: list[Module]
    customers: list[CustomerInfo]
    projects: list[ProjectInfo]
    vms: list[Vm]
    disks: list[InventoryDisk]
    retained_disks: list[RetainedDisk]
    addresses: list[InventoryAddress]
