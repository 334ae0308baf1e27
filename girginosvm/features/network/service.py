"""What other features use of networks: addresses and MAC addresses for VMs."""

import hashlib
import ipaddress
from collections.abc import Iterable
from typing import Final

import msgspec

from girginosvm.core.errors import Conflict, FieldError, Invalid, NotFound, ResourceExhausted
from girginosvm.features.network.addresses import LeaseCount, lowest_free
from girginosvm.features.network.definition import LATER_COLUMNS, prefixes
from girginosvm.features.network.ipv6 import assign_ipv6, guest_address, require_not_reserved
from girginosvm.features.network.overlaps import node_addresses
from girginosvm.features.node.messages import PlacementMessage
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx

# From this feature level on, two VMs on different hosts may have the same address of a NAT network, and no VM gets the
# address of a node. Older log entries are below this level, so their results stay the same.
_NAT_PER_HOST_LEVEL: Final = 2
# From this feature level on, nodes report the networks that they cannot set up.
PROBLEM_REPORTS_LEVEL: Final = 2


class Lease(msgspec.Struct, frozen=True):
    """The network settings of an interface. ``address`` is empty when the guest gets it by DHCP from elsewhere."""

    network: str
    bridge: str
    mac: str
    address: str
    mtu: int


def get_network(db: Reader | Tx, network: str) -> Row:
    """The row of a network. Raises NotFound ``network-missing``."""
    row = db.one("SELECT * FROM network WHERE id = ?", (network,))
    if row is None:
        raise NotFound("network-missing", f"there is no network {network}")
    return LATER_COLUMNS | row


def all_networks(db: Reader | Tx) -> list[Row]:
    """The oldest first: if two of them conflict on a host, the older one is created."""
    return [LATER_COLUMNS | row for row in db.all("SELECT * FROM network ORDER BY created_index, id")]


def lease(tx: Tx, network: str, *, vm: str, nic: int, project: str, address: str = "", address6: str = "") -> Lease:
    """Assign a MAC address, and the lowest free addresses of a network or the requested ones."""
    row = get_network(tx, network)
    if row["project"] not in ("", project):
        detail = f"network {row['name']} belongs to project {row['project']}, and the VM to {project}"
        raise Invalid("network-invalid", detail, errors=(FieldError("/network", detail),))
    mac = _mac(tx, vm, nic)
    text = ""
    if row["cidr"]:
        number = _check_requested_address(tx, row, address) if address else _lowest_free_address(tx, row)
        text = str(ipaddress.IPv4Address(number))
        tx.insert("lease", network=network, address=number, text=text, mac=mac, vm=vm, nic=nic, at_ms=tx.log_time_ms)
    elif address:
        detail = f"network {row['name']} does not assign addresses: leave the address out"
        raise Invalid("address-unmanaged", detail, errors=(FieldError("/address", detail),))
    assign_ipv6(tx, row, vm=vm, nic=nic, mac=mac, requested=address6)
    return Lease(network, row["bridge"], mac, text, row["mtu"])


def interfaces(db: Reader | Tx, condition: str, *params: str) -> list[Row]:
    """Interfaces with the columns of their network, in order of tap. ``assigned`` has their addresses of both kinds."""
    address6 = "ifnull((SELECT text FROM lease6 WHERE lease6.mac = vm_nic.mac), '')" if db.level > 1 else "''"
    rows = db.all(
        f"SELECT network.*, vm_nic.vm, n, network, mac, address, tap, {address6} AS address6, vm.node AS vm_node "
        "FROM vm JOIN vm_nic ON vm_nic.vm = vm.id JOIN network ON network.id = vm_nic.network "
        f"WHERE {condition} ORDER BY tap, mac",
        params,
    )
    return [LATER_COLUMNS | row | {"assigned": tuple(filter(None, (row["address"], row["address6"])))} for row in rows]


def guest_addresses(nic: Row) -> tuple[str, ...]:
    """The addresses that the guest configures, for a row of ``interfaces``."""
    return tuple(map(guest_address, nic["assigned"]))


