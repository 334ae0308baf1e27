"""Queries for networks and leases."""

import ipaddress
from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.errors import NotFound
from girginosvm.core.fields import NameOrId, field
from girginosvm.features.network import service
from girginosvm.features.network.definition import LATER_COLUMNS
from girginosvm.features.network.responses import LeaseInfo, Leases, Network, Networks
from girginosvm.features.node.service import node_name
from girginosvm.features.timestamps import rfc3339
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_PROBLEMS: Final = """ifnull((
  SELECT group_concat(problem_on_node, '; ') FROM (
    SELECT ifnull(node.name, p.node) || ': ' || problem AS problem_on_node FROM network_problem p
    LEFT JOIN node ON node.id = p.node
    WHERE p.network = network.id ORDER BY problem_on_node)), '')"""
_LEASES: Final = """
SELECT lease.text || CASE WHEN EXISTS (
    SELECT 1 FROM lease other WHERE other.address = lease.address AND other.mac < lease.mac
  ) THEN ' ' || lease.mac ELSE '' END AS id,
  lease.address AS created_index, lease.text, lease.mac, lease.vm, lease.at_ms,
  network.name AS network_name, vm.name AS vm_name
FROM lease JOIN network ON network.id = lease.network JOIN vm ON vm.id = lease.vm"""
_LEASES6: Final = """
UNION ALL SELECT text || ' ' || mac, 4294967296 + ifnull(lease6.number, 0), text, mac, vm, at_ms, network.name, vm.name
FROM lease6 JOIN network ON network.id = network JOIN vm ON vm.id = vm"""
COLUMNS: Final = {name: name for name in ("id", "name", "kind", "bridge", "cidr", "gateway", "leased", "problem")}


def _sql(reader: Reader) -> str:
    """The SELECT of all networks. Nodes report problems from feature level 2 on."""
    problems = _PROBLEMS if reader.level >= service.PROBLEM_REPORTS_LEVEL else "''"
    return (
        "SELECT network.*, (SELECT count(*) FROM lease WHERE lease.network = network.id) AS leased, "
        "(SELECT count(DISTINCT address) FROM lease WHERE lease.network = network.id) AS taken, "
        f"{problems} AS problem FROM network"
    )


def _format_address(address: int) -> str:
    return str(ipaddress.IPv4Address(address)) if address else ""


def to_response(reader: Reader, row: dict[str, Any]) -> Network:
    """The REST answer for a row of ``_sql``."""
    row = LATER_COLUMNS | row
    size = sum(last - first + 1 for first, last in service.assignable_ranges(reader, row)) if row["cidr"] else 0
    return Network(
        id=row["id"],
        name=row["name"],
        kind=row["kind"],
        bridge=row["bridge"],
        cidr=row["cidr"],
        gateway=row["gateway"],
        range_start=_format_address(row["range_start"]),
        range_end=_format_address(row["range_end"]),
        dns=msgspec.json.decode(row["dns"]),
        ipv6="assigned" if row["cidr6"] else "dropped" if row["cidr"] else "passes",
        mtu=row["mtu"],
        leased=row["leased"],
        free=max(0, size - row["taken"]),
        problem=row["problem"],
        addresses=row["addresses"].split(),
        slaac=bool(row["slaac"]),
        node=node_name(reader, row["node"]) if row["node"] else "",
        **{name: row[name] for name in ("vlan", "cidr6", "gateway6", "project", "firewall")},
    )


def list_networks(reader: Reader, request: ListQuery, where: str = "") -> Networks:
    """A page of networks."""
    columns = COLUMNS | {name: name for name in ("vlan", "cidr6", "project", "firewall") if reader.level > 1}
    numbered = frozenset({"cidr", "gateway"})
    rows, cursor = fetch_page(reader, f"{_sql(reader)} {where}", columns, request, numbered_fields=numbered)
    return Networks([to_response(reader, row) for row in rows], cursor, reader.applied_index)


def find_id(reader: Reader, text: str) -> str | None:
    """Find a network by id, name or bridge. The manual names networks by their bridge."""
    sql = "SELECT id FROM network WHERE id = ? OR name = ? OR bridge = ? ORDER BY name <> ?, id"
    row = reader.one(sql, (text, text, text, text))
    return row["id"] if row else None


@action("GET /v1/networks", cli="net list", permission="network.read", summary="List networks", response=Networks)
class ListNetworks(ListQuery, frozen=True, kw_only=True):
    """A network is a bridge on every node, with the addresses that VMs get on it."""

    def fetch(self, reader: Reader) -> Networks:
        return list_networks(reader, self)


@action(
    "GET /v1/networks/{network}",
    cli="net show",
    permission="network.read",
    summary="Show a network",
    response=Network,
)
class ShowNetwork(Query, frozen=True, kw_only=True):
    """Bridge, address range, DNS servers and free addresses of a network."""

    etag_rows = (("network", "id"), ("lease", "network"))
    network: Annotated[NameOrId, field("Network, by name, bridge or ID.", resource="network")]

    def fetch(self, reader: Reader) -> Network:
        row = reader.one(f"SELECT * FROM ({_sql(reader)}) WHERE id = ?", (self.network,))
        if row is None:
            raise NotFound("network-missing", f"there is no network {self.network}")
        return to_response(reader, row)


@action(
    "GET /v1/leases",
    cli="ipam leases",
    permission="network.read",
    summary="List assigned IP addresses",
    response=Leases,
)
class ListLeases(ListQuery, frozen=True, kw_only=True):
    """Each address with its VM, MAC address and network."""

    def fetch(self, reader: Reader) -> Leases:
        names = {"id": "id", "address": "text", "mac": "mac", "network": "network_name", "vm": "vm_name", "vm_id": "vm"}
        sql = _LEASES + (_LEASES6 if reader.level > 1 and reader.one("SELECT 1 FROM lease6 LIMIT 1") else "")
        rows, cursor = fetch_page(reader, sql, names, self, numbered_fields=frozenset({"id", "address"}))
        items = [
            LeaseInfo(
                id=row["id"],
                address=row["text"],
                mac=row["mac"],
                network=row["network_name"],
                vm=row["vm_name"],
                vm_id=row["vm"],
                since=rfc3339(row["at_ms"]),
            )
            for row in rows
        ]
        return Leases(items, cursor, reader.applied_index)
