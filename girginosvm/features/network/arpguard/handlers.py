"""Asks a gateway for its MAC address before it is pinned."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.errors import Invalid, SafetyCheckFailed, field_error
from girginosvm.core.host.networks import parse_mac
from girginosvm.core.texts.phrases import phrase, reason_of
from girginosvm.features.network.arpguard.commands import PinGateway, gateway_address
from girginosvm.features.network.network.records import get_network
from girginosvm.features.shared.context import NodeContext


async def ask_gateway(context: NodeContext, command: PinGateway, actor: Actor) -> PinGateway:
    """Complete the command from the gateway's answer. Raises SafetyCheckFailed ``gateway-differs`` if they disagree."""
    network = await context.read(lambda reader: get_network(reader, command.bridge))
    address = gateway_address(network, command.ip)
    try:
        macs = tuple(sorted(set(map(parse_mac, command.macs))))
    except ValueError as error:
        raise Invalid("address-invalid", reason_of(error), errors=(field_error("/macs", reason_of(error)),)) from error
    if not (command.force and macs):
        answers = (await context.host.neighbours.probe(network.bridge, (address,))).get(address, ())
        if not (set(macs) & set(answers) if macs else len(answers) == 1):
            found = (
                phrase("answers as {answers}", answers=" and ".join(answers)) if answers else phrase("does not answer")
            )
            raise SafetyCheckFailed(
                "gateway-differs",
                phrase(
                    "nothing was pinned: {address} {found} on bridge {bridge} of node {node}",
                    address=address,
                    found=found,
                    bridge=network.bridge,
                    node=context.node_name,
                ),
                hint=phrase("a wrong pin disconnects every VM on the bridge; if you are sure, use --mac with --force"),
            )
        macs = macs or answers
    return msgspec.structs.replace(command, ip=address, macs=macs)


HANDLERS: Final[dict[type, object]] = {PinGateway: ask_gateway}
