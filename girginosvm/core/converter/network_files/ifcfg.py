"""Reads the ``ifcfg`` files of Red Hat, nm-settings-ifcfg-rh(5), and of SUSE, ifcfg(5)."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from girginosvm.core.converter.network_files.profile import GuestFiles, Profile, lines, mac_address, with_mask

_RED_HAT: Final = "/etc/sysconfig/network-scripts/ifcfg-*"
_SUSE: Final = "/etc/sysconfig/network/ifcfg-*"
PATTERNS: Final = (_RED_HAT, _SUSE)
_BACKUP: Final = re.compile(r"(~|\.(bak|old|orig|rej|swp|rpmnew|rpmorig|rpmsave|augnew|augtmp))$")
_SUSE_BACKUP: Final = re.compile(r"\.(backup|save|scpmbackup)$")
_ASSIGNMENT: Final = re.compile(r"""(?:export\s+)?(\w+)=(?:"([^"]*)"|'([^']*)'|([^\s;]*))""")
_NO: Final = ("no", "false", "n", "f", "0")


def read(files: GuestFiles) -> Iterator[Profile]:
    """Yield a profile for each file, except the backups that the guest ignores."""
    for path in files.matching(*PATTERNS):
        is_suse, suffix = path.startswith(_SUSE[:-1]), path.partition("/ifcfg-")[2]
        if _BACKUP.search(path) or (is_suse and _SUSE_BACKUP.search(path)) or suffix.partition(":")[0] == "lo":
            continue
        assignments = filter(None, map(_ASSIGNMENT.match, lines(files.texts[path])))
        values = {found[1]: (found[2] or found[3] or found[4] or "").strip() for found in assignments}
        if not values:
            files.not_understood(path)
            continue
        profile = _suse(path, suffix, values) if is_suse else _red_hat(path, suffix, values)
        if profile is not None:
            profile.addresses = files.addresses(path, _addresses(values))
            yield profile


def _addresses(values: dict[str, str]) -> Iterator[str]:
    for key, address in values.items():
        if key.startswith("IPADDR") and address:
            suffix = key.removeprefix("IPADDR")
            masks = (values.get(name + suffix) for name in ("PREFIX", "PREFIXLEN", "NETMASK"))
            yield with_mask(address, next(filter(None, masks), ""))
    if values.get("IPV6INIT", "").lower() not in _NO:
        for address in f"{values.get('IPV6ADDR', '')} {values.get('IPV6ADDR_SECONDARIES', '')}".split():
            yield with_mask(address, "64")


def _red_hat(path: str, suffix: str, values: dict[str, str]) -> Profile | None:
    mac, kind = mac_address(values.get("HWADDR", "")), values.get("TYPE", "ethernet").lower()
    name = (values.get("DEVICE") or ("" if mac else suffix)).partition(":")[0]
    profile = Profile(
        path=path,
        name=name,
        key=values.get("UUID", ""),
        mac=mac,
        own_mac=mac_address(values.get("MACADDR", "")),
        uses_dhcp=values.get("BOOTPROTO", "").lower() in ("dhcp", "bootp"),
        is_active=values.get("ONBOOT", "").lower() not in _NO,
        upper=values.get("MASTER") or values.get("BRIDGE") or values.get("TEAM_MASTER", ""),
    )
    if kind == "vlan" or values.get("VLAN", "no").lower() not in _NO:
        profile.kind, profile.lower = "vlan", [values.get("PHYSDEV") or name.rpartition(".")[0]]
    elif kind in ("bond", "bridge", "team") or "BONDING_OPTS" in values or values.get("DEVICETYPE") == "Team":
        profile.kind = "group"
    elif kind != "ethernet":
        return None
    return profile


def _suse(path: str, name: str, values: dict[str, str]) -> Profile | None:
    if "TUNNEL" in values or values.get("INTERFACETYPE", "").lower() == "dummy":
        return None
    profile = Profile(
        path=path,
        name=name,
        own_mac=mac_address(values.get("LLADDR", "")),
        uses_dhcp=values.get("BOOTPROTO", "").lower().startswith("dhcp"),
        is_active=values.get("STARTMODE", "").lower() not in ("off", "manual"),
    )
    if parent := values.get("ETHERDEVICE"):
        profile.kind, profile.lower = "vlan", [parent]
    elif "yes" in (values.get("BRIDGE"), values.get("BONDING_MASTER")):
        members = (value for key, value in values.items() if key.startswith(("BONDING_SLAVE", "BRIDGE_PORTS")))
        profile.kind, profile.lower = "group", " ".join(members).split()
    return profile
