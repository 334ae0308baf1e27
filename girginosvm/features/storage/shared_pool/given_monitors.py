"""Finds the words that name Ceph's monitors in a list, or in the files and outputs that people copy them from. Pure."""

from __future__ import annotations

import re
from typing import Final

# The addresses of one monitor, such as [v2:A:3300/0,v1:A:6789/0]. Ceph lists the preferred one first.
_ADDRESS_VECTOR: Final = re.compile(r"\[\s*((?:v[12]|any):(?:\[[^\]]*\]|[^,\[\]])++)(?:\[[^\]]*\]|[^\[\]])*\]")
_SECTION: Final = re.compile(r"\[\s*([a-z][^\]:]*?)\s*\]\s*(?:[;#].*)?")
_SETTING: Final = re.compile(r"([a-z][a-z0-9 \t_-]*?)\s*=(.*)")
# Proxmox's storage.cfg has no equals sign. Neither have YAML and the output of `ceph config`.
_BARE_SETTING: Final = re.compile(r"(?:monhost|mon[ _]host)(?:\s*:\s+|\s+)(.*)")
_STORAGE_OF_PROXMOX: Final = re.compile(r"(?:rbd|cephfs|dir|nfs|lvm|lvmthin|zfspool):\s+[a-z].*")
_LINE_OF_MON_DUMP: Final = re.compile(r"[0-9]+:\s+(\S+)\s+mon\.\S+.*")
_OWN_ADDRESSES: Final = ("monaddr", "publicaddr", "publicaddrv")


def monitor_lists(text: str) -> list[tuple[str, ...]]:
    """Return the words for the monitors of each Ceph cluster in a text; no list for a file that names no monitor."""
    text = re.sub("[\ufeff\u200b]", "", text).lower()
    text = re.sub(r"[ \t]+", " ", text)  # the patterns take quadratic time for a long run of spaces
    lines = [line.strip() for line in re.sub(r"\\\s*\n", " ", "\n".join(text.splitlines())).split("\n")]
    lines = [line for line in lines if line and line[0] not in "#;"]
    if dumped := [found[1] for found in map(_LINE_OF_MON_DUMP.fullmatch, lines) if found]:
        return [_words(" ".join(dumped))]
    if any(_SECTION.fullmatch(line) or _SETTING.fullmatch(line.partition("#")[0]) for line in lines) and (
        words := _words(_of_ceph_conf(lines))
    ):
        return [words]
    if bare := [found[1] for found in map(_BARE_SETTING.fullmatch, lines) if found and "=" not in found[0]]:
        return list({frozenset(words): words for words in map(_words, map(_before_hash, bare))}.values())
    forms = (_SECTION, _SETTING, _STORAGE_OF_PROXMOX)
    if any(form.fullmatch(_before_hash(line)) for line in lines for form in forms):
        return []
    return [_words(" ".join(map(_before_hash, lines)))]


def _of_ceph_conf(lines: list[str]) -> str:
    """As for a client of Ceph, the last ``mon_host`` of [client] or else of [global] counts, and else each [mon.X]."""
    section, hosts, own_addresses = "global", {}, {}
    for line in lines:
        if heading := _SECTION.fullmatch(line):
            section = heading[1]
        elif (setting := _SETTING.fullmatch(line)) and _words(value := _without_comment(setting[2])):
            name = re.sub(r"[\s_-]", "", setting[1])
            if name == "monhost":
                hosts[section] = value
            elif name in _OWN_ADDRESSES and section.startswith("mon."):
                own_addresses[section] = value
    return hosts.get("client") or hosts.get("global") or next(iter(hosts.values()), " ".join(own_addresses.values()))


def _without_comment(value: str) -> str:
    """A semicolon begins a comment, unless it is in quotes, or stands directly between addresses."""
    if quoted := re.match(r"""\s*(["'])(.*?)\1\s*(?:[;#]|$)""", value):
        return quoted[2]
    value = re.split(r"\s;", _before_hash(value))[0]
    first, _, rest = value.partition(";")
    return value if all(re.search(r"[.:]\w", word) for word in _words(rest)) else first


def _before_hash(line: str) -> str:
    return line.partition("#")[0].strip()


def _words(text: str) -> tuple[str, ...]:
    return tuple(filter(None, re.split("[\\s,;\"'\u2018\u2019\u201c\u201d]+", _ADDRESS_VECTOR.sub(r" \1 ", text))))
