"""Finds out which interface of the source has which name in the guest. It uses evidence, and never guesses."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from fnmatch import fnmatchcase

import msgspec

from girginosvm.core.converter.network_files.found import FoundInterface, FoundNetwork
from girginosvm.core.converter.network_files.profile import is_name
from girginosvm.core.converter.nic_places import NicPlace
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase


class SourceInterface(msgspec.Struct, frozen=True, kw_only=True):
    """An interface of the source. ``new_mac`` is empty if the new VM does not get the interface."""

    number: int
    mac: str = ""
    new_mac: str = ""
    addresses: tuple[str, ...] = ()  # those that the source reports
    place: NicPlace = NicPlace()


class MatchedInterface(msgspec.Struct, frozen=True, kw_only=True):
    """An interface of the new VM, with its number in the source. ``name`` is empty if the guest needs none.

    With ``has_rule``, the guest itself already gives this MAC address the name."""

    number: int
    mac: str
    name: str = ""
    addresses: tuple[str, ...] = ()
    uses_dhcp: bool = False
    has_rule: bool = False


class MatchedNetwork(msgspec.Struct, frozen=True, kw_only=True):
    """The interfaces whose settings in the guest are known, and all that the user has to be told."""

    interfaces: tuple[MatchedInterface, ...] = ()
    notes: tuple[Message, ...] = ()

    @property
    def names(self) -> dict[str, str]:
        """The names to keep, by the MAC addresses of the new VM."""
        return {interface.mac: interface.name for interface in self.interfaces if interface.name}


_Evidence = Callable[[FoundInterface, SourceInterface], bool]


def match(found: FoundNetwork, interfaces: Sequence[SourceInterface]) -> MatchedNetwork:
    """Pair the interfaces of the guest's files with those of the source, by the strongest evidence first."""
    macs = {nic.mac for nic in interfaces}
    # Files for a MAC address that the source does not have are left from earlier hardware.
    left = [each for each in found.interfaces if not each.mac or each.mac in macs or "" in macs]
    free, pairs = list(interfaces), {}
    for evidence in _evidence(found, interfaces):
        fitting = [(guest, nic) for guest in left for nic in free if evidence(guest, nic)]
        for guest, nic in fitting:
            if sum(other is guest or its is nic for other, its in fitting) == 1:
                pairs[nic.number] = guest
                left.remove(guest)
                free.remove(nic)
    matched, notes = [], list(found.notes)
    for nic in interfaces:
        if nic.new_mac and nic.number in pairs:
            matched.append(_matched(pairs[nic.number], nic))
            notes += _warnings(pairs[nic.number], nic)
    unpaired = [each for each in found.interfaces if each.is_active and each not in pairs.values()]
    notes += _unpaired_notes(unpaired, left, [nic for nic in free if nic.new_mac])
    notes += _swap_notes(matched, [nic.number for nic in interfaces if nic.new_mac])
    return MatchedNetwork(interfaces=tuple(matched), notes=tuple(notes))


def _evidence(found: FoundNetwork, interfaces: Sequence[SourceInterface]) -> Iterator[_Evidence]:
    names = [each.name for each in found.interfaces if each.is_active and is_name(each.name)]
    kernel_names = [name for name in names if re.fullmatch("eth[0-9]+", name)]
    uses_kernel_names = bool(kernel_names) and (found.has_kernel_names or kernel_names == names)
    yield lambda guest, nic: bool(nic.mac) and guest.mac == nic.mac
    yield lambda guest, nic: bool(guest.mac) and not nic.mac and guest.mac == nic.new_mac
    yield lambda guest, nic: bool(guest.name) and guest.name == nic.place.reported_name
    yield lambda guest, nic: bool(nic.mac) and guest.own_mac == nic.mac and not guest.group
    if uses_kernel_names:
        by_order = _kernel_names(interfaces)
        yield lambda guest, nic: guest.name == by_order.get(nic.number) and not nic.place.reported_name
    else:
        yield lambda guest, nic: guest.is_active and guest.name in nic.place.names
        yield lambda guest, nic: guest.name in nic.place.names
    yield lambda guest, nic: bool(_hosts(guest.addresses) & _hosts(nic.addresses))
    yield lambda guest, nic: guest.is_active and bool(_name_for_pattern(guest, nic))
    if len(interfaces) == 1:
        yield lambda guest, nic: guest.is_active and not (is_name(guest.name) and nic.place.reported_name)


