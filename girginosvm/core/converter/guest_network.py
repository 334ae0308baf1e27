"""Keeps the network of an imported Linux guest: reads its files, and makes those that keep its interfaces' names.

All functions are pure. The order is ``read_interfaces``, ``match``, ``files_to_write``.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from girginosvm.core.converter.network_files.found import WANTED, FoundInterface, FoundNetwork, read_interfaces
from girginosvm.core.converter.network_files.matching import MatchedInterface, MatchedNetwork, SourceInterface, match
from girginosvm.core.converter.network_files.profile import is_name, mac_address
from girginosvm.core.converter.nic_places import NicPlace
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import SourceNic, SourceVm

__all__ = [
    "OWN_FILES",
    "WANTED",
    "FoundInterface",
    "FoundNetwork",
    "MatchedInterface",
    "MatchedNetwork",
    "NicPlace",
    "SourceInterface",
    "files_to_write",
    "match",
    "read_interfaces",
    "source_interfaces",
]

# udev applies only the first .link file that matches, and those of netplan and cloud-init begin with 10 or more.
_LINK_FILE: Final = "/etc/systemd/network/00-girginosvm-{}.link"
_RULES_FILE: Final = "/etc/udev/rules.d/70-girginosvm-net.rules"
OWN_FILES: Final = (_LINK_FILE.format("*"), _RULES_FILE)
_HEADER: Final = "# Written by the import into girginosvm, so that interfaces keep the names that they had before.\n"
# A VLAN or a bridge can have the MAC address of its interface. The drivers keep it from getting the name, too.
_LINK: Final = "[Match]\nMACAddress={mac}\nDriver=virtio_net e1000e\n\n[Link]\nName={name}\n"
_RULE: Final = 'SUBSYSTEM=="net", ACTION=="add", DRIVERS=="?*", ATTR{{address}}=="{mac}", NAME="{name}"\n'


def source_interfaces(
    source: SourceVm, new_macs: Mapping[int, str], places: Sequence[NicPlace] = ()
) -> list[SourceInterface]:
    """Describe the interfaces for ``match``. ``new_macs`` has the new VM's addresses by the numbers in the source."""
    nics = (SourceNic(network=""),) if source.platform == "file" else source.nics
    places = places or (source.nic_places if isinstance(source, DescribedVm) else ())
    return [
        SourceInterface(
            number=number,
            mac=nic.mac,
            new_mac=new_macs.get(number, ""),
            addresses=nic.addresses,
            place=places[number] if number < len(places) else NicPlace(),
        )
        for number, nic in enumerate(nics)
    ]


def files_to_write(matched: MatchedNetwork) -> dict[str, bytes]:
    """Return the files that give each MAC address its name, by their paths.

    The udev rule also serves guests without systemd, and those whose systemd (before 240) does not rename an interface
    that the initramfs has renamed. A ``.link`` file would hide one in which the guest names the address itself.
    """
    files, rules = {}, ""
    for interface in matched.interfaces:
        name, mac = interface.name, mac_address(interface.mac)
        if not (is_name(name) and mac):
            continue
        rules += _RULE.format(mac=mac, name=name)
        if not interface.has_rule:
            files[_LINK_FILE.format(name)] = (_HEADER + _LINK.format(mac=mac, name=name)).encode()
    return files | ({_RULES_FILE: (_HEADER + rules).encode()} if rules else {})
