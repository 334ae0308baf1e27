"""Assigns addresses and MAC addresses to the interfaces of VMs, and releases them. Other features call this."""

import ipaddress
from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from girginosvm.core.errors import Conflict, Invalid, ResourceExhausted, field_error
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.network.network import expected_leases, legacy, released, reservations
from girginosvm.features.network.network.addresses import LeaseCount, lowest_free
from girginosvm.features.network.network.definition import prefixes
from girginosvm.features.network.network.ipv6 import assign_ipv6, guest_address
from girginosvm.features.network.network.leases.macs import generate as generate_mac
from girginosvm.features.network.network.overlaps import node_addresses
from girginosvm.features.network.network.records import (
    Interface,
    Network,
    find_network,
    get_network,
    interfaces,
    networks_on_bridge,
    position_column,
)
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# From this feature level on, two VMs on different hosts may have the same address of a NAT network.
_NAT_PER_HOST_LEVEL: Final = 2


class Lease(msgspec.Struct, frozen=True):
    """The network settings of an interface. ``address`` is empty when the guest gets it by DHCP from elsewhere."""

    network: str
    bridge: str
    mac: str
    address: str
    mtu: int


def lease(
    tx: Tx, network_id: str, *, vm: str, nic: int, project: str, address: str = "", address6: str = "", mac: str = ""
) -> Lease:
    """Assign the requested addresses, or those of a network that have been free longest.

    ``mac`` is the result of ``macs.check_chosen``. Without it, one is generated.
    """
    network = get_network(tx, network_id)
    if network.project not in ("", project):
        detail = phrase(
            "network {network} belongs to project {project}, and the VM to {other_project}",
            network=network.name,
            project=network.project,
            other_project=project,
        )
        raise Invalid("network-invalid", detail, errors=(field_error("/network", detail),))
    mac = mac or generate_mac(tx, vm, nic)
    text = assign_ipv4(tx, network, vm=vm, nic=nic, mac=mac, requested=address)
    assign_ipv6(tx, network, vm=vm, nic=nic, mac=mac, requested=address6)
    return Lease(network.id, network.bridge, mac, text, network.mtu)


def assign_ipv4(
    tx: Tx, network: Network, *, vm: str, nic: int, mac: str, requested: str = "", position: int = 0
) -> str:
    """Assign and return the requested address or the one that has been free longest, if the network has IPv4."""
    if network.cidr:
        number = check_requested_address(tx, network, requested) if requested else _longest_free_address(tx, network)
        return _insert_lease(tx, network.id, number, vm=vm, nic=nic, mac=mac, position=position)
    if position:
        detail = phrase("network {network} does not assign IPv4 addresses", network=network.name)
    elif requested:
        detail = phrase("network {network} does not assign addresses: leave the address out", network=network.name)
    else:
        return ""
    raise Invalid("address-unmanaged", detail, errors=(field_error("/address", detail),))


def _insert_lease(tx: Tx, network: str, number: int, *, vm: str, nic: int, mac: str, position: int = 0) -> str:
    text, holder = str(ipaddress.IPv4Address(number)), {"mac": mac, "vm": vm, "nic": nic, **position_column(position)}
    tx.insert("lease", network=network, address=number, text=text, at_ms=tx.log_time_ms, **holder)
    return text


def guest_addresses(nic: Interface) -> tuple[str, ...]:
    """Return the addresses that the guest configures on an interface."""
    return tuple(map(guest_address, nic.assigned))


def routed_addresses(reader: Reader, vm: str) -> tuple[str, ...]:
    """Return the addresses of a VM for which its host answers."""
    nics = interfaces(reader, "vm.id = ? AND kind = 'routed'", vm)
    return tuple(address for nic in nics for address in guest_addresses(nic))


@since(level=2, before=legacy.nodes_without)
def nodes_without(db: Database, networks: Iterable[str]) -> dict[str, tuple[str, PlacementMessage]]:
    """Return the nodes that lack one of these networks, for ``PlacementRequest.excluded``."""
    reasons = {}
    for network in (get_network(db, network) for network in networks if network):
        problems = db.mapping(
            "SELECT node, problem FROM network_problem WHERE network = ? ORDER BY node", (network.id,)
        )
        for node, problem in problems.items():
            reasons[node] = PlacementMessage("network-faulty", {"network": network.name, "why": problem})
        for node in db.column("SELECT id FROM node WHERE id <> ? ORDER BY id", (network.node,)) if network.node else ():
            reasons[node] = PlacementMessage("network-elsewhere", {"network": network.name})
    return {node: ("network-unavailable", reason) for node, reason in reasons.items()}


