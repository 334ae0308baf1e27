"""Reads a file with networks, in JSON or YAML. Its keys are the options of `net create`. Pure."""

from __future__ import annotations

import typing
from typing import Any, Final

import msgspec

from girginosvm.core.errors import Invalid
from girginosvm.core.host.networks import parse_range
from girginosvm.core.parsing.document_fields import (
    given_twice,
    no_value,
    read_keys,
    read_value,
    read_words,
    without_missing,
    without_nulls,
)
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.definition import invalid

_MAX_NETWORKS: Final = 200
_MAX_ADDRESSES: Final = 12 * 1024  # of all networks, after ranges were expanded; more never fit into the command
_TYPES: Final = typing.get_type_hints(AddNetwork, include_extras=True)
_KEYS: Final = (*AddNetwork.__struct_fields__, "range")
# What `net show` prints besides the definition.
_STATE_KEYS: Final = ("id", "ipv6", "leased", "free", "problem")
_NULL_IS_NONE: Final = ("vlan", "gateway", "cidr", "cidr6", "address", "addresses", "dhcp")
_RANGE_KEYS: Final = ("range", "range_start", "range_end")


def parse_networks(text: str, host_bridges: set[str], node_ids: dict[str, str]) -> list[AddNetwork]:
    """Return the networks of a file. Raises Invalid with the number of the entry."""
    from girginosvm.core.parsing.documents import parse_document  # YAML is slow to import

    commands, place = [], phrase("the file")
    try:
        document = parse_document(text)
        entries = document if isinstance(document, list) else [document]
        if not 0 < len(entries) <= _MAX_NETWORKS:
            raise ValueError(phrase("it must list 1 to {max_imported} networks", max_imported=_MAX_NETWORKS))
        for number, entry in enumerate(entries, 1):
            place = phrase("entry {number}", number=number)
            commands.append(_network(_read_fields(entry), host_bridges, node_ids))
            if sum(len(command.addresses) for command in commands) > _MAX_ADDRESSES:
                raise ValueError(phrase("too many single addresses; use --cidr for a whole network"))
    except (ValueError, Invalid) as error:
        reason = error.cause if isinstance(error, Invalid) else error
        raise invalid(
            "/document", phrase("no network was created: {place}: {reason}", place=place, reason=reason)
        ) from error
    return commands


def _network(fields: dict[str, Any], host_bridges: set[str], node_ids: dict[str, str]) -> AddNetwork:
    command = AddNetwork(**fields).without_ranges()
    is_routed = "kind" not in fields and (command.cidr or command.cidr6) and not command.vlan
    kind = "routed" if is_routed and command.bridge not in host_bridges else command.kind
    command = msgspec.structs.replace(command, kind=kind, node=_node_id(command.node, node_ids))
    command.validate()
    return command


def _node_id(text: str, node_ids: dict[str, str]) -> str:
    """Find a node by its ID or its name, which may be followed by a domain."""
    node = text if text in node_ids.values() else node_ids.get(text.partition(".")[0], "")
    if text and not node:
        raise ValueError(phrase("there is no node {node}", node=text))
    return node


def _read_fields(entry: Any) -> dict[str, Any]:
    has_cidr = isinstance(entry, dict) and entry.get("cidr")  # then a network without a range has all its addresses
    entry = without_nulls(entry, _NULL_IS_NONE if has_cidr else (*_NULL_IS_NONE, *_RANGE_KEYS))
    fields = read_keys(_without_state(entry), _KEYS, {"address": "addresses"})
    if "range" in fields:
        for name, address in _read_range(fields.pop("range")).items():
            if name in fields:
                raise given_twice("range", name)
            fields[name] = address
    fields = without_missing(fields, _harmless_keys(fields))
    for name in ("name", "bridge"):
        if name not in fields:
            raise ValueError(phrase("{name}: {reason}", name=name, reason=message("fault.missing")))
    for name in ("dns", "addresses"):
        if name in fields:
            fields[name] = list(dict.fromkeys(read_words(name, fields[name])))
    if fields.get("addresses") == [] and not (fields.get("cidr") or fields.get("cidr6")):
        raise no_value("addresses")
    return {name: read_value(name, value, _TYPES[name]) for name, value in fields.items()}


def _without_state(entry: Any) -> Any:
    """Return the definition in the output of `net show`. Any other entry is returned as it is."""
    if not isinstance(entry, dict) or "id" not in entry:
        return entry
    derived = ("cidr", "range_start", "range_end") if entry.get("addresses") else ("addresses",)
    return {name: value for name, value in entry.items() if name not in (*_STATE_KEYS, *derived)}


def _harmless_keys(fields: dict[str, Any]) -> list[str]:
    """Return the keys that need no value, because the network cannot get more open or larger without them."""
    keys = ["dns", "mtu", "slaac", "gateway6"]
    if fields.get("addresses"):
        return [*keys, "cidr6", "cidr", "gateway", "range_start", "range_end"]
    return [*keys, "cidr6", "addresses"] if fields.get("cidr") else keys


def _read_range(value: Any) -> dict[str, Any]:
    """Read ``FIRST-LAST``, or an object with ``start`` and ``end``."""
    if not value:
        raise no_value("range")
    try:
        if isinstance(value, str):
            first, last = parse_range(value)
            return {"range_start": str(first), "range_end": str(last)}
        return {f"range_{end}": address for end, address in read_keys(value, ("start", "end")).items()}
    except ValueError as error:
        raise ValueError(phrase("{name}: {reason}", name="range", reason=error)) from error