def routed_addresses(reader: Reader, vm: str) -> tuple[str, ...]:
    """The addresses of a VM for which its host answers."""
    nics = interfaces(reader, "vm.id = ? AND kind = 'routed'", vm)
    return tuple(address for nic in nics for address in guest_addresses(nic))


def nodes_without(db: Reader | Tx, networks: Iterable[str]) -> dict[str, tuple[str, PlacementMessage]]:
    """The nodes that lack one of these networks, for ``PlacementRequest.excluded``."""
    reasons = {}
    for row in (get_network(db, network) for network in networks if network and db.level > 1):
        for report in db.all("SELECT * FROM network_problem WHERE network = ? ORDER BY node", (row["id"],)):
            reasons[report["node"]] = PlacementMessage(
                "network-faulty", {"network": row["name"], "why": report["problem"]}
            )
        for node in db.all("SELECT id FROM node WHERE id <> ? ORDER BY id", (row["node"],)) if row["node"] else ():
            reasons[node["id"]] = PlacementMessage("network-elsewhere", {"network": row["name"]})
    return {node: ("network-unavailable", reason) for node, reason in reasons.items()}


def delete_networks_of(tx: Tx, node: str) -> None:
    """Delete the networks that only a removed node had. If it joins again, it brings them along under its new id."""
    if tx.level > 1:
        tx.execute("DELETE FROM network WHERE node = ? AND id NOT IN (SELECT network FROM vm_nic)", (node,))


def network_problems(reader: Reader, node: str) -> tuple[tuple[str, str], ...]:
    """The networks that a node cannot set up, by name, with the reason."""
    if reader.level < PROBLEM_REPORTS_LEVEL:
        return ()
    rows = reader.all(
        "SELECT name, problem FROM network_problem p JOIN network ON network.id = network "
        "WHERE p.node = ? ORDER BY name",
        (node,),
    )
    return tuple((row["name"], row["problem"]) for row in rows)


def assignable_ranges(db: Reader | Tx, row: Row) -> list[tuple[int, int]]:
    """The parts of a network's range that VMs can use, each as first and last address. The addresses of the gateway and
    of nodes, and reserved ones, are left out."""
    first, last = int(row["range_start"]), int(row["range_end"])
    used = {int(ipaddress.IPv4Address(row["gateway"]))} if row["gateway"] else set()
    if db.level >= _NAT_PER_HOST_LEVEL:
        reserved = db.all(
            "SELECT text FROM reservation WHERE network = ? AND text LIKE '%.%' ORDER BY text", (row["id"],)
        )
        used |= node_addresses(db).keys() | {int(ipaddress.IPv4Address(entry["text"])) for entry in reserved}
    if row["addresses"]:
        numbers = (int(ipaddress.IPv4Address(text)) for text in row["addresses"].split())
        return [(number, number) for number in numbers if number not in used]
    ranges = []
    for address in sorted(used):
        if first <= address <= last:
            ranges += [(first, address - 1)] if first < address else []
            first = address + 1
    return [*ranges, (first, last)] if first <= last else ranges


def restore_lease(tx: Tx, bridge: str, *, vm: str, node: str, nic: int, mac: str, addresses: tuple[str, ...]) -> Lease:
    """Assign the address of a VM that returns after its host was declared lost: its former one, or the lowest free one
    if that is unknown.

    Raises Conflict ``address-taken`` when another VM has the address by now, and ``bridge-unknown`` when the bridge has
    no network, so that there would be no anti-spoofing filter.
    """
    row = tx.one("SELECT * FROM network WHERE bridge = ?", (bridge,))
    if row is None:
        raise Conflict(
            "bridge-unknown",
            f"the VM's interface {mac} is on bridge {bridge}, and no network uses this bridge",
            hint=f"create the network first: girginosvm net pool add NAME --bridge {bridge} --cidr NETWORK",
        )
    row = LATER_COLUMNS | row
    text = address = next((text for text in addresses if ":" not in text), "")
    if tx.level > 1:  # `ipam sync` may have reserved it for this very VM
        tx.execute("DELETE FROM reservation WHERE network = ? AND mac = ?", (row["id"], mac))
    assign_ipv6(tx, row, vm=vm, nic=nic, mac=mac, requested=next((text for text in addresses if ":" in text), ""))
    if row["cidr"]:
        number = _check_existing_address(tx, row, address, node) if address else _lowest_free_address(tx, row)
        text = str(ipaddress.IPv4Address(number))
        tx.insert("lease", network=row["id"], address=number, text=text, mac=mac, vm=vm, nic=nic, at_ms=tx.log_time_ms)
    return Lease(row["id"], bridge, mac, text, row["mtu"])


