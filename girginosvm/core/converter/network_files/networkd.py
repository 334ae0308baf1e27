"""Reads the files of systemd-networkd, systemd.network(5), with their drop-ins."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.converter.network_files.profile import GuestFiles, Ini, Profile, mac_address

DIRECTORY: Final = "/etc/systemd/network"
PATTERNS: Final = tuple(
    f"{DIRECTORY}/*.{kind}{drop_in}" for kind in ("network", "netdev", "link") for drop_in in ("", ".d/*.conf")
)
_DHCP: Final = ("yes", "true", "on", "1", "ipv4", "ipv6", "both", "v4", "v6")


def units(files: GuestFiles, kind: str) -> Iterator[tuple[str, Ini]]:
    """Yield the files of one kind in the order in which systemd tries them. An empty file is masked."""
    for path in files.matching(f"{DIRECTORY}/*.{kind}"):
        drop_ins = sorted(each for each in files.texts if each.startswith(f"{path}.d/") and each.endswith(".conf"))
        if files.texts[path].strip():
            yield path, Ini(*(files.texts[each] for each in (path, *drop_ins)))


def matched_macs(ini: Ini) -> list[str]:
    """Return the MAC addresses to which a file applies."""
    words = (*ini.words("Match", "PermanentMACAddress"), *ini.words("Match", "MACAddress"))
    return list(dict.fromkeys(filter(None, map(mac_address, words))))


def read(files: GuestFiles) -> Iterator[Profile]:
    """Yield a profile for each device that a ``.network`` file names. Only the first file for a device counts."""
    kinds = {ini.last("NetDev", "Name"): ini.last("NetDev", "Kind") for _, ini in units(files, "netdev")}
    seen: set[tuple[str, str]] = set()
    for path, ini in units(files, "network"):
        if not ini.sections:
            files.not_understood(path)
        if not ini.sections or not {"ether", "en*", "*"} & set(ini.words("Match", "Type") or ["ether"]):
            continue
        names, macs = ini.words("Match", "Name"), matched_macs(ini)
        devices = [(name, macs[0] if len(macs) == 1 else "") for name in names] or [("", mac) for mac in macs]
        addresses = files.addresses(path, (*ini.values("Network", "Address"), *ini.values("Address", "Address"))[:64])
        for name, mac in devices[:16] or [("*", "")]:
            kind = kinds.get(name, "ethernet") if name else "ethernet"
            if (name, mac) not in seen and name != "lo" and kind in ("ethernet", "bond", "bridge", "vlan"):
                seen.add((name, mac))
                profile = _profile(path, ini, name, mac, addresses)
                profile.kind = "ethernet" if kind == "ethernet" else "vlan" if kind == "vlan" else "group"
                yield profile
                for vlan in ini.words("Network", "VLAN")[:16]:
                    yield Profile(path=path, kind="vlan", name=vlan, lower=[name or mac])


def _profile(path: str, ini: Ini, name: str, mac: str, addresses: list[str]) -> Profile:
    drivers = " ".join(ini.words("Match", "Driver")) or "virtio"
    return Profile(
        path=path,
        name=name,
        key=mac,
        mac=mac,
        own_mac=mac_address(ini.last("Link", "MACAddress")),
        needs_hardware="virtio" not in drivers or bool(ini.words("Match", "Path")),
        addresses=addresses,
        uses_dhcp=ini.last("Network", "DHCP").lower() in _DHCP,
        is_active=ini.last("Link", "Unmanaged").lower() not in ("yes", "true", "on", "1"),
        upper=ini.last("Network", "Bond") or ini.last("Network", "Bridge"),
    )
