"""Compares the addresses of a network in the database with those that hosts have seen."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Literal

import msgspec

from girginosvm.features.network.ipam.reservations import find_text
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.records import Interface, Network, interfaces
from girginosvm.features.network.network.reservations import reserved_in
from girginosvm.state.records import Database


class SeenAddress(msgspec.Struct, frozen=True, order=True):
    """A device has answered for an address, or a guest agent has reported it. ``vm``: its libvirt domain."""

    network: str
    address: str
    mac: str
    vm: str = ""


class Difference(msgspec.Struct, frozen=True):
    """``kind`` is one of:

    * `unassigned`: something else than a VM of the cluster uses a free address;
    * `conflict`: it uses the address of ``vm``;
    * `guest-differs`: the guest has an address that is not assigned to it, and that its filter blocks;
    * `unused-reservation`, `unused-lease`: nothing has the address any more;
    * `missing-lease`: an interface has an address that counts as free.

    ``result`` is what was done: `reserved`, `released`, `restored`, or `none`."""

    kind: Literal["unassigned", "conflict", "guest-differs", "unused-reservation", "unused-lease", "missing-lease"]
    network: str
    address: str
    mac: str
    vm: str = ""
    result: str = "none"


def find_differences(
    db: Database, network: Network, seen: Iterable[SeenAddress], *, is_complete: bool
) -> Iterator[Difference]:
    """Yield the differences in one network. ``is_complete``: all nodes have answered, so what was not seen is gone."""
    name, nics = network.name, interfaces(db, "network.id = ?", network.id)
    by_mac, holders = {nic.mac: nic for nic in nics}, {text: nic for nic in nics for text in nic.assigned}
    reserved = {reservation.address: reservation for reservation in reserved_in(db, network.id)}
    in_use = {network.gateway, network.gateway6}
    for item in seen:
        text = find_text(network, item.address) if item.network == network.id else ""
        if not text or (item.mac in by_mac and text in by_mac[item.mac].assigned):
            continue
        if item.mac in by_mac:  # never reserved: a customer could report all addresses
            yield Difference("guest-differs", name, text, item.mac, _vm_name(db, by_mac[item.mac]))
            continue
        if text in holders:
            yield Difference("conflict", name, text, item.mac, _vm_name(db, holders[text]))
        elif text not in reserved and text not in in_use:
            yield Difference("unassigned", name, text, item.mac, item.vm)
        in_use.add(text)
    for text, reservation in reserved.items():
        if is_complete and reservation.mac and text not in in_use and not _belongs_to_vm(db, reservation.mac):
            yield Difference("unused-reservation", name, text, reservation.mac, reservation.note)
    leases = networks.leased_addresses(db, network.id)
    for mac, text in leases:
        if mac not in by_mac or text not in by_mac[mac].assigned:
            yield Difference("unused-lease", name, text, mac)
    leased = set(leases)
    for mac, nic in by_mac.items():
        if nic.address and (mac, nic.address) not in leased:
            yield Difference("missing-lease", name, nic.address, mac, _vm_name(db, nic))


def _vm_name(db: Database, nic: Interface) -> str:
    return str(db.value("SELECT name FROM vm WHERE id = ?", (nic.vm,)))


def _belongs_to_vm(db: Database, mac: str) -> bool:
    """Return whether a VM has this MAC address. An adopted or unmanaged VM keeps its address while it is off."""
    return bool(
        db.one("SELECT 1 FROM vm_nic WHERE mac = ?1 UNION SELECT 1 FROM vm_foreign WHERE instr(nics, ?1)", (mac,))
    )