def nodes_to_avoid(db: Database, networks: Sequence[str], *, named: str) -> dict[str, tuple[str, PlacementMessage]]:
    """Return the nodes that get no new VM with these networks. ``named`` is the user's choice, if any."""
    return ({} if named else _nodes_without_link(db, networks)) | nodes_without(db, networks)


@since(level=4, before=legacy.nodes_without_link)
def _nodes_without_link(db: Database, networks: Sequence[str]) -> dict[str, tuple[str, PlacementMessage]]:
    """Return the nodes on which one of these networks has lost its link, unless it has on all nodes."""
    lost: dict[str, str] = {}
    for network in (get_network(db, network) for network in networks if network):
        nodes = db.column("SELECT node FROM lost_uplink WHERE bridge = ? ORDER BY node", (network.bridge,))
        if nodes and not network.node and len(nodes) < db.value("SELECT count(*) FROM node"):
            lost |= dict.fromkeys(nodes, network.name)
    return {
        node: ("network-unavailable", PlacementMessage("network-no-link", {"network": name}))
        for node, name in lost.items()
    }


def network_problems(reader: Reader, node: str) -> tuple[tuple[str, str], ...]:
    """Return the networks that a node cannot set up, by name, with the reason."""
    sql = "SELECT name, problem FROM network_problem p JOIN network ON network.id = network WHERE p.node = ?"
    return tuple(reader.mapping(f"{sql} ORDER BY name", (node,)).items())


def assignable_ranges(db: Database, network: Network) -> list[tuple[int, int]]:
    """Return the parts of a network's range that VMs can use, each as first and last address."""
    first, last, used = network.range_start, network.range_end, _unassignable_addresses(db, network)
    if network.addresses:
        numbers = (int(ipaddress.IPv4Address(text)) for text in network.addresses.split())
        return [(number, number) for number in numbers if number not in used]
    ranges = []
    for address in sorted(used):
        if first <= address <= last:
            ranges += [(first, address - 1)] if first < address else []
            first = address + 1
    return [*ranges, (first, last)] if first <= last else ranges


@since(level=2, before=legacy.unassignable_addresses)
def _unassignable_addresses(db: Database, network: Network) -> set[int]:
    """Return the IPv4 addresses of the gateway and of the nodes, and the reserved ones."""
    texts = [network.gateway, *(reserved.address for reserved in reservations.reserved_in(db, network.id))]
    return node_addresses(db).keys() | {int(ipaddress.IPv4Address(text)) for text in texts if "." in text}


def restore_lease(tx: Tx, bridge: str, *, vm: str, node: str, nic: int, mac: str, addresses: tuple[str, ...]) -> Lease:
    """Assign the address of a VM that returns after its host was declared lost: its former one, or a free one
    if that is unknown.

    Raises Conflict ``address-taken`` when another VM has the address by now, and ``bridge-unknown`` when the bridge has
    no network, so that there would be no anti-spoofing filter.
    """
    networks = networks_on_bridge(tx, bridge)
    if not networks:
        raise Conflict(
            "bridge-unknown",
            phrase(
                "the VM's interface {mac} is on bridge {bridge}, and no network uses this bridge",
                mac=mac,
                bridge=bridge,
            ),
            hint=phrase(
                "create the network first: girginosvm net create NAME --bridge {bridge} --cidr NETWORK", bridge=bridge
            ),
        )
    network = max(networks, key=lambda each: sum(_contains(each, text) for text in addresses))
    text = address = next((text for text in addresses if ":" not in text), "")
    expected_leases.give_way(tx, network.id, mac, addresses)
    reservations.release_device(tx, network.id, mac)  # `net address sync` may have reserved it for this very VM
    assign_ipv6(tx, network, vm=vm, nic=nic, mac=mac, requested=next((text for text in addresses if ":" in text), ""))
    if network.cidr:
        number = _check_existing_address(tx, network, address, node) if address else _longest_free_address(tx, network)
        text = _insert_lease(tx, network.id, number, vm=vm, nic=nic, mac=mac)
    return Lease(network.id, bridge, mac, text, network.mtu)


def _contains(network: Network, address: str) -> bool:
    """Return whether a network has this address or /64. No network has any other text."""
    try:
        return any(ipaddress.ip_interface(address).ip in ipaddress.ip_network(prefix) for prefix in prefixes(network))
    except ValueError:
        return False


def import_lease(
    tx: Tx, network: str, address: str, *, vm: str, node: str, nic: int, mac: str, position: int = 0
) -> None:
    """Store the address of a VM that is imported with its node. Raises Conflict ``address-taken``."""
    number = ipaddress.IPv4Address(address)
    _check_imported_address(tx, network, number, node)
    _insert_lease(tx, network, int(number), vm=vm, nic=nic, mac=mac, position=position)


