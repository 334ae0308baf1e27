"""The rules of a firewall as users write them, their meaning, and the presets. Pure."""

from __future__ import annotations

import contextlib
import ipaddress
import re
from collections.abc import Iterable
from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.codec import MAX_COMMAND_BYTES
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import NAME_PATTERN
from girginosvm.core.host.address_ranges import split_into_networks
from girginosvm.core.host.network_types import Direction, IpProtocol, Verdict
from girginosvm.core.host.networks import parse_prefix, parse_range
from girginosvm.core.parsing import rule_fields
from girginosvm.core.parsing.stable_text import ip_text
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

MAX_RULES: Final = 500
MAX_GROUPS: Final = 16
OWN_NETWORK: Final = "network"
GROUP_PREFIX: Final = "group:"
PORT_PROTOCOLS: Final = rule_fields.PORT_PROTOCOLS
Preset = Literal["open", "web", "db", "ssh-only", "locked"]
_MAX_ADDRESS_CHARS: Final = 65536
_Addresses = Annotated[str, msgspec.Meta(max_length=_MAX_ADDRESS_CHARS)]


class FirewallRule(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A rule. ``ports``: destination ports such as `80,443,8000-8100`. ``source`` (for `in`) or ``destination`` (for
    `out`): addresses, networks and ranges separated by commas, `network` for the VM's own one, or `group:NAME` for the
    VMs of a security group. Empty fields match everything."""

    direction: Direction = "in"
    action: Verdict = "accept"
    protocol: IpProtocol = "any"
    ports: Annotated[str, msgspec.Meta(max_length=1000)] = ""
    source: _Addresses = ""
    destination: _Addresses = ""
    comment: Annotated[str, msgspec.Meta(max_length=200)] = ""

    @property
    def remote(self) -> list[str]:
        """The other side of the connection."""
        return (self.source or self.destination).replace(",", " ").split()

    def with_remote(self, texts: Iterable[str]) -> FirewallRule:
        """The same rule for another side."""
        return msgspec.structs.replace(self, **{"source" if self.direction == "in" else "destination": ",".join(texts)})


class FirewallPolicy(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The firewall of a VM. A new connection is decided by the first matching rule: of its own, then of its security
    groups, then by the default of its direction."""

    rules: tuple[FirewallRule, ...] = ()
    groups: tuple[str, ...] = ()
    default_in: Verdict = "drop"
    default_out: Verdict = "accept"


OPEN: Final = FirewallPolicy(default_in="accept")
PRESETS: Final[dict[str, FirewallPolicy]] = {
    "open": OPEN,
    "web": FirewallPolicy(rules=(FirewallRule(protocol="tcp", ports="80,443"),)),
    "db": FirewallPolicy(rules=(FirewallRule(protocol="tcp", ports="3306,5432", source=OWN_NETWORK),)),
    "ssh-only": FirewallPolicy(rules=(FirewallRule(protocol="tcp", ports="22"),)),
    "locked": FirewallPolicy(),
}


def invalid(pointer: str, reason: Message | str) -> Invalid:
    """The error for rules that cannot be used."""
    return Invalid(
        "rules-invalid", phrase("no rule was changed: {reason}", reason=reason), errors=(field_error(pointer, reason),)
    )


def normalize(rules: Iterable[FirewallRule]) -> tuple[FirewallRule, ...]:
    """The rules as they are stored. Raises Invalid for the first wrong one."""
    result, room = [], MAX_COMMAND_BYTES
    for index, rule in enumerate(rules):
        try:
            result.append(_normalize(rule, min(room, _MAX_ADDRESS_CHARS)))
            room -= len(result[-1].source or result[-1].destination)
        except ValueError as error:
            raise invalid(f"/rules/{index}", phrase("rule {index}: {reason}", index=index + 1, reason=error)) from error
    return tuple(result)


def _normalize(rule: FirewallRule, max_address_chars: int) -> FirewallRule:
    if rule.destination if rule.direction == "in" else rule.source:
        raise ValueError(
            phrase(
                "a rule names only the remote side: use source for the direction in, and destination for the "
                "direction out"
            )
        )
    if rule.ports and rule.protocol not in PORT_PROTOCOLS:
        raise ValueError(phrase("ports need the protocol tcp, udp or sctp"))
    if (rule.source or rule.destination) and not rule.remote:
        raise ValueError(phrase("the list of addresses is empty; to match all, leave it out"))
    ports = ",".join(str(first) if first == last else f"{first}-{last}" for first, last in parse_ports(rule.ports))
    remote = _normalize_remotes(rule.remote, max_address_chars)
    return msgspec.structs.replace(rule, ports=ports).with_remote(() if "any" in remote else remote)


def _words(texts: list[str]) -> list[str]:
    """Return the parts of a list of addresses in lower case, with each range as one word."""
    return re.sub(r" ?[-\u2013] ?", "-", " ".join(texts).lower()).split()


def count_entries(rules: Iterable[FirewallRule], *, stop_at: int = MAX_COMMAND_BYTES) -> int:
    """Count the ranges of ports, and the addresses and networks, that rules will be stored with, without checking them.

    Above ``stop_at`` the result is no longer exact.
    """
    count = 0
    for rule in rules:
        words = _words(rule.remote)
        count += len(rule.ports.replace(",", " ").split()) + len(words)
        for word in words:
            if count > stop_at:
                return count
            if "-" in word:
                with contextlib.suppress(ValueError):
                    count += sum(1 for _ in split_into_networks(*map(int, parse_range(word)))) - 1
    return count


def _normalize_remotes(texts: list[str], max_chars: int) -> list[str]:
    """Return each address, network and name once. The limit counts the networks that ranges stand for."""
    remote, length = [], -1
    for word in dict.fromkeys(_words(texts)):
        for text in _normalize_remote(word):
            remote.append(text)
            length += len(text) + 1
        if length > max_chars:
            raise ValueError(phrase("too many addresses; write whole networks in place of single addresses and ranges"))
    return list(dict.fromkeys(remote))


def _normalize_remote(text: str) -> list[str]:
    is_group = text.startswith(GROUP_PREFIX) and re.fullmatch(NAME_PATTERN, text.removeprefix(GROUP_PREFIX))
    if is_group or text in (OWN_NETWORK, "any"):
        return [text]
    prefixes: list[ipaddress.IPv4Network | ipaddress.IPv6Network]
    if re.match(r"[0-9a-f]*[.:][0-9a-f.:]*-", text):
        prefixes = list(ipaddress.summarize_address_range(*parse_range(text)))
    elif re.match(r"[0-9a-f]*[.:]", text):
        prefixes = [parse_prefix(text)]
    else:
        raise ValueError(
            phrase(
                "{value} is not an IP address, a network or a range; the other values are network, group:NAME and any",
                value=repr(text[:60]),
            )
        )
    return [ip_text(each.network_address if each.prefixlen == each.max_prefixlen else each) for each in prefixes]


def parse_ports(text: str) -> tuple[tuple[int, int], ...]:
    """Ranges in order, which do not overlap. Raises ValueError."""
    ranges = []
    for part in re.split(r"[\s,]+", re.sub(r"\s*[-:\u2013]\s*", "-", text.strip(" ,"))) if text else ():
        match = re.fullmatch(r"([0-9]{1,5})(?:-([0-9]{1,5}))?", part)
        if match is None or not 1 <= int(match[1]) <= int(match[2] or match[1]) <= 65535:
            raise ValueError(
                phrase("{part} is not a port from 1 to 65535, or a range such as 8000-8100", part=repr(part[:40]))
            )
        ranges.append((int(match[1]), int(match[2] or match[1])))
    merged: list[tuple[int, int]] = []
    for first, last in sorted(ranges):
        if merged and first <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(merged[-1][1], last)
        else:
            merged.append((first, last))
    return tuple(merged)


def named_groups(rules: Iterable[FirewallRule]) -> list[str]:
    """The security groups whose VMs these rules match."""
    return [text.removeprefix(GROUP_PREFIX) for rule in rules for text in rule.remote if text.startswith(GROUP_PREFIX)]
