"""Reads the profiles of NetworkManager, nm-settings-keyfile(5)."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from girginosvm.core.converter.network_files.profile import GuestFiles, Ini, Profile, mac_address

PATTERNS: Final = ("/etc/NetworkManager/system-connections/*",)
_IGNORED: Final = re.compile(r".*(~|\.(swp|swpx|pem|der|nmmeta)|\.nmconnection\.[A-Za-z0-9]{6})", re.DOTALL)
_ETHERNET: Final = ("ethernet", "802-3-ethernet")


def read(files: GuestFiles) -> Iterator[Profile]:
    """Yield the profiles. Of several for one device, only those with the highest priority are active."""
    ranked: list[tuple[int, Profile]] = []
    for path in files.matching(*PATTERNS):
        if _IGNORED.fullmatch(path):
            continue
        ini = Ini(files.texts[path])
        if not (kind := ini.last("connection", "type")):
            files.not_understood(path)
        elif kind in (*_ETHERNET, "bond", "bridge", "team", "vlan"):
            text = ini.last("connection", "autoconnect-priority")
            ranked.append((int(text) if re.fullmatch(r"-?[0-9]{1,4}", text) else 0, _profile(files, path, ini)))
    for priority, profile in ranked:
        device = (profile.name, profile.mac)
        if any(rank > priority and each.is_active and (each.name, each.mac) == device for rank, each in ranked):
            profile.is_active = False
        yield profile


def _profile(files: GuestFiles, path: str, ini: Ini) -> Profile:
    addresses = [
        re.split("[,;]", values[-1])[0]
        for family in ("ipv4", "ipv6")
        if ini.last(family, "method") not in ("disabled", "ignore")
        for key, values in ini.sections.get(family, {}).items()
        if values and re.fullmatch(r"address(es)?[0-9]*", key)
    ]
    upper = ini.last("connection", "controller") or ini.last("connection", "master")
    profile = Profile(
        path=path,
        name=ini.last("connection", "interface-name"),
        key=ini.last("connection", "uuid"),
        own_mac=_mac(ini, "cloned-mac-address"),
        addresses=files.addresses(path, addresses),
        uses_dhcp=not upper and ini.last("ipv4", "method") in ("", "auto"),
        is_active=ini.last("connection", "autoconnect").lower() not in ("false", "no", "0"),
        upper=upper,
    )
    kind = ini.last("connection", "type")
    if kind == "vlan":
        profile.kind, profile.lower = "vlan", [ini.last("vlan", "parent")]
        profile.name = profile.name or f"vlan{ini.last('vlan', 'id')}"
    elif kind not in _ETHERNET:
        profile.kind = "group"
    else:
        profile.mac = _mac(ini, "mac-address")
        profile.name = profile.name or ini.last("match", "interface-name").rstrip(";") or ("" if profile.mac else "*")
        profile.needs_hardware = bool(ini.last("match", "path")) or "virtio" not in (
            ini.last("match", "driver") or "virtio"
        )
    return profile


def _mac(ini: Ini, key: str) -> str:
    return mac_address(next(filter(None, (ini.last(section, key) for section in _ETHERNET)), ""))
