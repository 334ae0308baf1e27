"""Finds the network, the MAC address and the IP addresses of each interface of an imported VM. Changes nothing."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import SourceNic, SourceVm
from girginosvm.core.errors import Invalid, NotFound, Problem
from girginosvm.core.parsing.stable_text import ip_text, is_link_local
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.definition import prefixes
from girginosvm.features.network.network.leases import macs
from girginosvm.features.network.network.records import (
    MAX_SECONDARY_ADDRESSES,
    Network,
    find_network,
    network_named,
    networks_on_bridge,
)
from girginosvm.features.transfer.vm_import.fields import ImportChoices, invalid_field, parse_map
from girginosvm.features.transfer.vm_import.task import AddressChoice
from girginosvm.features.vm.defaults.resolver import Defaults
from girginosvm.features.vm.hardware.interfaces import MAX_INTERFACES
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_AUTO: Final = "auto"
_NONE: Final = "none"


class NewInterface(msgspec.Struct, frozen=True, kw_only=True):
    """``number`` is its position in the source. ``lost`` has the known addresses that do not fit its network.

    ``lost_mac`` is the MAC address of the source, if no guest may have it here."""

    number: int
    network: Network
    mac: str
    addresses: tuple[str, ...]
    lost: tuple[str, ...]
    lost_mac: str = ""
    named: tuple[str, ...] = ()  # the values of --address for it

    def address_choice(self) -> AddressChoice:
        """Return where its addresses come from. ``auto`` is a choice for both IP versions."""
        versions = {4, 6} if _AUTO in self.named else {6 if ":" in address else 4 for address in self.named}
        is_free = all(":" in address for address in self.addresses)
        return AddressChoice(source_nic=self.number, chosen_versions=tuple(sorted(versions)), is_free=is_free)

    def remarks(self) -> Iterator[Message]:
        """Say where the anti-spoofing filter could cut the guest off."""
        if self.lost_mac:
            yield phrase(
                "interface {number} gets a new MAC address, because {mac} is reserved for hosts and gateways; "
                "correct DHCP reservations and other settings that name the old address",
                number=self.number,
                mac=self.lost_mac,
            )
        if self.lost:
            yield phrase(
                "interface {number} cannot use {addresses} in network {network}",
                number=self.number,
                addresses=", ".join(self.lost),
                network=self.network.name,
            )
        if self.network.cidr and all(":" in address for address in self.addresses):
            yield free_address_remark(self.number, self.network)


def free_address_remark(number: int, network: Network) -> Message:
    """Return the remark for an interface of the source whose address in the guest is not known."""
    return phrase(
        "interface {number} gets a free address of network {network}, and every other one is blocked; "
        "if the guest has a fixed address, give the interface that one",
        number=number,
        network=network.name,
    )


def source_nics(source: SourceVm) -> tuple[SourceNic, ...]:
    """Return the interfaces of a source. Plain disk files describe none, and get one."""
    return (SourceNic(network=""),) if source.platform == "file" else source.nics


def plan_interfaces(
    db: Reader | Tx, source: SourceVm, choices: ImportChoices, *, is_alone: bool = True
) -> list[NewInterface]:
    """Return the interfaces that the VM gets. Raises the reason if a network or an address does not fit.

    Only a VM that ``is_alone`` in its request may get the default network, which would join those of a whole host."""
    nics = source_nics(source)
    networks = _choose_networks(db, nics, choices, is_alone)
    if len(networks) > MAX_INTERFACES:
        detail = phrase(
            "a VM has at most {count} interfaces; leave some out with --map-network NET=none", count=MAX_INTERFACES
        )
        raise Invalid("import-unsupported", detail)
    named_macs = _by_interface("macs", choices.macs, networks)
    named_addresses = _by_interface("addresses", choices.addresses, networks)
    interfaces = []
    for number, network in networks.items():
        named = named_addresses[number]
        wanted = list(dict.fromkeys(filter(None, map(_plain_address, named or nics[number].addresses))))
        kept = [address for address in wanted if contains(network, address)][:MAX_SECONDARY_ADDRESSES]
        lost = [address for address in wanted if address not in kept] if prefixes(network) else []
        lost_mac = "" if named_macs[number] else _mac_to_replace(db, nics[number].mac)
        mac = "" if lost_mac else _check_mac(db, named_macs[number][-1] if named_macs[number] else nics[number].mac)
        interfaces.append(
            NewInterface(
                number=number,
                network=network,
                mac=mac,
                addresses=tuple(kept),
                lost=tuple(lost),
                lost_mac=lost_mac,
                named=tuple(named),
            )
        )
    return interfaces


@since(level=5, before=lambda db, mac: "")
def _mac_to_replace(db: Reader | Tx, mac: str) -> str:
    """Return the MAC address of a source if it is reserved here. Earlier levels refuse the import."""
    return mac if macs.has_reserved_prefix(mac) else ""


def map_port_groups(
    db: Database, source: DescribedVm, pairs: Sequence[str], other_network: str
) -> tuple[DescribedVm, tuple[str, ...]]:
    """Let the name of a whole libvirt network stand for those of its port groups that have no network of their own.

    Returns the source with a remark for each such port group, and the pairs of ``--map-network`` for its interfaces."""
    if not any(source.whole_networks):
        return source, tuple(pairs)
    mapped, remarks = parse_map("networks", pairs, None), []
    for nic, whole in zip(source.nics, source.whole_networks, strict=True):
        if not whole or nic.network.casefold() in mapped:
            continue
        namesake = None if other_network or _namesake(db, nic) else _namesake(db, SourceNic(network=whole))
        if name := mapped.get(whole.casefold(), namesake.name if namesake else ""):
            mapped[nic.network.casefold()] = name
            remark = phrase(
                "the port group {name} goes to network {network}, as do the other port groups of {whole}; "
                "--map-network {name}=NETWORK keeps it separate",
                name=nic.network,
                network=name,
                whole=whole,
            )
            remarks += [] if name == _NONE else [remark]
    only_whole = {name.casefold() for name in source.whole_networks} - {nic.network.casefold() for nic in source.nics}
    own_pairs = tuple(f"{old}={new}" for old, new in mapped.items() if not (old and old in only_whole))
    return msgspec.structs.replace(source, remarks=(*source.remarks, *remarks)), own_pairs


def _choose_networks(
    db: Reader | Tx, nics: Sequence[SourceNic], choices: ImportChoices, is_alone: bool
) -> dict[int, Network]:
    """Separate networks of the source are never joined unless the user says so."""
    mapped, networks = parse_map("networks", choices.networks, [nic.network for nic in nics]), {}
    has_one_network = is_alone and len({nic.network for nic in nics}) == 1
    for number, nic in enumerate(nics):
        name = mapped.get(nic.network.casefold(), choices.network)
        if name == _NONE:
            continue
        if name:
            network = network_named(db, name) or find_network(db, name)
            detail = phrase("there is no network {name}", name=name)
        else:
            network = _namesake(db, nic) or (_default_network(db, choices.project) if has_one_network else None)
            detail = phrase(
                "choose a network for {name} of the source, with --map-network or --network", name=nic.network
            )
        if network is None:
            raise NotFound("network-missing", detail, hint="girginosvm net list")
        networks[number] = network
    return networks


@since(level=5, before=lambda db, _: network_named(db, "default"))
def _default_network(db: Reader | Tx, project: str) -> Network | None:
    return find_network(db, Defaults(db, project).choose("network").value)


def _namesake(db: Database, nic: SourceNic) -> Network | None:
    on_bridge = networks_on_bridge(db, nic.network)
    return network_named(db, nic.network.lower()) or (on_bridge[0] if len(on_bridge) == 1 else None)


def _by_interface(field: str, entries: Sequence[str], networks: dict[int, Network]) -> dict[int, list[str]]:
    """A value without a number goes to the first interface that can have it, and ``auto`` to all of them."""
    values: dict[int, list[str]] = {number: [] for number in networks}
    for entry in entries:
        named, _, value = (part.strip().lower() for part in entry.rpartition("="))
        numbers = [number for number in networks if named in ("", str(number))]
        if value != _AUTO:
            numbers = numbers[:1] if field == "macs" else _first_that_fits(value, {n: networks[n] for n in numbers})
        if not (numbers and value):
            detail = phrase(
                "{value} matches no interface; check the number of the interface, and that the address "
                "belongs to its network",
                value=repr(entry),
            )
            raise invalid_field(field, detail)
        for number in numbers:
            values[number].append(value)
    return values


def _first_that_fits(address: str, networks: dict[int, Network]) -> list[int]:
    """Return the first interface whose network has this address. Raises Invalid if only the networks are wrong."""
    numbers = [number for number, network in networks.items() if contains(network, address)]
    if networks and not numbers and _plain_address(address):
        names = dict.fromkeys(f"{each.name} ({', '.join(prefixes(each)) or '-'})" for each in networks.values())
        detail = phrase(
            "{address} is outside of {networks}; choose another address or network",
            address=address,
            networks=", ".join(names),
        )
        raise invalid_field("addresses", detail)
    return numbers[:1]


def _plain_address(text: str) -> str:
    """Return an address without its prefix length, or an empty text if it is none that needs a lease."""
    try:
        address = ipaddress.ip_interface(text).ip
    except ValueError:
        return ""
    return "" if is_link_local(address) else ip_text(address)


def contains(network: Network, text: str) -> bool:
    """Return whether an address belongs to a prefix of the network."""
    address = _plain_address(text)
    ranges = map(ipaddress.ip_network, prefixes(network))
    return bool(address) and any(ipaddress.ip_address(address) in each for each in ranges)


def _check_mac(db: Database, mac: str) -> str:
    try:
        return "" if mac in ("", _AUTO) else macs.check_chosen(db, mac)
    except Problem as problem:
        problem.set_hint(phrase("--mac auto gives the VM new MAC addresses"))
        raise
