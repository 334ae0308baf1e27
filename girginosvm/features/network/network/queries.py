"""Queries that list and show networks and their leases."""

import ipaddress
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.network.network import records, service
from girginosvm.features.network.network.responses import LeaseInfo, Leases, Network, Networks
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record, to_record

_NETWORKS: Final = """
SELECT network.*, (SELECT count(*) FROM lease WHERE lease.network = network.id) AS leased,
  (SELECT count(DISTINCT address) FROM lease WHERE lease.network = network.id) AS taken,
  ifnull((
    SELECT group_concat(problem_on_node, '; ') FROM (
      SELECT ifnull(node.name, p.node) || ': ' || problem AS problem_on_node FROM network_problem p
      LEFT JOIN node ON node.id = p.node
      WHERE p.network = network.id ORDER BY problem_on_node)), '') AS problem
FROM network"""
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


class _ListedNetwork(records.Network, frozen=True, kw_only=True):
    leased: int
    taken: int  # less than ``leased`` if VMs on different hosts have the same address of a NAT network
    problem: str


class _ListedLease(Record, frozen=True, kw_only=True):
    id: str
    text: str
    mac: str
    network_name: str
    vm: str
    vm_name: str
    at_ms: int


def _format_address(address: int) -> str:
    return str(ipaddress.IPv4Address(address)) if address else ""


def _to_response(reader: Reader, network: _ListedNetwork) -> Network:
    size = sum(last - first + 1 for first, last in service.assignable_ranges(reader, network)) if network.cidr else 0
    return Network(
        id=network.id,
        name=network.name,
        kind=network.kind,
        bridge=network.bridge,
        cidr=network.cidr,
        gateway=network.gateway,
        range_start=_format_address(network.range_start),
        range_end=_format_address(network.range_end),
        dns=msgspec.json.decode(network.dns),
        ipv6="assigned" if network.cidr6 else "dropped" if network.cidr else "passes",
        mtu=network.mtu,
        leased=network.leased or reader.value("SELECT count(*) FROM lease6 WHERE network = ?", (network.id,)) or 0,
        free=max(0, size - network.taken),
        problem=network.problem,
        addresses=network.addresses.split(),
        slaac=network.slaac,
        node=node_name(reader, network.node) if network.node else "",
        vlan=network.vlan,
        cidr6=network.cidr6,
        gateway6=network.gateway6,
        project=network.project,
        firewall=network.firewall,
        dhcp=network.dhcp,
    )


def list_networks(reader: Reader, request: ListQuery, where: str = "") -> Networks:
    """Return a page of networks. They can be filtered and sorted only by the columns of the active feature level."""
    columns = COLUMNS | {name: name for name in ("vlan", "cidr6", "project", "firewall") if reader.level > 1}
    numbered = frozenset({"cidr", "gateway"})
    rows, cursor = fetch_page(reader, f"{_NETWORKS} {where}", columns, request, numbered_fields=numbered)
    return Networks(
        [_to_response(reader, to_record(_ListedNetwork, row)) for row in rows], cursor, reader.applied_index
    )


def find_id(reader: Reader, text: str) -> str | None:
    """Find a network by id, name or bridge. Raises Conflict ``network-ambiguous`` for a bridge with several."""
    network: str | None = reader.value("SELECT id FROM network WHERE ?1 IN (id, name) ORDER BY name <> ?1, id", (text,))
    found = [] if network else records.networks_on_bridge(reader, text)
    if len(found) > 1:
        names = ", ".join(each.name for each in found[:10])
        detail = phrase("bridge {bridge} has several networks; use the name: {names}", bridge=text, names=names)
        raise Conflict("network-ambiguous", detail)
    return found[0].id if found else network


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
        network = reader.load_one(_ListedNetwork, f"SELECT * FROM ({_NETWORKS}) WHERE id = ?", (self.network,))
        if network is None:
            raise NotFound("network-missing", phrase("there is no network {network}", network=self.network))
        return _to_response(reader, network)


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
        sql = _LEASES + (_LEASES6 if reader.one("SELECT 1 FROM lease6 LIMIT 1") else "")
        rows, cursor = fetch_page(reader, sql, names, self, numbered_fields=frozenset({"id", "address"}))
        items = [
            LeaseInfo(
                id=lease.id,
                address=lease.text,
                mac=lease.mac,
                network=lease.network_name,
                vm=lease.vm_name,
                vm_id=lease.vm,
                since=rfc3339(lease.at_ms),
            )
            for lease in (to_record(_ListedLease, row) for row in rows)
        ]
        return Leases(items, cursor, reader.applied_index)