@since(level=_NAT_PER_HOST_LEVEL)
def _check_imported_address(tx: Tx, network_id: str, number: ipaddress.IPv4Address, node: str) -> None:
    if network := find_network(tx, network_id):
        _check_free(tx, network, number, node)


@since(level=_NAT_PER_HOST_LEVEL, before=legacy.find_address_holder)
def find_address_holder(
    db: Database, network: str, address: str, *, macs: tuple[str, ...], former_node: str = ""
) -> str:
    """Return the name of the VM that prevents the import of another one with this address, or "" if there is none.

    For an IPv4 address of a NAT network, only the same interface (``macs``) is a conflict. VMs of ``former_node``,
    which is the same host, are ignored.
    """
    is_ipv6 = ":" in address
    name: str | None = db.value(
        f"SELECT vm.name FROM {'lease6' if is_ipv6 else 'lease'} JOIN network ON network.id = network "
        "JOIN vm ON vm.id = vm WHERE network.name = ? AND text = ? AND vm.node <> ? "
        "AND (kind <> 'nat' OR ? OR instr(?, mac)) ORDER BY mac LIMIT 1",
        (network, address, former_node, is_ipv6, " ".join(macs)),
    )
    return name or ""


def release(tx: Tx, vm: str, *, mac: str = "") -> None:
    """Delete the leases of a VM, or of one of its interfaces, and record who had them."""
    released.record(tx, vm, mac)
    _record_holders(tx, "lease", vm, mac)
    tx.execute("DELETE FROM lease WHERE vm = ? AND ? IN ('', mac)", (vm, mac))
    _record_holders(tx, "lease6", vm, mac)
    tx.execute("DELETE FROM lease6 WHERE vm = ? AND ? IN ('', mac)", (vm, mac))


@since(level=2)
def _record_holders(tx: Tx, table: str, vm: str, mac: str) -> None:
    tx.execute(
        f"INSERT OR REPLACE INTO lease_history {holders_sql(table, '?3')} "
        "WHERE vm = ?1 AND ?2 IN ('', mac) ORDER BY mac, text",
        (vm, mac, tx.log_time_ms),
    )


def leased_addresses(db: Database, network: str) -> list[tuple[str, str]]:
    """Return MAC and IPv4 address of each lease of a network, except those that are reserved for missing VMs."""
    sql = (
        "SELECT mac, text FROM lease WHERE network = ? "
        "AND vm NOT IN (SELECT vm FROM expected_vm WHERE state = 'missing') ORDER BY mac, address"
    )
    return [(row["mac"], row["text"]) for row in db.all(sql, (network,))]


def recreate_lease(tx: Tx, mac: str, address: str) -> None:
    """Store the lease of an interface that has this IPv4 address without one."""
    tx.execute(
        "INSERT OR REPLACE INTO lease (network, address, text, mac, vm, nic, at_ms) "
        "SELECT network, ?, address, mac, vm, n, ? FROM vm_nic WHERE mac = ?",
        (int(ipaddress.IPv4Address(address)), tx.log_time_ms, mac),
    )


def delete_unused_lease(tx: Tx, network: str, mac: str, address: str) -> None:
    """Delete an IPv4 lease that no interface has. Since no VM held it, it does not enter the history."""
    tx.execute("DELETE FROM lease WHERE network = ? AND text = ? AND mac = ?", (network, address, mac))


def holders_sql(table: str, until: str) -> str:
    """Return the SELECT of a table of leases, with the columns of ``lease_history``."""
    return (
        "SELECT text || ' ' || mac || ' ' || at_ms AS id, text, mac, network.name AS network_name, vm, "
        f"vm.name AS vm_name, vm.project, external_id, at_ms, {until} AS until_ms FROM {table} JOIN vm ON vm.id = vm "
        "JOIN network ON network.id = network"
    )


def prune_history(tx: Tx, before_ms: int, limit: int) -> None:
    """Forget at most ``limit`` leases that ended before this time."""
    released.prune(tx, before_ms, limit)
    tx.execute(
        "DELETE FROM lease_history WHERE id IN (SELECT id FROM lease_history WHERE until_ms < ? "
        "ORDER BY until_ms, id LIMIT ?)",
        (before_ms, limit),
    )


