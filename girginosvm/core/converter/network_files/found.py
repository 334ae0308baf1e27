"""Joins the profiles of all network files of a guest into one list of its Ethernet interfaces."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import Final

import msgspec

from girginosvm.core.converter.network_files import ifcfg, ifupdown, keyfiles, naming, netplan, networkd
from girginosvm.core.converter.network_files.profile import GuestFiles, Profile, is_name, is_name_pattern, shown
from girginosvm.core.texts.messages import Message

_READERS: Final = (ifupdown, netplan, keyfiles, networkd, ifcfg, naming)
_MAX_PROFILES: Final = 256
_MAX_INTERFACES: Final = 32
_MAX_MEMBERS: Final = 16
_MAX_ADDRESSES: Final = 64
_MAX_NOTES: Final = 8


class Wanted(msgspec.Struct, frozen=True):
    """The files to fetch from a guest. A wildcard of ``patterns`` does not match a slash."""

    patterns: tuple[str, ...]
    max_files: int = 200
    max_file_bytes: int = 64 * 1024
    max_total_bytes: int = 1024 * 1024


WANTED: Final = Wanted(tuple(pattern for reader in _READERS for pattern in reader.PATTERNS))


class FoundInterface(msgspec.Struct, frozen=True, kw_only=True):
    """An Ethernet interface that a guest configures. ``name`` is a checked name, a pattern, or empty.

    ``addresses`` have their prefix length. The first member of a bond or bridge has the addresses of that ``group``.
    """

    name: str = ""
    mac: str = ""
    addresses: tuple[str, ...] = ()
    uses_dhcp: bool = False
    is_active: bool = True  # the guest starts it at boot
    own_mac: str = ""  # the MAC address that the guest gives it
    mac_file: str = ""  # a file that applies only to ``mac``
    hardware_file: str = ""  # a file that applies only to a driver or a PCI slot of the source
    has_rule: bool = False  # the guest itself gives ``mac`` this name
    group: str = ""
    vlans: tuple[str, ...] = ()


class FoundNetwork(msgspec.Struct, frozen=True, kw_only=True):
    """What the files of a guest say. With ``has_kernel_names``, its interfaces are eth0, eth1 and so on."""

    interfaces: tuple[FoundInterface, ...] = ()
    has_kernel_names: bool = False
    notes: tuple[Message, ...] = ()


def read_interfaces(files: Mapping[str, bytes]) -> FoundNetwork:
    """Read the files of a guest, given by their absolute paths. What cannot be understood gives a note."""
    guest = _decode(files)
    profiles = list(islice(_checked_profiles(guest), _MAX_PROFILES + 1))
    for profile in profiles[_MAX_PROFILES:]:
        guest.not_understood(profile.path)
    rules = [profile for profile in profiles if profile.kind == "rule"]
    devices = _devices(profiles, rules)
    uppers = [profile for profile in profiles if profile.kind in ("group", "vlan")]
    for device in devices[_MAX_INTERFACES:]:
        guest.not_understood(device[0].path)
    claimed: set[str] = set()
    return FoundNetwork(
        interfaces=tuple(_interface(device, uppers, rules, claimed) for device in devices[:_MAX_INTERFACES]),
        has_kernel_names=naming.has_kernel_names(guest),
        notes=tuple(guest.notes.values())[:_MAX_NOTES],
    )


def _decode(files: Mapping[str, bytes]) -> GuestFiles:
    texts: dict[str, str] = {}
    guest, left_bytes = GuestFiles(texts), WANTED.max_total_bytes
    for path, data in files.items():
        if len(data) > min(WANTED.max_file_bytes, left_bytes) or len(texts) == WANTED.max_files:
            guest.not_understood(path)
        else:
            left_bytes -= len(data)
            texts[path] = data.decode("utf-8-sig", errors="replace").replace("\r\n", "\n")
    return guest


def _checked_profiles(guest: GuestFiles) -> Iterator[Profile]:
    for profile in chain.from_iterable(reader.read(guest) for reader in _READERS):
        is_ethernet = profile.kind == "ethernet"
        if is_name(profile.name) or (is_ethernet and (is_name_pattern(profile.name) or not profile.name)):
            profile.lower = profile.lower[:_MAX_MEMBERS]
            if profile.name or profile.mac:
                yield profile
                continue
        if profile.name != "lo":
            guest.not_understood(profile.path)


def _devices(profiles: Sequence[Profile], rules: Sequence[Profile]) -> list[list[Profile]]:
    """Return the profiles of each Ethernet device. A member of a group needs no profile of its own."""
    uppers = [profile for profile in profiles if profile.kind in ("group", "vlan")]
    virtual = {upper.name for upper in uppers}
    ethernets = [profile for profile in profiles if profile.kind == "ethernet"]
    for profile in ethernets:
        if profile.name in virtual:  # a further stanza or an alias of a bond, a bridge or a VLAN
            profile.kind = next(upper.kind for upper in uppers if upper.name == profile.name)
    known = {name for profile in (*ethernets, *uppers) for name in (profile.name, profile.key)}
    for upper in uppers:
        lacking = (name for name in upper.lower if name not in known and is_name(name) and "." not in name)
        ethernets += [Profile(path=upper.path, name=name, is_active=False) for name in lacking]
    names = {each.mac: each.name for each in reversed((*rules, *ethernets)) if each.mac and is_name(each.name)}
    devices: dict[str, list[Profile]] = {}
    for profile in ethernets:
        if profile.name not in virtual:
            if profile.mac and not is_name(profile.name):
                profile.name = names.get(profile.mac, profile.name)
            devices.setdefault(profile.name if is_name(profile.name) else profile.mac or profile.name, []).append(
                profile
            )
    return list(devices.values())


def _above(profiles: Sequence[Profile], uppers: Sequence[Profile]) -> list[Profile]:
    """Return the profiles of the groups and VLANs that are directly on top of these."""
    own = {name for profile in profiles for name in (profile.name, profile.key) if name}
    named = {profile.upper for profile in profiles if profile.upper}
    names = {upper.name for upper in uppers if own & set(upper.lower) or named & {upper.name, upper.key}}
    return [upper for upper in uppers if upper.name in names]


def _interface(
    device: list[Profile], uppers: Sequence[Profile], rules: Sequence[Profile], claimed: set[str]
) -> FoundInterface:
    """Describe a device. ``claimed`` has the groups whose addresses an earlier device has got."""
    above = _above(device, uppers)
    above += _above([upper for upper in above if upper.kind == "group"], uppers)  # a bridge or a VLAN on a bond
    groups = [upper for upper in above if upper.kind == "group"]
    active = [profile for profile in (*device, *above) if profile.is_active]
    untagged = [each for each in active if each.kind == "ethernet" or (each in groups and each.name not in claimed)]
    claimed.update(group.name for group in groups)
    own = [profile for profile in device if profile.is_active] or device
    bound = next((profile for profile in own if profile.mac), None)
    rule = next((rule for rule in rules if rule.name == device[0].name), None)
    mac = bound.mac if bound else rule.mac if rule else ""
    return FoundInterface(
        name=device[0].name,
        mac=mac,
        addresses=tuple(dict.fromkeys(address for each in untagged for address in each.addresses))[:_MAX_ADDRESSES],
        uses_dhcp=any(profile.uses_dhcp for profile in untagged),
        is_active=bool(active),
        own_mac=next((profile.own_mac for profile in untagged if profile.own_mac), ""),
        mac_file=shown(bound.path) if bound else "",
        hardware_file=next((shown(profile.path) for profile in own if profile.needs_hardware), ""),
        has_rule=rule is not None and rule.mac == mac,
        group=groups[0].name if groups else "",
        vlans=tuple(dict.fromkeys(upper.name for upper in above if upper.kind == "vlan"))[:_MAX_MEMBERS],
    )
