"""Answers of the REST API about networks and leases."""

import msgspec


class Network(msgspec.Struct, frozen=True, kw_only=True):
    """A bridge, and the addresses that VMs get on it. ``leased``, ``free``: number of assigned and of free addresses.
    ``ipv6``: `assigned` from ``cidr6``; `dropped` if girginosvm assigns IPv4 addresses only; otherwise `passes`.
    ``node``, ``project``: the only one that has it. ``firewall``: the preset of new VMs. ``problem``: the nodes that
    cannot set it up, with the reason. ``dhcp``: the nodes tell their VMs these addresses by DHCP."""

    id: str
    name: str
    kind: str
    bridge: str
    cidr: str
    gateway: str
    range_start: str
    range_end: str
    dns: list[str]
    ipv6: str
    mtu: int
    leased: int
    free: int
    problem: str = ""
    vlan: int = 0
    addresses: list[str] = []
    cidr6: str = ""
    gateway6: str = ""
    slaac: bool = False
    node: str = ""
    project: str = ""
    firewall: str = "open"
    dhcp: bool = False


class Networks(msgspec.Struct, frozen=True):
    """A page of networks."""

    items: list[Network]
    next: str
    applied_index: int


class LeaseInfo(msgspec.Struct, frozen=True, kw_only=True):
    """An assigned address. ``id``: the address. If several VMs have it, in different networks or on different nodes,
    the MAC address is added for all but one."""

    id: str
    address: str
    mac: str
    network: str
    vm: str
    vm_id: str
    since: str


class Leases(msgspec.Struct, frozen=True):
    """A page of leases."""

    items: list[LeaseInfo]
    next: str
    applied_index: int
