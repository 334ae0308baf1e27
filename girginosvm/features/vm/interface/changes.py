"""Checks a change of an interface, and writes it to the database."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.host.host_types import Link
from girginosvm.core.host.networks import eui64_address
from girginosvm.core.parsing.vlans import normalize_vlans
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.leases import changes as leases
from girginosvm.features.network.network.leases import macs
from girginosvm.features.network.network.records import MAX_SECONDARY_ADDRESSES, Interface, interfaces_of
from girginosvm.features.vm.hardware.interfaces import missing_interface, require_usable_network
from girginosvm.features.vm.order.service import extras_of, store_extras
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.options import (
    get_options,
    store_options,
)
from girginosvm.features.vm.vm.records import Nic, Vm
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_AUTO: Final = "auto"


class NewSettings(msgspec.Struct, frozen=True, kw_only=True, tag="settings"):
    """What a user has requested for an interface. An empty value stays, and ``auto`` is replaced by a free one."""

    network: str = ""
    mac: str = ""
    address: str = ""
    address6: str = ""
    # These are not stored while they are unset, so that log entries of feature level 3 give the same rows.
    is_connected: bool | msgspec.UnsetType = msgspec.UNSET
    vlans: str | msgspec.UnsetType = msgspec.UNSET

    def write(self, tx: Tx, vm: Vm, nic: Interface) -> None:
        """Give the interface these settings, or raise the reason against them."""
        if self.mac == _AUTO:
            mac = macs.generate(tx, vm.id, nic.n)
        else:
            mac = macs.check_chosen(tx, self.mac or nic.mac, present=nic.mac)
        network = self.network or nic.network.id
        address = self._renumber(tx, nic, mac) if network == nic.network.id else self._move(tx, vm, nic, mac)
        rows.update_nic(tx, Nic(vm=vm.id, n=nic.n, network=network, mac=mac, address=address, tap=nic.tap))
        changed = get_interface(tx, vm, nic.n)
        self._write_link(tx, vm, changed, has_moved=network != nic.network.id)
        if what := _describe_change(nic, changed):
            options = get_options(tx, vm.id)
            store_options(tx, vm.id, replace(options, interface_changes=options.interface_changes + 1))
            text = event_text("vm.interface-changed", name=vm.name, number=nic.n, what=what)
            tx.event("vm.interface-changed", "vm", vm.id, text)

    def _write_link(self, tx: Tx, vm: Vm, nic: Interface, *, has_moved: bool) -> None:
        """VLANs do not follow to another network, where the same numbers may belong to others."""
        options = get_options(tx, vm.id)
        old = options.link(nic.n)
        new = Link(
            old.is_connected if self.is_connected is msgspec.UNSET else self.is_connected,
            normalize_vlans(self.vlans) if self.vlans is not msgspec.UNSET else "" if has_moved else old.vlans,
        )
        if new.vlans and not nic.network.carries_vlans:
            detail = phrase(
                "network {name} cannot carry VLANs; choose one of the kind bridge that is not a VLAN itself",
                name=nic.network.name,
            )
            raise Invalid("network-invalid", detail, errors=(field_error("/vlans", detail),))
        if new != old:
            store_options(tx, vm.id, options.with_link(nic.n, new))
            what = f"{_describe_link(old)} -> {_describe_link(new)}"
            text = event_text("vm.interface-changed", name=vm.name, number=nic.n, what=what)
            tx.event("vm.interface-changed", "vm", vm.id, text)

    def _move(self, tx: Tx, vm: Vm, nic: Interface, mac: str) -> str:
        """Exchange all leases for those of another network, and return the IPv4 address."""
        require_usable_network(tx, vm, self.network)
        networks.release(tx, vm.id, mac=nic.mac)
        addresses = {"address": _chosen(self.address), "address6": _chosen(self.address6)}
        return networks.lease(tx, self.network, vm=vm.id, nic=nic.n, project=vm.project, mac=mac, **addresses).address

    def _renumber(self, tx: Tx, nic: Interface, mac: str) -> str:
        """Change the leases within the network, and return the IPv4 address."""
        address6, network = self.address6, nic.network
        if mac != nic.mac:
            if network.slaac and nic.address6 == str(eui64_address(network.cidr6, nic.mac)):
                address6 = _chosen(address6) or str(eui64_address(network.cidr6, mac))  # the guest forms this one
            leases.change_mac(tx, nic, mac)
            nic = replace(nic, mac=mac)
        if address6:
            leases.replace_primary(tx, nic, _chosen(address6), is_ipv6=True)
        return leases.replace_primary(tx, nic, _chosen(self.address), is_ipv6=False) if self.address else nic.address


class AddressRemoval(msgspec.Struct, frozen=True, tag="removal"):
    """The release of a secondary address."""

    address: str

    def write(self, tx: Tx, vm: Vm, nic: Interface) -> None:
        """Release the address, or raise the reason against that."""
        text = leases.find_lease(nic, self.address)
        if not text:
            raise missing_address(vm, self.address)
        if text not in nic.secondary:
            detail = phrase("{address} is a primary address of VM {name}", address=text, name=vm.name)
            hint = phrase(
                "replace it instead: girginosvm vm nic set {name} --nic {n} --address auto", name=vm.name, n=nic.n
            )
            raise Conflict("address-primary", detail, hint=hint)
        leases.release(tx, nic, text)
        tx.event("vm.address-removed", "vm", vm.id, event_text("vm.address-removed", name=vm.name, address=text))


class AddressesRemoval(msgspec.Struct, frozen=True, tag="removals"):
    """The release of several secondary addresses, which an order no longer includes.

    The order gets the number ``ordered`` only with the release, so that its request can be repeated after a failure.
    """

    addresses: tuple[str, ...]
    ordered: int

    def write(self, tx: Tx, vm: Vm, nic: Interface) -> None:
        """Release the addresses, or raise the reason against that."""
        for address in self.addresses:
            AddressRemoval(address).write(tx, vm, nic)
        store_extras(tx, vm.id, msgspec.structs.replace(extras_of(tx, vm.id), addresses=self.ordered))


Change = NewSettings | AddressRemoval | AddressesRemoval


def add_address(tx: Tx, vm: Vm, nic: Interface, address: str, *, is_ipv6: bool) -> str:
    """Give an interface a secondary address, and return it. Without a choice it is IPv4, if the network has that."""
    if len(nic.secondary) >= MAX_SECONDARY_ADDRESSES:
        detail = phrase(
            "an interface can have {limit} secondary addresses; use another interface", limit=MAX_SECONDARY_ADDRESSES
        )
        raise Conflict("too-many-devices", detail)
    address = _chosen(address)
    is_ipv6 = is_ipv6 or (":" in address if address else bool(nic.address6 and not nic.address))
    text = leases.add_secondary(tx, nic, address, is_ipv6=is_ipv6)
    tx.event("vm.address-added", "vm", vm.id, event_text("vm.address-added", name=vm.name, address=text))
    return text


def get_interface(db: Database, vm: Vm, number: int) -> Interface:
    """Return an interface of a VM. Raises NotFound ``interface-missing``."""
    for nic in interfaces_of(db, vm.id):
        if nic.n == number:
            return nic
    raise missing_interface(vm, number)


def missing_address(vm: Vm, address: str) -> NotFound:
    """Return the error for an address that a VM does not have."""
    detail = phrase("VM {name} does not have the address {address}", name=vm.name, address=repr(address))
    return NotFound("address-unassigned", detail, hint=f"girginosvm vm show --addresses {vm.name}")


def _chosen(value: str) -> str:
    return "" if value == _AUTO else value


def _describe_link(link: Link) -> str:
    return ("link up" if link.is_connected else "link down") + (f" VLAN {link.vlans}" if link.vlans else "")


def _describe_change(old: Interface, new: Interface) -> str:
    before, after = ((nic.network.name, nic.mac, " ".join(nic.assigned) or "DHCP") for nic in (old, new))
    return ", ".join(f"{was} -> {now}" for was, now in zip(before, after, strict=True) if was != now)