def import_lease(tx: Tx, network: str, address: str, *, vm: str, node: str, nic: int, mac: str) -> None:
    """Store the address of a VM that is imported with its node. Raises Conflict ``address-taken``."""
    number = ipaddress.IPv4Address(address)
    row = tx.one("SELECT * FROM network WHERE id = ?", (network,))
    if row is not None and tx.level >= _NAT_PER_HOST_LEVEL:
        _check_free(tx, row, number, node)
    tx.insert(
        "lease", network=network, address=int(number), text=address, mac=mac, vm=vm, nic=nic, at_ms=tx.log_time_ms
    )


def find_address_holder(
    db: Reader | Tx, network: str, address: str, *, macs: tuple[str, ...], former_node: str = ""
) -> str:
    """The name of the VM that prevents the import of another one with this address; empty when there is none. On a NAT
    network only the same interface (``macs``) is a conflict. VMs of ``former_node``, the same host, are ignored."""
    table = "lease6" if ":" in address and db.level > 1 else "lease"
    row = db.one(
        f"SELECT vm.name FROM {table} JOIN network ON network.id = network JOIN vm ON vm.id = vm "
        "WHERE network.name = ? AND text = ? AND vm.node <> ? AND (kind <> 'nat' OR ? OR instr(?, mac)) "
        "ORDER BY mac LIMIT 1",
        (network, address, former_node, db.level < _NAT_PER_HOST_LEVEL or ":" in address, " ".join(macs)),
    )
    return str(row["name"]) if row else ""


def release(tx: Tx, vm: str, *, mac: str = "") -> None:
    """Delete the leases of a VM, or of one of its interfaces, and record who had them."""
    for table in ("lease", "lease6") if tx.level > 1 else ("lease",):
        if tx.level > 1:
            tx.execute(
                f"INSERT OR REPLACE INTO lease_history {holders_sql(table, '?3')} "
                "WHERE vm = ?1 AND ?2 IN ('', mac) ORDER BY mac",
                (vm, mac, tx.log_time_ms),
            )
        tx.execute(f"DELETE FROM {table} WHERE vm = ? AND ? IN ('', mac)", (vm, mac))


def holders_sql(table: str, until: str) -> str:
    """The SELECT of a table of leases, with the columns of ``lease_history``."""
    return (
        "SELECT text || ' ' || mac || ' ' || at_ms AS id, text, mac, network.name AS network_name, vm, "
        f"vm.name AS vm_name, vm.project, external_id, at_ms, {until} AS until_ms FROM {table} JOIN vm ON vm.id = vm "
        "JOIN network ON network.id = network"
    )


def prune_history(tx: Tx, before_ms: int, limit: int) -> None:
    """Forget at most ``limit`` leases that ended before this time."""
    if tx.level > 1:
        tx.execute(
            "DELETE FROM lease_history WHERE id IN (SELECT id FROM lease_history WHERE until_ms < ? "
            "ORDER BY until_ms, id LIMIT ?)",
            (before_ms, limit),
        )


