"""The nftables rules that keep the ports of a node out of the table of connections. Pure.

So the node accepts connections also when that table is full, and no entry of a guest can match their packets. The
node's own connections to others stay tracked, since a firewall of the host lets their answers in by their entry.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from girginosvm.core.host.connection_types import PortRange, TrackingSpec
from girginosvm.core.host.network_types import VXLAN_PORT
from girginosvm.core.host.probes import PROBE_PORT
from girginosvm.hypervisor.conntrack.masquerading import FIRST_PORT, LAST_PORT
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.nftables import chain, hook, one_of

_DRBD: Final = PortRange("tcp", 7789, 7988)
_DRBD_PORTS: Final = f"{_DRBD.first}-{_DRBD.last}"
# The flags tell probes from a connection of this host that has got their port as its own.
_PROBE: Final = f"tcp dport {PROBE_PORT} tcp flags & (syn | ack) == syn"
_PROBE_ANSWER: Final = f"tcp sport {PROBE_PORT} tcp flags & rst == rst"
# The source port of the packet that an ICMP error is about. Path MTU discovery needs these errors, and a firewall of
# the host would drop them as invalid.
_TOO_LARGE: Final = {
    "ip": "icmp type destination-unreachable @th,224,16",
    "ip6": "icmpv6 type packet-too-big @th,384,16",
}
_UNFRAGMENTED: Final = {"ip": "ip frag-off & 0x3fff == 0", "ip6": "exthdr frag missing"}


def inet_definitions(spec: TrackingSpec, first_rules: Sequence[str]) -> str:
    """Return the definitions for the family inet. ``first_rules`` share the chain for arriving packets.

    If the host redirects another port to one of ours, such as 443 to the panel, the answers need their entries. The
    first such packet puts our port into a set, and its answers are tracked from then on."""
    text, start = _translation_guard(spec), [hook("prerouting", -300), *first_rules]
    if not spec.address:
        return text + chain("node_arriving", start) if first_rules else text
    family, ports = _family(spec), _tcp_ports(spec)
    own = f'oifname != "lo" {family} saddr {spec.address}'
    leaving = [f"{own} tcp sport {ports} tcp sport != @redirected notrack", f"{own} udp sport {spec.raft_port} notrack"]
    if nodes := _nodes(spec):
        to_node = f"{own} {family} daddr {nodes}"
        leaving += [f"{to_node} tcp sport {_DRBD_PORTS} notrack", f"{to_node} udp dport {VXLAN_PORT} notrack"]
        leaving.append(f"{to_node} {_PROBE_ANSWER} notrack")
    arriving, replication_leaving = _replication_rules(spec)
    addresses = [spec.address, spec.replication_address] if arriving else [spec.address]
    redirected = f"ct status dnat {family} daddr {spec.address} tcp dport {ports} add @redirected {{ tcp dport }}"
    return (
        f"{text}  set redirected {{ type inet_service; flags dynamic; size 16; }}\n"
        + chain("to_node", [*_arriving_rules(spec), *arriving])
        + chain("node_arriving", [*start, *(f"{_family_of(text)} daddr {text} goto to_node" for text in addresses)])
        + chain("node_redirected", [hook("input", -100), redirected])
        + chain("node_leaving", [hook("output", -300), *leaving, *replication_leaving])
    )


def bridge_definitions(spec: TrackingSpec, *, marks_bridged: bool) -> str:
    """Return the definitions for the family bridge: if the node's address is on a bridge, that tracks packets first.

    ``marks_bridged``: the frames that are not for the host get their mark in the same chain."""
    if not spec.address and not marks_bridged:
        return ""
    mark = f"meta mark set meta mark | {marks.BRIDGED:#x} " if marks_bridged else ""
    rules = [hook("prerouting", -270), f"meta pkttype != host {mark}accept"]
    if spec.address:
        rules += [f"{_UNFRAGMENTED[_family(spec)]} {rule}" for rule in _arriving_rules(spec)]
        whole = _UNFRAGMENTED[_family_of(spec.replication_address)]
        rules += [f"{whole} {rule}" for rule in _replication_rules(spec)[0]]
    return chain("node_arriving", rules)


def untracked_ports(spec: TrackingSpec) -> set[PortRange]:
    """Return the ports at which packets from the other nodes arrive untracked, by these rules."""
    if not spec.address:
        return set()
    tcp = (spec.api_port, spec.raft_port, spec.center_port, PROBE_PORT)
    udp = (spec.raft_port, VXLAN_PORT)
    return {_DRBD, *(PortRange("tcp", port, port) for port in tcp), *(PortRange("udp", port, port) for port in udp)}


def _replication_rules(spec: TrackingSpec) -> tuple[list[str], list[str]]:
    """Return the rules for arriving and for leaving packets of the replication network: DRBD, leases and probes."""
    address, family = spec.replication_address, _family_of(spec.replication_address)
    nodes = [node for node in spec.replication_nodes if _family_of(node) == family]
    if not address or not nodes:
        return [], []
    from_node = f"{family} daddr {address} {family} saddr {one_of(nodes)}"
    to_node = f'oifname != "lo" {family} saddr {address} {family} daddr {one_of(nodes)}'
    arriving = [
        f"{from_node} tcp dport {_DRBD_PORTS} notrack",
        f"{from_node} {_PROBE} notrack",
        f"{from_node} udp dport {spec.raft_port} notrack",
        f"{family} daddr {address} {_TOO_LARGE[family]} {_DRBD_PORTS} notrack",
    ]
    answers = (f"tcp sport {_DRBD_PORTS}", f"udp sport {spec.raft_port}", _PROBE_ANSWER)
    return arriving, [f"{to_node} {match} notrack" for match in answers]


def _arriving_rules(spec: TrackingSpec) -> list[str]:
    family, ports = _family(spec), _tcp_ports(spec)
    matches = [f"tcp dport {ports}", f"udp dport {spec.raft_port}", f"{_TOO_LARGE[family]} {ports}"]
    if nodes := _nodes(spec):
        between_nodes = (f"tcp dport {_DRBD_PORTS}", f"udp dport {VXLAN_PORT}", _PROBE)
        matches += [f"{family} saddr {nodes} {match}" for match in between_nodes]
        matches.append(f"{_TOO_LARGE[family]} {_DRBD_PORTS}")
    return [f"{family} daddr {spec.address} {match} notrack" for match in matches]


def _translation_guard(spec: TrackingSpec) -> str:
    """An administrator may put a port of the node among those that masquerading gives to guests."""
    ports = [port for port in (spec.api_port, spec.raft_port, spec.center_port) if FIRST_PORT <= port <= LAST_PORT]
    if not ports:
        return ""
    rule = f"ct status snat ct direction original meta l4proto {{ tcp, udp }} th sport {one_of(ports)} drop"
    return chain("node_ports_taken", [hook("postrouting", 105), rule])


def _family(spec: TrackingSpec) -> str:
    return _family_of(spec.address)


def _family_of(address: str) -> str:
    return "ip6" if ":" in address else "ip"


def _tcp_ports(spec: TrackingSpec) -> str:
    return one_of(sorted((spec.api_port, spec.raft_port, spec.center_port)))


def _nodes(spec: TrackingSpec) -> str:
    nodes = [node for node in spec.nodes if (":" in node) == (":" in spec.address)]
    return one_of(nodes) if nodes else ""