def _kernel_names(interfaces: Sequence[SourceInterface]) -> dict[int, str]:
    """Return the names that the kernel gives. With several drivers, they depend on which one is loaded first."""
    orders = {nic.place.order for nic in interfaces} - {None}
    if len(interfaces) > 1 and (len({nic.place.model for nic in interfaces}) > 1 or len(orders) < len(interfaces)):
        return {}
    ordered = sorted(interfaces, key=lambda nic: nic.place.order or 0)
    return {nic.number: f"eth{position}" for position, nic in enumerate(ordered)}


def _hosts(addresses: Sequence[str]) -> set[str]:
    return {address.partition("/")[0] for address in addresses}


def _name_for_pattern(guest: FoundInterface, nic: SourceInterface) -> str:
    names = [nic.place.reported_name] if nic.place.reported_name else nic.place.names
    fitting = (name for name in names if is_name(name) and fnmatchcase(name, guest.name))
    return "" if is_name(guest.name) else next(fitting, "")


def _fits_any_slot(pattern: str) -> bool:
    return pattern in ("", "*", "e*", "en*", "enp*")


def _matched(guest: FoundInterface, nic: SourceInterface) -> MatchedInterface:
    name = guest.name if is_name(guest.name) else "" if _fits_any_slot(guest.name) else _name_for_pattern(guest, nic)
    return MatchedInterface(
        number=nic.number,
        mac=nic.new_mac,
        name=name,
        addresses=guest.addresses,
        uses_dhcp=guest.uses_dhcp,
        has_rule=guest.has_rule and guest.mac == nic.new_mac,
    )


def _warnings(guest: FoundInterface, nic: SourceInterface) -> Iterator[Message]:
    """Say what keeps an interface from working even with its name."""
    if guest.mac_file and guest.mac != nic.new_mac:
        yield phrase(
            "{path} in the guest applies only to the MAC address {old}, but interface {number} has {new}; "
            "correct the file on the console, or import with --mac {number}={old}",
            path=guest.mac_file,
            old=guest.mac,
            number=nic.number,
            new=nic.new_mac,
        )
    if guest.hardware_file:
        yield phrase(
            "{path} in the guest applies only to a driver or a slot of the source; correct the file on the console",
            path=guest.hardware_file,
        )
    if guest.own_mac and guest.own_mac != nic.new_mac:
        yield phrase(
            "the guest gives interface {number} the MAC address {mac}, which anti-spoofing blocks; "
            "remove that setting on the console, or import with --mac {number}={mac}",
            number=nic.number,
            mac=guest.own_mac,
        )
    elif guest.group:
        yield phrase(
            "interface {number} belongs to the bond or bridge {name} in the guest; "
            "anti-spoofing blocks what that sends from another MAC address",
            number=nic.number,
            name=guest.group,
        )
    if guest.vlans:
        yield phrase(
            "the guest has VLANs on interface {number} ({names}); they work only if the interface is a trunk",
            number=nic.number,
            names=", ".join(guest.vlans),
        )
    if not (_matched(guest, nic).name or _fits_any_slot(guest.name) or fnmatchcase("eth0", guest.name)):
        yield _undecided([guest])


def _unpaired_notes(
    unpaired: Sequence[FoundInterface], possible: Sequence[FoundInterface], free: Sequence[SourceInterface]
) -> Iterator[Message]:
    # DHCP on every interface works whatever their names are.
    open_ones = [each for each in unpaired if each in possible and (each.addresses or not _fits_any_slot(each.name))]
    if free and open_ones:
        yield _undecided(open_ones)
    if unused := [each for each in unpaired if each.addresses and not (free and each in open_ones)]:
        yield phrase(
            "the guest has fixed addresses for interfaces that the source does not have: {names}", names=_list(unused)
        )


def _undecided(interfaces: Sequence[FoundInterface]) -> Message:
    return phrase(
        "it is not known which interfaces the guest means by {names}, so these names are not kept; "
        "correct the guest's network settings on the console",
        names=_list(interfaces),
    )


def _list(interfaces: Sequence[FoundInterface]) -> str:
    return ", ".join(
        (each.name or each.mac) + (f" ({each.addresses[0]})" if each.addresses else "") for each in interfaces[:8]
    )


def _swap_notes(matched: Sequence[MatchedInterface], numbers: Sequence[int]) -> Iterator[Message]:
    """udev cannot give an interface the name that the kernel has given another one."""
    taken = {f"eth{position}": number for position, number in enumerate(numbers)}
    if names := [each.name for each in matched if taken.get(each.name, each.number) != each.number]:
        yield phrase(
            "the guest's kernel may give the names {names} to other interfaces; check them after the first start",
            names=", ".join(names),
        )
