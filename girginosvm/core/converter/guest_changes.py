"""Decides from the files of a guest what an import shows and writes. All functions are pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from fnmatch import fnmatchcase
from typing import Final

from msgspec.structs import replace

from girginosvm.core.converter import guest_network
from girginosvm.core.converter.guest_jobs import GuestInterface, GuestNetwork, GuestOrder
from girginosvm.core.converter.guest_network import OWN_FILES, WANTED, MatchedInterface, MatchedNetwork
from girginosvm.core.texts.phrases import phrase

CLOUD_INIT_FILE: Final = "/etc/cloud/cloud.cfg.d/99-girginosvm-keep-network.cfg"
_CLOUD_INIT_TEXT: Final = b"""\
# Written by the import into girginosvm, so that cloud-init leaves the fixed addresses of this system alone.
network: {config: disabled}
"""
_CLOUD_SETTINGS, _CLOUD_SWITCH = "/etc/cloud/cloud.cfg", "/etc/cloud/cloud-init.disabled"
_NETWORK_DISABLED: Final = re.compile(rb"""(?m)^network:[\s{]*["']?config["']?:\s*["']?disabled""")
_GENERATED: Final = re.compile(rb"(?i)(created|generated) by cloud-init|information provided by the datasource")

PATTERNS: Final = (*WANTED.patterns, _CLOUD_SETTINGS, _CLOUD_SWITCH, f"{_CLOUD_SETTINGS}.d/*.cfg")


def plan(files: Mapping[str, bytes], order: GuestOrder) -> tuple[GuestNetwork, dict[str, bytes]]:
    """Return what the files that match ``PATTERNS`` say, and the files to write in the place of ``OWN_FILES``."""
    settings = {path: data for path, data in files.items() if not path.startswith("/etc/cloud/")}
    matched = _match(settings, order)
    changes, notes = guest_network.files_to_write(matched), matched.notes
    if _runs_cloud_init(files):  # it would apply the VM's seed, which names the interfaces eth0, eth1 and so on
        has_fixed = any(interface.addresses for interface in matched.interfaces)
        if any(_GENERATED.search(data) for data in settings.values()) and (all(order.leases) or not has_fixed):
            changes, notes = {}, (phrase("cloud-init in the guest takes its network settings from the VM"),)
        elif has_fixed:
            changes[CLOUD_INIT_FILE] = _CLOUD_INIT_TEXT
            notes += (phrase("{path} keeps cloud-init from replacing the fixed addresses", path=CLOUD_INIT_FILE),)
    if not (matched.interfaces or notes):
        notes = (phrase("no settings for the guest's interfaces were found; check its network after the first start"),)
    found = {interface.number: interface for interface in matched.interfaces}
    interfaces = tuple(_shown(known, found.get(known.source_nic)) for known in order.known.interfaces)
    return GuestNetwork(state="found", interfaces=interfaces, files=tuple(sorted(changes)), notes=notes), changes


def is_own(path: str) -> bool:
    """Return whether a trial boot or an earlier import has written this file for the name of an interface."""
    return any(fnmatchcase(path, pattern) for pattern in OWN_FILES)


def _match(settings: Mapping[str, bytes], order: GuestOrder) -> MatchedNetwork:
    """Our earlier files say which interface has a name. They are replaced, so the guest cannot rely on them."""
    macs = {interface.source_nic: interface.mac for interface in order.known.interfaces}
    sources = guest_network.source_interfaces(order.source, macs, order.places)
    matched = guest_network.match(guest_network.read_interfaces(settings), sources)
    own = [path for path in settings if is_own(path)]
    interfaces = (
        replace(each, has_rule=False) if any(path.endswith(f"-{each.name}.link") for path in own) else each
        for each in matched.interfaces
    )
    return replace(matched, interfaces=tuple(interfaces))


def _runs_cloud_init(files: Mapping[str, bytes]) -> bool:
    settings = (data for path, data in files.items() if path.startswith(_CLOUD_SETTINGS) and path != CLOUD_INIT_FILE)
    return _CLOUD_SETTINGS in files and _CLOUD_SWITCH not in files and not any(map(_NETWORK_DISABLED.search, settings))


def _shown(known: GuestInterface, found: MatchedInterface | None) -> GuestInterface:
    found = found or MatchedInterface(number=known.source_nic, mac=known.mac)
    return replace(known, name=found.name, addresses=found.addresses, is_dhcp=found.uses_dhcp)
