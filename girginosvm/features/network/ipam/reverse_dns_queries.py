"""Lists reverse DNS names, also as the records of a zone file."""

import ipaddress
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.fields import field
from girginosvm.core.host.networks import parse_prefix
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.ipam.reverse_dns_commands import invalid
from girginosvm.features.network.ipam.reverse_dns_service import IS_CURRENT
from girginosvm.features.network.ipam.reverse_dns_zones import record_names, zone_warning
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_NAMES: Final = f"""
SELECT vm.id || ' ' || address AS id, reverse_name.created_index, address, reverse_name.name, vm.name AS vm,
  vm.id AS vm_id, vm.project
FROM reverse_name JOIN vm ON vm.id = reverse_name.vm WHERE {IS_CURRENT}"""


class ReverseName(msgspec.Struct, frozen=True, kw_only=True):
    """The host name that an address of a VM should resolve to."""

    address: str
    name: str
    vm: str
    vm_id: str
    project: str


class ReverseNames(msgspec.Struct, frozen=True):
    """A page of reverse DNS names."""

    items: list[ReverseName]
    next: str
    applied_index: int


class ReverseZone(msgspec.Struct, frozen=True):
    """``records``: lines of a zone file, with absolute names, in the order of their addresses. ``warning``: why
    they may not fit your zone, if you have named none."""

    records: list[str]
    warning: str = ""


@action(
    "GET /v1/reverse-names",
    cli="rdns list",
    permission="rdns.read",
    summary="List reverse DNS names",
    response=ReverseNames,
)
class ListReverseNames(ListQuery, frozen=True, kw_only=True):
    """A name is deleted when its address is removed from the VM."""

    def fetch(self, reader: Reader) -> ReverseNames:
        rows, cursor = fetch_page(reader, _NAMES, {name: name for name in ReverseName.__struct_fields__}, self)
        return ReverseNames(msgspec.convert(rows, list[ReverseName]), cursor, reader.applied_index)


@action(
    "GET /v1/reverse-names/zone",
    cli="rdns zone",
    permission="rdns.read",
    summary="Print the PTR records of a network for a zone file",
    response=ReverseZone,
    examples=(
        "girginosvm net rdns list --zone-file --cidr 203.0.113.0/24",
        "girginosvm net rdns list --zone-file --cidr 203.0.113.64/26 --zone 64/26.113.0.203.in-addr.arpa",
    ),
)
class ShowReverseZone(Query, frozen=True, kw_only=True):
    """The output has no SOA and NS records: include it in your zone with $INCLUDE."""

    computes_long = True
    cidr: Annotated[str, field("The IPv4 or IPv6 network of the zone.", max_length=64)]
    zone: Annotated[
        str,
        field(
            "Name of the zone, if the network is smaller than a /24 or has several zones.",
            max_length=249,
        ),
    ] = ""

    def fetch(self, reader: Reader) -> ReverseZone:
        try:
            network = parse_prefix(self.cidr)
        except ValueError as error:
            raise invalid("/cidr", phrase("{reason}", reason=error)) from error
        try:
            name_of = record_names(network, self.zone)
        except ValueError as error:
            raise invalid("/zone", phrase("{reason}", reason=error)) from error
        names = {ipaddress.ip_address(row["address"]): row["name"] for row in reader.all(f"{_NAMES} ORDER BY 2, 1")}
        inside = sorted((address for address in names if address in network), key=int)
        records = [f"{owner}. IN PTR {names[address]}." for address in inside if (owner := name_of(address))]
        return ReverseZone(records, "" if self.zone else zone_warning(network))
