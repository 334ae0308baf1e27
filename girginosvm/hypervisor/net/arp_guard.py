"""The nftables rules that bind the address of a gateway to its MAC addresses. Pure."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.host.network_types import GatewayPin, PinViolation
from girginosvm.core.host.networks import parse_address, parse_mac
from girginosvm.hypervisor.net.management_ports import DEVICE
from girginosvm.hypervisor.net.nftables import chain, hook, one_of

TABLE: Final = "girginosvm_arpguard"
# Each new entry becomes an event, so this also limits their rate.
_SENDERS: Final = "type ifname . ether_addr; flags dynamic, timeout; timeout 1h; size 16;"


def definitions(pins: tuple[GatewayPin, ...]) -> str:
    """Return the contents of the table."""
    text, rules = "", []
    for pin in pins:
        name, ports = _name(pin), [f'"{port}"' for port in pin.ports if DEVICE.fullmatch(port)]
        text += f"  set {name} {{ {_SENDERS} }}\n"
        # Two rules, because the first one ends when the set is full.
        text += chain(name, [f"update @{name} {{ iifname . ether saddr }}", "drop"])
        rules += [f"iifname {one_of(ports)} {claim} goto {name}" for claim in _false_claims(pin, pins) if ports]
    if not pins:
        return ""
    # Before the anti-spoofing rules, so that the attempts of our own guests are reported too.
    first = [hook("prerouting", -305), "meta protocol arp jump claims", "icmpv6 type 133-137 jump claims"]
    return text + chain("claims", rules) + chain("prerouting", first)


def _false_claims(pin: GatewayPin, pins: tuple[GatewayPin, ...]) -> list[str]:
    address, macs = parse_address(pin.address), one_of(map(parse_mac, pin.macs))
    if address.version == 4:
        return [f"meta protocol arp @nh,112,32 {int(address):#x} @nh,64,48 != {one_of(_hex(mac) for mac in pin.macs)}"]
    routers = one_of(parse_mac(mac) for other in pins if other.bridge == pin.bridge for mac in other.macs)
    return [
        f"icmpv6 type nd-neighbor-advert @th,64,128 {int(address):#x} ether saddr != {macs}",
        f"ip6 saddr {address} ether saddr != {macs}",
        f"icmpv6 type nd-router-advert ether saddr != {routers}",
    ]


def violations(pins: tuple[GatewayPin, ...], objects: list[dict[str, Any]]) -> tuple[PinViolation, ...]:
    """Return the senders that a listing of the table has recorded."""
    sets = {item["set"]["name"]: item["set"].get("elem", ()) for item in objects if "set" in item}
    return tuple(
        PinViolation(pin.id, *entry["elem"]["val"]["concat"]) for pin in pins for entry in sets.get(_name(pin), ())
    )


def _name(pin: GatewayPin) -> str:
    return f"pin_{pin.id.replace('-', '')}"


def _hex(mac: str) -> str:
    return f"0x{parse_mac(mac).replace(':', '')}"
