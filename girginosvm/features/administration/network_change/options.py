"""Checks a user's request, and makes the options of the run from it."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from typing import Final

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.network_change.device_layout import ChangeOptions
from girginosvm.features.administration.network_change.requests import NO_ADDRESS, DeleteHostInterface, SetHostInterface
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.reader import Reader

Request = SetHostInterface | DeleteHostInterface
_OWN_PREFIXES: Final = ("gv-", "gvm")


def _invalid(name: str, detail: Message) -> Invalid:
    return Invalid("request-invalid", detail, errors=(field_error(f"/{name}", detail),))


def read_request(reader: Reader, request: Request) -> tuple[dict[str, str], ChangeOptions]:
    """Return the names of the chosen nodes by their IDs, and the options. Raises Invalid."""
    if request.all == bool(request.nodes):
        raise _invalid("nodes", phrase("give either --node or --all"))
    names = reader.mapping(
        "SELECT id, name FROM node WHERE id NOT IN (SELECT id FROM member WHERE witness) ORDER BY name, id"
    )
    if not names.keys() >= set(request.nodes):
        raise _invalid(
            "nodes", phrase("girginosvm does not change the network of a witness; use the tools of its host")
        )
    chosen = {node: name for node, name in names.items() if request.all or node in request.nodes}
    _require_host_devices(request.device)
    if isinstance(request, DeleteHostInterface):
        return chosen, ChangeOptions(device=request.device, deletes=True)
    _require_host_devices(*request.bond, request.bridge)
    if request.bridge and (request.bond or request.mode):
        raise _invalid(
            "bridge", phrase("a device cannot be both a bond and a bridge; create the bond first, and then the bridge")
        )
    if not (request.bond or request.bridge or request.mode or request.mtu or request.replication_address):
        raise _invalid("bond", phrase("give --bond, --mode, --bridge-port, --mtu or --replication-address"))
    addresses = _addresses(request.replication_address, list(chosen))
    _require_unused(reader, addresses, names)
    return chosen, ChangeOptions(
        device=request.device,
        bond=tuple(dict.fromkeys(request.bond)),
        mode=request.mode or "",
        bridge=request.bridge,
        mtu=request.mtu or 0,
        addresses=addresses,
    )


def _require_host_devices(*names: str) -> None:
    for name in names:
        if name.startswith(_OWN_PREFIXES) or name == "lo":
            raise _invalid("device", phrase("the device name {name} is reserved", name=name))


def _addresses(text: str, chosen: list[str]) -> dict[str, str]:
    if text.lower() in ("", NO_ADDRESS):
        return dict.fromkeys(chosen, "") if text else {}
    try:
        first = ipaddress.ip_interface(text)
        addresses = [first.ip + number for number in range(len(chosen))]
    except ValueError:
        first = None
    if first is None or "/" not in text or "%" in text:
        detail = phrase("{text} is not an address with its prefix length, such as 10.20.0.11/24", text=text)
        raise _invalid("replication_address", detail)
    subnet = first.network
    edges = (subnet.network_address, subnet.broadcast_address) if subnet.num_addresses != 2 else ()
    for each in addresses:
        if each not in subnet or each in edges or each.is_multicast or each.is_loopback or each.is_link_local:
            detail = phrase("a host in {subnet} cannot have the address {address}", subnet=subnet, address=each)
            raise _invalid("replication_address", detail)
    return {node: f"{address}/{subnet.prefixlen}" for node, address in zip(chosen, addresses, strict=True)}


def _require_unused(reader: Reader, addresses: Mapping[str, str], names: Mapping[str, str]) -> None:
    wanted = {text.partition("/")[0]: node for node, text in addresses.items()}
    for node, name in names.items():
        for address in nodes.addresses(reader, node):
            if wanted.get(address, node) != node:
                detail = phrase("node {name} has the address {address} already", name=name, address=address)
                raise _invalid("replication_address", detail)