def _longest_free_address(tx: Tx, network: Network) -> int:
    """Return the lowest address that no VM has had, else the one that was released first."""

    def count_leases(first: int, last: int) -> LeaseCount:
        params = (network.id, first, last)
        if network.kind == "nat":
            # VMs on different hosts may have the same address. Counted twice, it would hide a free one.
            leases = tx.one(
                "SELECT max(address) AS top, count(DISTINCT address) AS count FROM lease "
                "WHERE network = ? AND address BETWEEN ? AND ?",
                params,
            )
        else:
            leases = tx.one(
                "SELECT count(*) AS count, max(address) AS top FROM lease "
                "WHERE network = ? AND address BETWEEN ? AND ?",
                params,
            )
        return released.count_with(
            tx, LeaseCount(**leases) if leases else LeaseCount(0, None), network.id, 4, first, last
        )

    ranges = assignable_ranges(tx, network)
    for first, last in ranges:
        free = lowest_free(first, last, count_leases)
        if free is not None:
            return free
    if (free := released.oldest(tx, network.id, 4, ranges)) is not None:
        return free
    raise ResourceExhausted(
        "addresses-exhausted",
        phrase(
            "network {network} has no free address in {range_text}",
            network=network.name,
            range_text=_range_text(network),
        ),
    )


def _range_text(network: Network) -> Message | str:
    if network.addresses:
        return phrase("its list of single addresses")
    return phrase(
        "{range_start} to {range_end}",
        range_start=ipaddress.IPv4Address(network.range_start),
        range_end=ipaddress.IPv4Address(network.range_end),
    )


def check_requested_address(tx: Reader | Tx, network: Network, address: str) -> int:
    """Return an IPv4 address as a number. Raises the reason if a new interface cannot have it."""
    try:
        requested = ipaddress.IPv4Address(address)
    except ValueError as error:
        detail = phrase("{address} is not an IPv4 address", address=repr(address))
        raise Invalid("address-invalid", detail, errors=(field_error("/address", detail),)) from error
    is_listed = not network.addresses or str(requested) in network.addresses.split()
    if not (network.range_start <= int(requested) <= network.range_end and is_listed):
        detail = phrase(
            "{requested} is outside the address range of network {network}: {range_text}",
            requested=requested,
            network=network.name,
            range_text=_range_text(network),
        )
        raise Invalid("address-outside", detail, errors=(field_error("/address", detail),))
    reservations.require_not_reserved(tx, network, str(requested))
    expected_leases.require_not_reserved(tx, network.id, str(requested))
    if not any(first <= int(requested) <= last for first, last in assignable_ranges(tx, network)):
        owner = (
            phrase("of network {network}'s gateway", network=network.name)
            if str(requested) == network.gateway
            else phrase("of a node")
        )
        raise Conflict("address-taken", phrase("{requested} is the address {owner}", requested=requested, owner=owner))
    _check_free(tx, network, requested)
    return int(requested)


def _check_existing_address(tx: Tx, network: Network, address: str, node: str) -> int:
    """Check the address that a VM already has. It may be outside the range, which is for new VMs."""
    number = ipaddress.IPv4Address(address)
    if not any(number in ipaddress.ip_network(prefix) for prefix in prefixes(network)):
        raise Conflict(
            "address-outside",
            phrase(
                "the VM's address {number} is outside network {network} ({cidr})",
                number=number,
                network=network.name,
                cidr=network.cidr,
            ),
        )
    _check_free(tx, network, number, node)
    return int(number)


def _check_free(tx: Reader | Tx, network: Network, number: ipaddress.IPv4Address, node: str = "") -> None:
    """Raise Conflict when another VM has the address. For a VM that already has it on ``node``, VMs on other nodes of a
    NAT network do not count. A new VM gets an address that is free on all nodes, so that it can be moved."""
    only_on_node = bool(node) and network.kind == "nat" and tx.level >= _NAT_PER_HOST_LEVEL
    taken = tx.one(
        "SELECT vm.id, vm.name FROM lease JOIN vm ON vm.id = lease.vm WHERE network = ? AND address = ? "
        "AND (vm.node = ? OR NOT ?) ORDER BY network, address, mac LIMIT 1",
        (network.id, int(number), node, only_on_node),
    )
    if taken is not None:
        raise Conflict(
            "address-taken",
            phrase(
                "{number} is already assigned to VM {taken} ({id})", number=number, taken=taken["name"], id=taken["id"]
            ),
        )


def give_to_project(tx: Tx, network: str, project: str) -> None:
    """Reserve a network for another project, and log that. The VMs that use it keep their interfaces."""
    tx.execute("UPDATE network SET project = ? WHERE id = ?", (project, network))
    name = tx.value("SELECT name FROM network WHERE id = ?", (network,))
    tx.event("network.changed", "network", network, event_text("network.changed", name=name), project=project)
