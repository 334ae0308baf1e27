"""Writes firewall rules as the cluster stores them, so that those of a task can be compared with the present ones."""

from __future__ import annotations

import ipaddress
import re
from typing import Any, Final

from .api import Json, Problem

_DEFAULTS: Final = {"direction": "in", "action": "accept", "protocol": "any"}
_KEYS: Final = (*_DEFAULTS, "ports", "source", "destination", "comment")


def normalize_rules(rules: list[Json]) -> list[Json]:
    """Return the rules in their stored spelling, without empty fields. Raises Problem for the first wrong one."""
    normalized = []
    for number, rule in enumerate(rules, 1):
        try:
            normalized.append(without_empty_fields(_normalize(rule)))
        except ValueError as error:
            raise Problem("rules-invalid", f"no rule was changed: rule {number}: {error}") from error
    return normalized


def without_empty_fields(rule: Json) -> Json:
    """Return a rule of the API as a task would write it."""
    return {key: value for key, value in rule.items() if value}


def _normalize(rule: Json) -> Json:
    if unknown := sorted(rule.keys() - _KEYS):
        raise ValueError(f"unknown key {unknown[0]}; the keys are {', '.join(_KEYS)}")
    fields = {key: _text(key, value) for key, value in rule.items() if key != "comment"}
    if not fields:
        raise ValueError("the rule is empty; to accept everything, write the protocol any")
    for key, normalize in (("ports", _ports), ("source", _addresses), ("destination", _addresses)):
        if key in fields:
            fields[key] = normalize(re.sub(r"\s*[-\u2013]\s*", "-", fields[key]).split())
    fields = _DEFAULTS | fields
    if ("source" if fields["direction"] == "out" else "destination") in fields:
        raise ValueError(
            "a rule names only the remote side: use source for the direction in, and destination for the direction out"
        )
    return fields | {"comment": str(rule.get("comment") or "")}


def _text(key: str, value: Any) -> str:
    """Return a value or a list as words. A variable that is empty by mistake must not make a rule match everything."""
    values = value if isinstance(value, list) else [value]
    text = " ".join(str(each) for each in values if each is not None).replace(",", " ").strip().lower()
    if not text:
        raise ValueError(f"{key} is empty; give it a value, or leave it out")
    return text


def _ports(words: list[str]) -> str:
    merged: list[tuple[int, int]] = []
    for first, last in sorted(map(_port_range, words)):
        if merged and first <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(merged[-1][1], last)
        else:
            merged.append((first, last))
    return ",".join(str(first) if first == last else f"{first}-{last}" for first, last in merged)


def _port_range(word: str) -> tuple[int, int]:
    match = re.fullmatch(r"([0-9]{1,5})(?:[-:]([0-9]{1,5}))?", word)
    if not match or not 1 <= int(match[1]) <= int(match[2] or match[1]) <= 65535:
        raise ValueError(f"{word!r} is not a port from 1 to 65535, or a range such as 8000-8100")
    return int(match[1]), int(match[2] or match[1])


def _addresses(words: list[str]) -> str:
    unique = dict.fromkeys(text for word in words for text in _networks(word))
    return "" if "any" in unique else ",".join(unique)


def _networks(word: str) -> list[str]:
    if word in ("any", "network") or word.startswith("group:"):
        return [word]
    first, dash, last = word.partition("-")
    networks: list[ipaddress.IPv4Network | ipaddress.IPv6Network]
    if dash:
        start, end = ipaddress.ip_address(first), ipaddress.ip_address(last)
        if start.version != end.version:
            raise ValueError(f"the range {word} mixes IPv4 and IPv6")
        networks = list(ipaddress.summarize_address_range(start, end))
    else:
        networks = [ipaddress.ip_network(word)]
    return [str(network.network_address if network.num_addresses == 1 else network) for network in networks]
