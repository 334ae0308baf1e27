"""Networks and the interfaces in them as records, and the functions that load them."""

from __future__ import annotations

from typing import Final, Literal

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database, Record, to_record
from girginosvm.state.versions import since

# Of one interface. One rule of its filter names all its IPv6 addresses, and the kernel limits the size of a rule.
MAX_SECONDARY_ADDRESSES: Final = 32

# The SQL condition for an interface whose packets leave through the NAT of its node.
IS_BEHIND_NAT: Final = "network.kind IN ('vpc', 'nat') AND network.gateway <> '' AND vm_nic.address <> ''"
# The port forwards of both tables, for a FROM clause.
ALL_FORWARDS: Final = """(
SELECT id, created_index, protocol, port, vm, nic, vm_port, 1 AS count, 0 AS by_tenant FROM port_forward UNION ALL
SELECT id, created_index, protocol, port, vm, nic, vm_port, count, by_tenant FROM port_forward_range)"""


class AddressSpace(Record, frozen=True, kw_only=True):
    """The part of a network that can collide with another one. ``cidr`` is empty if it assigns no IPv4 addresses."""

    name: str
    kind: str
    cidr: str
    addresses: str = ""  # single IPv4 addresses, separated by spaces; ``cidr`` then holds only the first
    cidr6: str = ""
    vlan: int = 0
    bridge: str
    mtu: int = 1500


class NetworkDefinition(AddressSpace, frozen=True, kw_only=True):
    """All that a user has chosen for a network. Feature level 1 does not have the columns with a default."""

    kind: Literal["bridge", "nat", "routed", "vpc"]
    gateway: str
    range_start: int
    range_end: int
    dns: str  # a list in JSON
    gateway6: str = ""
    slaac: bool = False
    node: str = ""  # the only node that has it, if any
    project: str = ""  # the only project that may use it, if any
    firewall: str = "open"  # the preset of new VMs
    number: int = 0  # names its bridge in the kernel; it is chosen when the network is stored


class Network(NetworkDefinition, frozen=True, kw_only=True):
    """A network of the cluster."""

    id: str
    dhcp: bool = False

    @property
    def carries_vlans(self) -> bool:
        """Whether a tagged frame of a guest can reach the switch as it is."""
        return self.kind == "bridge" and not self.vlan


class Interface(Record, frozen=True, kw_only=True):
    """An interface of a VM in a network of the cluster. ``address6`` is an address, or a whole /64."""

    vm: str
    vm_node: str
    n: int
    mac: str
    tap: str
    address: str
    address6: str
    network: Network
    secondary: tuple[str, ...] = ()

    @property
    def primary(self) -> tuple[str, ...]:
        """Its primary IPv4 and IPv6 lease, as far as it has them."""
        return tuple(filter(None, (self.address, self.address6)))

    @property
    def assigned(self) -> tuple[str, ...]:
        """All its leases, the primary ones first."""
        return (*self.primary, *self.secondary)


def find_network(db: Database, network: str) -> Network | None:
    """Return the network with this ID, or None."""
    return db.load_one(Network, "SELECT * FROM network WHERE id = ?", (network,))


def get_network(db: Database, network: str) -> Network:
    """Return the network with this ID. Raises NotFound ``network-missing``."""
    found = find_network(db, network)
    if found is None:
        raise NotFound("network-missing", phrase("there is no network {network}", network=network))
    return found


def network_named(db: Database, name: str) -> Network | None:
    """Return the network with this name, or None."""
    return db.load_one(Network, "SELECT * FROM network WHERE name = ?", (name,))


def networks_on_bridge(db: Database, bridge: str) -> list[Network]:
    """Return the networks that use this bridge, the oldest first."""
    return db.load(Network, "SELECT * FROM network WHERE bridge = ? ORDER BY created_index, id", (bridge,))


def all_networks(db: Database) -> list[Network]:
    """Return all networks, the oldest first: if two of them conflict on a host, the older one is created."""
    return db.load(Network, "SELECT * FROM network ORDER BY created_index, id")


def interfaces(db: Database, condition: str, *params: str) -> list[Interface]:
    """Return the interfaces that meet an SQL condition on ``vm``, ``vm_nic`` and ``network``, in order of tap."""
    rows = db.all(
        f"SELECT vm_nic.network, vm_nic.vm, vm.node AS vm_node, n, mac, tap, address, {_lease_columns(db)} "
        "FROM vm JOIN vm_nic ON vm_nic.vm = vm.id JOIN network ON network.id = vm_nic.network "
        f"WHERE {condition} ORDER BY tap, mac",
        params,
    )
    networks = {network: get_network(db, network) for network in dict.fromkeys(row["network"] for row in rows)}
    return [
        to_record(Interface, row | {"network": networks[row["network"]], "secondary": row["secondary"].split()})
        for row in rows
    ]


def _single_lease_columns(db: Database) -> str:
    return "ifnull((SELECT text FROM lease6 WHERE lease6.mac = vm_nic.mac), '') AS address6, '' AS secondary"


@since(level=3, before=_single_lease_columns)
def _lease_columns(db: Database) -> str:
    return """ifnull((SELECT text FROM lease6 l WHERE l.mac = vm_nic.mac AND position = 0), '') AS address6,
      concat_ws(' ',
        (SELECT group_concat(text, ' ' ORDER BY position) FROM lease l WHERE l.mac = vm_nic.mac AND position > 0),
        (SELECT group_concat(text, ' ' ORDER BY position) FROM lease6 l WHERE l.mac = vm_nic.mac AND position > 0)
      ) AS secondary"""


def position_column(position: int) -> dict[str, int]:
    """Return the column for the position of a new lease. Below feature level 3 there is none, and all have 0."""
    return {"position": position} if position else {}


def interfaces_of(db: Database, vm: str) -> list[Interface]:
    """Return those interfaces of a VM that are in a network of the cluster, in order of tap."""
    return interfaces(db, "vm.id = ?", vm)
