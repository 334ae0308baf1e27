"""Lets users list, reserve and release the addresses that something else than a VM of the cluster uses."""

import ipaddress
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, ListQuery, action
from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.host.networks import parse_address
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network import reservations
from girginosvm.features.network.network.definition import prefixes
from girginosvm.features.network.network.ipv6 import lease_text
from girginosvm.features.network.network.records import Network, get_network, interfaces
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.shared.vm_view import get_vm_state
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

NetworkRef = Annotated[NameOrId, field("Network, by name, bridge or ID.", resource="network")]
Address = Annotated[str, field("IP address in the network.", max_length=49)]
_SQL: Final = "SELECT r.*, text || ' ' || name AS id, name FROM reservation r JOIN network ON network.id = r.network"
_COLUMNS: Final = {"id": "id", "address": "text", "network": "name", "mac": "mac", "note": "note"}


class Reservation(msgspec.Struct, frozen=True):
    """A reserved address. ``mac``: the device on which `net address sync` has seen it; empty if a user has
    reserved it."""

    id: str
    address: str
    network: str
    mac: str
    note: str
    since: str


class Reservations(msgspec.Struct, frozen=True):
    """A page of reservations."""

    items: list[Reservation]
    next: str
    applied_index: int


class _ListedReservation(reservations.ReservedAddress, frozen=True, kw_only=True):
    id: str
    name: str  # of the network


def find_text(network: Network, text: str) -> str:
    """Return an address as the leases of this network spell it, or "" if it is not in the network."""
    try:
        address = parse_address(text.removesuffix("/64"))
    except ValueError:
        return ""
    return (
        lease_text(network, address) if any(address in ipaddress.ip_network(net) for net in prefixes(network)) else ""
    )


def reserve(tx: Tx, network: Network, text: str, *, mac: str = "", note: str = "") -> None:
    """Reserve a free address, and log that."""
    reservations.reserve(tx, network.id, text, mac=mac, note=note)
    record_event(tx, "network.reserved", network, text)


def record_event(tx: Tx, kind: str, network: Network, text: str) -> None:
    """Log what has happened to an address."""
    tx.event(kind, "network", network.id, event_text(kind, address=text, name=network.name))


@action(
    "GET /v1/reservations",
    cli="ipam reservations",
    permission="network.read",
    summary="List reserved addresses",
    response=Reservations,
)
class ListReservations(ListQuery, frozen=True, kw_only=True):
    """Reserved addresses are not assigned to new VMs. `net address reserve` and `net address sync` add reservations."""

    def fetch(self, reader: Reader) -> Reservations:
        page, cursor = load_page(_ListedReservation, reader, _SQL, _COLUMNS, self)
        items = [
            Reservation(item.id, item.address, item.name, item.mac, item.note, rfc3339(item.at_ms)) for item in page
        ]
        return Reservations(items, cursor, reader.applied_index)


@action(
    "POST /v1/networks/{network}/reserve",
    cli="ipam reserve",
    permission="network.change",
    summary="Keep an address from being assigned",
    audit="reserve {address} in network {network}",
    response=dict[str, str],
    levels=(2,),
    positionals=("address",),
    examples=("girginosvm net address reserve servers 192.0.2.150 --notes printer",),
)
class ReserveAddress(Command, frozen=True, kw_only=True):
    """It stays reserved until `net address release`."""

    network: NetworkRef
    address: Address
    note: Annotated[str, field("What uses it.", flag="notes", former_flag="note", max_length=200)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        network = get_network(tx, self.network)
        text = find_text(network, self.address)
        if not text:
            detail = phrase(
                "{address} is not an address of network {network}", address=repr(self.address), network=network.name
            )
            raise Invalid("address-outside", detail, errors=(field_error("/address", detail),))
        has_address = "network.id = ?1 AND (?2 IN (address, address6) OR instr(' ' || secondary || ' ', ?3))"
        for nic in interfaces(tx, has_address, self.network, text, f" {text} "):
            raise Conflict(
                "address-taken",
                phrase("{value} is already assigned to VM {vm}", value=text, vm=get_vm_state(tx, nic.vm).name),
            )
        reserve(tx, network, text, note=self.note)
        return {"address": text, "state": "reserved"}


@action(
    "POST /v1/networks/{network}/release",
    cli="ipam release",
    permission="network.change",
    summary="End the reservation of an address",
    audit="release {address} in network {network}",
    response=dict[str, str],
    levels=(2,),
    positionals=("address",),
)
class ReleaseAddress(Command, frozen=True, kw_only=True):
    """The address can then be assigned to a VM."""

    network: NetworkRef
    address: Address

    def apply(self, tx: Tx) -> dict[str, str]:
        network = get_network(tx, self.network)
        text = find_text(network, self.address)
        if not reservations.release(tx, network.id, text):
            raise NotFound(
                "reservation-missing",
                phrase("{address} is not reserved in network {network}", address=self.address, network=network.name),
            )
        record_event(tx, "network.released", network, text)
        return {"address": text, "state": "free"}