def _lowest_free_address(tx: Tx, row: Row) -> int:
    def count_leases(first: int, last: int) -> LeaseCount:
        params = (row["id"], first, last)
        if row["kind"] == "nat":
            # VMs on different hosts may have the same address. Counted twice, it would hide a free one.
            leases = tx.one(
                "SELECT max(address) AS top, count(DISTINCT address) AS n FROM lease "
                "WHERE network = ? AND address BETWEEN ? AND ?",
                params,
            )
        else:
            leases = tx.one(
                "SELECT count(*) AS n, max(address) AS top FROM lease WHERE network = ? AND address BETWEEN ? AND ?",
                params,
            )
        return LeaseCount(leases["n"], leases["top"]) if leases else LeaseCount(0, None)

    for first, last in assignable_ranges(tx, row):
        free = lowest_free(first, last, count_leases)
        if free is not None:
            return free
    raise ResourceExhausted("addresses-exhausted", f"network {row['name']} has no free address in {_range_text(row)}")


def _range_text(row: Row) -> str:
    if row["addresses"]:
        return "its list of single addresses"
    return f"{ipaddress.IPv4Address(row['range_start'])} to {ipaddress.IPv4Address(row['range_end'])}"


def _check_requested_address(tx: Tx, row: Row, address: str) -> int:
    try:
        requested = ipaddress.IPv4Address(address)
    except ValueError as error:
        detail = f"{address!r} is not an IPv4 address"
        raise Invalid("address-invalid", detail, errors=(FieldError("/address", detail),)) from error
    is_listed = not row["addresses"] or str(requested) in row["addresses"].split()
    if not (row["range_start"] <= int(requested) <= row["range_end"] and is_listed):
        detail = f"{requested} is outside the address range of network {row['name']}: {_range_text(row)}"
        raise Invalid("address-outside", detail, errors=(FieldError("/address", detail),))
    require_not_reserved(tx, row, str(requested))
    if not any(first <= int(requested) <= last for first, last in assignable_ranges(tx, row)):
        owner = f"of network {row['name']}'s gateway" if str(requested) == row["gateway"] else "of a node"
        raise Conflict("address-taken", f"{requested} is the address {owner}")
    _check_free(tx, row, requested)
    return int(requested)


def _check_existing_address(tx: Tx, row: Row, address: str, node: str) -> int:
    """Check the address that a VM already has. It may be outside the range, which is for new VMs."""
    number = ipaddress.IPv4Address(address)
    if not any(number in ipaddress.ip_network(prefix) for prefix in prefixes(row)):
        raise Conflict("address-outside", f"the VM's address {number} is outside network {row['name']} ({row['cidr']})")
    _check_free(tx, row, number, node)
    return int(number)


def _check_free(tx: Tx, row: Row, number: ipaddress.IPv4Address, node: str = "") -> None:
    """Raise Conflict when another VM has the address. For a VM that already has it on ``node``, VMs on other nodes of a
    NAT network do not count. A new VM gets an address that is free on all nodes, so that it can be moved."""
    only_on_node = bool(node) and row["kind"] == "nat" and tx.level >= _NAT_PER_HOST_LEVEL
    taken = tx.one(
        "SELECT vm.id, vm.name FROM lease JOIN vm ON vm.id = lease.vm WHERE network = ? AND address = ? "
        "AND (vm.node = ? OR NOT ?) ORDER BY mac LIMIT 1",
        (row["id"], int(number), node, only_on_node),
    )
    if taken is not None:
        raise Conflict("address-taken", f"{number} is already assigned to VM {taken['name']} ({taken['id']})")


def _mac(tx: Tx, vm: str, nic: int) -> str:
    """QEMU's prefix 52:54:00 and 24 bits of a hash of the VM's id. If that is taken, another hash is tried."""
    for attempt in range(256):
        digest = hashlib.sha256(f"{vm}/{nic}/{attempt}".encode()).digest()
        mac = "52:54:00:" + ":".join(f"{byte:02x}" for byte in digest[:3])
        if tx.one("SELECT 1 FROM vm_nic WHERE mac = ?", (mac,)) is None:
            return mac
    raise ResourceExhausted("macs-exhausted", "no free MAC address was found in 256 attempts")
