"""Reads how a guest names its interfaces: udev rules, ``.link`` files, and the kernel's command line."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from girginosvm.core.converter.network_files import networkd
from girginosvm.core.converter.network_files.profile import GuestFiles, Profile, lines, mac_address

_RULES: Final = "/etc/udev/rules.d/*.rules"
_COMMAND_LINES: Final = ("/etc/default/grub", "/etc/default/grub.d/*.cfg", "/etc/kernel/cmdline")
PATTERNS: Final = (*_COMMAND_LINES, _RULES)
_RULE_MAC: Final = re.compile(r'(?:ATTRS?|SYSFS)\{address\}\s*==\s*"([^"]{17})"')
_RULE_NAME: Final = re.compile(r'\bNAME\s*:?=\s*"([^"]{1,15})"')


def read(files: GuestFiles) -> Iterator[Profile]:
    """Yield the rules that give a MAC address a name. Those of udev come first, since they win."""
    for path in files.matching(_RULES):
        for line in lines(files.texts[path]):
            if (mac := _RULE_MAC.search(line)) and (name := _RULE_NAME.search(line)) and mac_address(mac[1]):
                yield Profile(path=path, kind="rule", name=name[1], mac=mac_address(mac[1]))
    for path, ini in networkd.units(files, "link"):
        if len(macs := networkd.matched_macs(ini)) == 1 and ini.last("Link", "Name"):
            yield Profile(path=path, kind="rule", name=ini.last("Link", "Name"), mac=macs[0])


def has_kernel_names(files: GuestFiles) -> bool:
    """Return whether the guest has turned off the names that depend on PCI slots."""
    return any("net.ifnames=0" in line for path in files.matching(*_COMMAND_LINES) for line in lines(files.texts[path]))
