"""Reads /etc/network/interfaces and the files that it includes, interfaces(5)."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from typing import Final

from girginosvm.core.converter.network_files.profile import (
    GuestFiles,
    Profile,
    lines,
    mac_address,
    path_matches,
    with_mask,
)

_MAIN: Final = "/etc/network/interfaces"
PATTERNS: Final = (_MAIN, "/etc/network/interfaces.*", "/etc/network/*.cfg", "/etc/network/interfaces.d/*")
_MAX_INCLUDES: Final = 64
_MAX_PATTERN_CHARS: Final = 200
_MEMBERS: Final = ("bridge-ports", "bond-slaves", "slaves", "ovs-ports", "ovs-bonds")
_NOT_ETHERNET: Final = ("loopback", "ppp", "wvdial", "tunnel", "v4tunnel", "6to4")
_ADDED_ADDRESS: Final = re.compile(r"(?:/\S+/)?ip (?:-[46] )?a(?:ddr|ddress)? add (\S+) dev (\S+)")


def read(files: GuestFiles) -> Iterator[Profile]:
    """Yield a profile for each stanza. That of an alias, such as ``ens192:1``, has the name of its device."""
    started: set[str] = set()
    stanzas: list[tuple[str, list[str], list[list[str]]]] = []
    options: list[list[str]] = []
    for path, words in _words(files, _MAIN, set(), []) if _MAIN in files.texts else ():
        if words[0] == "iface" and len(words) > 1:
            stanzas.append((path, words[1:], options := []))
        elif words[0] == "auto" or words[0].startswith("allow-"):
            started.update(words[1:])
        elif words[0] in ("mapping", "rename", "iface"):
            files.not_understood(path)
            options = []
        else:
            options.append([words[0].replace("_", "-"), *words[1:]])
    for path, head, options in stanzas:
        if head[0].partition(":")[0] != "lo" and not set(head[1:]) & set(_NOT_ETHERNET):
            yield _profile(files, path, head, options, is_active=head[0] in started)


def _words(files: GuestFiles, path: str, seen: set[str], includes: list[str]) -> Iterator[tuple[str, list[str]]]:
    seen.add(path)
    for line in lines(files.texts[path]):
        words = line.partition(" #")[0].split()
        if words[0] not in ("source", "source-directory", "source-dir"):
            yield path, words
            continue
        for target in words[1:]:
            includes.append(target)
            if len(includes) > _MAX_INCLUDES or len(target) > _MAX_PATTERN_CHARS:
                files.not_understood(path)
                break
            for included in _included(files, path, target, is_directory=words[0] != "source"):
                if included not in seen:
                    yield from _words(files, included, seen, includes)


def _included(files: GuestFiles, path: str, target: str, *, is_directory: bool) -> list[str]:
    pattern = posixpath.normpath(posixpath.join(posixpath.dirname(path), target.strip("\"'")))
    pattern += "/*" if is_directory else ""
    if not pattern.startswith("/run/") and not any(path_matches(pattern, wanted) for wanted in PATTERNS):
        files.not_understood(path)  # the included files were not fetched
    paths = files.matching(pattern)
    return [each for each in paths if not is_directory or re.fullmatch(r"[\w-]+", posixpath.basename(each), re.ASCII)]


def _profile(files: GuestFiles, path: str, head: list[str], options: list[list[str]], *, is_active: bool) -> Profile:
    name, last = head[0].partition(":")[0], {words[0]: words[1:] for words in options if words[1:]}
    mask = last.get("netmask", [""])[0]
    addresses = [with_mask(words[1], mask) for words in options if words[0] == "address" and words[1:]]
    for words in options:
        added = _ADDED_ADDRESS.match(" ".join(words[1:])) if words[0] in ("up", "post-up") else None
        if added and added[2].partition(":")[0] in (name, "$IFACE", "${IFACE}"):
            addresses.append(added[1])
    profile = Profile(
        path=path,
        name=name,
        own_mac=mac_address(last.get("hwaddress", [""])[-1]),
        addresses=files.addresses(path, addresses),
        uses_dhcp="dhcp" in head[1:],
        is_active=is_active,
        upper=last.get("bond-master", [""])[0],
    )
    if "vlan-raw-device" in last or re.fullmatch(r".+\.[0-9]+", name):
        profile.kind, profile.lower = "vlan", last.get("vlan-raw-device", [name.rpartition(".")[0]])[:1]
    elif any(key in last for key in _MEMBERS) or ("bond-mode" in last and not profile.upper):
        profile.kind = "group"
        profile.lower = [member for key in _MEMBERS for member in last.get(key, ()) if member != "none"]
    return profile
