"""The driver ``Routing``. It lists what the kernel has of ours, and adds and deletes the difference."""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import PORT_FORWARDS, NetworkDevice, NetworkSpec, RoutingSpec, TapSpec
from girginosvm.hypervisor.net import firewalld, marks, relay, taps
from girginosvm.hypervisor.net import routing_entries as entries
from girginosvm.hypervisor.net.borrowed_parameters import BorrowedParameters
from girginosvm.hypervisor.net.host_devices import find_routed_uplink, list_devices
from girginosvm.hypervisor.net.iproute import link_changes, run_batch, set_parameter, show
from girginosvm.hypervisor.net.nftables import Tables
from girginosvm.hypervisor.net.routing_entries import Entry
from girginosvm.hypervisor.net.routing_links import Links, device_name, link_commands, trunk_of
from girginosvm.hypervisor.port_forwarding.forwarder import PortForwarder
from girginosvm.hypervisor.port_forwarding.tunnel import DEVICE, Tunnel

_PROTOCOL: Final = str(marks.PROTOCOL)
_STRICT: Final = 1  # values of rp_filter
_LOOSE: Final = 2


class KernelRouting:
    """The interface ``Routing``. ``runtime_dir`` is empty after a boot."""

    def __init__(self, runtime_dir: Path) -> None:
        self._tables = Tables("girginosvm_routing")
        self._parameters = BorrowedParameters(runtime_dir / "network-parameters.json")
        self._forwarder = PortForwarder()
        self._is_unused = False

    async def problem(self, spec: RoutingSpec) -> str:
        """See ``Routing``."""
        links, uplink = await _links(), await find_routed_uplink(spec.uplink)
        trunk = trunk_of(links, uplink, spec)
        try:
            for network in spec.networks:
                link_commands(network, {network.bridge: {"address": ""}, **links}, uplink, spec.address, trunk)
        except HostError as error:
            return error.detail
        return ""

    async def apply(self, spec: RoutingSpec) -> dict[str, str]:
        """See ``Routing``. The filter comes first, because a VXLAN device opens a port."""
        routed = [network for network in spec.networks if network.kind == "routed"]
        relayed = [cidr for network in routed for cidr in network.cidrs] if spec.nodes else []
        uplink = await find_routed_uplink(spec.uplink) if spec.networks else ""
        await firewalld.allow_forwarding(spec.forwarded, relayed, uplink)
        is_unused = not (spec.networks or spec.forwarding.ports)
        if self._is_unused and is_unused:
            return self._borrow_parameters(spec, [])
        self._is_unused = False
        next_hops = await _next_hops(spec)
        devices = relay.cluster_devices(uplink, next_hops)
        definitions = entries.nftables_definitions(spec)
        definitions["inet"] += relay.chains(spec, uplink, devices)
        definitions["bridge"] += relay.bridge_chains(spec)
        await self._tables.ensure(definitions)
        links, tunnel = await _links(), Tunnel(spec)
        problems = await _ensure_links(spec, links, uplink, tunnel)
        try:
            await self._forwarder.apply(spec, tunnel, links)
        except HostError as error:
            problems[PORT_FORWARDS] = error.detail
        desired = {
            entry: network.bridge
            for network in spec.networks
            if network.bridge not in problems
            for entry in entries.entries_of(network, uplink, next_hops)
        }
        if PORT_FORWARDS not in problems:
            desired |= dict.fromkeys(tunnel.entries(), PORT_FORWARDS)
        if routed:
            desired |= dict.fromkeys(relay.entries(spec, devices), routed[0].bridge)
        problems = self._borrow_parameters(spec, devices) | await _ensure_entries(desired, links) | problems
        self._is_unused = is_unused and not problems
        return problems

    async def devices(self) -> tuple[NetworkDevice, ...]:
        """See ``Routing``."""
        return await list_devices()

    async def answered_addresses(self) -> frozenset[str]:
        """See ``Routing``."""
        rows = await show("neighbour", "show", "proxy")
        return frozenset(row["dst"] for row in rows if row.get("protocol") == _PROTOCOL)

    async def existing_taps(self, names: tuple[str, ...]) -> frozenset[str]:
        """See ``Routing``."""
        return frozenset(names).intersection(name for _, name in socket.if_nameindex())

    async def tap_faults(self, specs: tuple[TapSpec, ...]) -> dict[str, str]:
        """See ``Routing``."""
        links = await _links() if specs else {}
        return {spec.tap: fault for spec in specs if (fault := taps.fault_of(spec, links))}

    async def repair_taps(self, specs: tuple[TapSpec, ...]) -> dict[str, str]:
        """See ``Routing``."""
        links = await _links()
        return await _run({command: spec.tap for spec in specs for command in taps.repair_commands(spec, links)})

    def events(self) -> AsyncIterator[None]:
        """See ``Routing``."""
        return link_changes()

    def _borrow_parameters(self, spec: RoutingSpec, cluster_devices: list[str]) -> dict[str, str]:
        """Relax the checks of the host that drop packets of VMs in a cluster. Returns the problems by bridge."""
        # A VM that comes back continues connections of which this host has missed a part.
        desired = {"netfilter/nf_conntrack_tcp_be_liberal": 1} if spec.nodes else {}
        for device in cluster_devices if "." in spec.address else ():
            names = (f"ipv4/conf/{device}/rp_filter", "ipv4/conf/all/rp_filter")
            if max(self._parameters.host_value(name) or 0 for name in names) == _STRICT:  # the larger one applies
                desired[names[0]] = _LOOSE
        try:
            self._parameters.ensure(desired)
        except HostError as error:
            return {network.bridge: error.detail for network in spec.networks if network.kind == "routed"}
        return {}


async def _ensure_entries(desired: dict[Entry, str], links: Links) -> dict[str, str]:
    """Let the kernel have exactly these entries, each for a bridge. Returns the first error of each bridge."""
    observed = await _observe_entries(links)
    batches: dict[str, dict[str, str]] = {"ip": {}, "ip -6": {}, "bridge": {}}
    # The kernel deletes neighbours with the last address of their device, and ip(8) ends its batch at a missing one.
    for entry in sorted(observed - desired.keys(), key=lambda entry: entry.kind != "neighbour"):
        batches[entry.program][f"{entry.kind} delete {entry.arguments}"] = ""
    for entry, bridge in desired.items():
        if entry not in observed:
            batches[entry.program][_add(entry)] = bridge
    problems: dict[str, str] = {}
    for program, commands in batches.items():
        problems = await _run(commands, program) | problems
    return problems


def _add(entry: Entry) -> str:
    verb = {"rule": "add", "fdb": "append"}.get(entry.kind, "replace")
    return f"{entry.kind} {verb} {entry.arguments}"


async def _run(commands: dict[str, str], program: str = "ip") -> dict[str, str]:
    """Run commands, each for a device or for none. Returns the first error of each device."""
    errors = await run_batch(list(commands), program)
    return {commands[line]: f"{program} {line}: {error}" for line, error in reversed(errors.items()) if commands[line]}


async def _links() -> Links:
    return {link["ifname"]: link for link in await show("-details", "address")}


async def _ensure_links(spec: RoutingSpec, links: Links, uplink: str, tunnel: Tunnel) -> dict[str, str]:
    trunk = trunk_of(links, uplink, spec)
    used = {device_name(network) for network in spec.networks if not trunk.conflict_with(network)}
    unused = links.keys() - used - ({DEVICE} if tunnel.peers else set())
    commands = {
        f"link delete dev {name}": "" for name in unused if name.startswith((marks.VLAN_PREFIX, marks.VXLAN_PREFIX))
    }
    problems = {}
    for network in spec.networks:
        try:
            commands |= dict.fromkeys(link_commands(network, links, uplink, spec.address, trunk), network.bridge)
            _set_parameters(network, links, uplink)
        except HostError as error:
            problems[network.bridge] = error.detail
    return await _run(commands) | problems


def _set_parameters(network: NetworkSpec, links: Links, uplink: str) -> None:
    bridge = network.bridge
    if any("." in gateway for gateway in network.gateways):
        set_parameter("ipv4/ip_forward", 1)
        set_parameter(f"ipv4/conf/{bridge}/{'src_valid_mark' if network.kind == 'vpc' else 'proxy_arp'}", 1)
    if network.kind == "routed":  # otherwise each answer is up to 0.8 s late
        set_parameter(f"ipv4/neigh/{bridge}/proxy_delay", 0)
        set_parameter(f"ipv4/neigh/{uplink}/proxy_delay", 0)
    if any(":" in gateway for gateway in network.gateways):
        if uplink in links:  # a router would ignore the advertisements from which it has its own default route
            set_parameter(f"ipv6/conf/{uplink}/accept_ra", 2, only_from=1)
            set_parameter(f"ipv6/conf/{uplink}/proxy_ndp", 1)
            set_parameter(f"ipv6/neigh/{uplink}/proxy_delay", 0)
        set_parameter(f"ipv6/conf/{bridge}/disable_ipv6", 0)
        set_parameter("ipv6/conf/all/forwarding", 1)
    elif links[bridge].get("ifalias") == "girginosvm" and Path("/proc/sys/net/ipv6").exists():
        set_parameter(f"ipv6/conf/{bridge}/disable_ipv6", 1)  # the host takes no address in a network of its guests


async def _next_hops(spec: RoutingSpec) -> dict[str, tuple[str, str]]:
    """Gateway and device towards each other node, from the most specific route of the host."""
    if not any(network.kind == "routed" for network in spec.networks):
        return {}
    version = 6 if ":" in spec.address else 4
    routes = [
        (ipaddress.ip_network(row["dst"].replace("default", "::/0" if version == 6 else "0.0.0.0/0")), row)
        for row in await show(f"-{version}", "route")
        if "dev" in row and row.get("protocol") != _PROTOCOL
    ]
    routes.sort(key=lambda pair: -pair[0].prefixlen)
    next_hops = {}
    for node in map(ipaddress.ip_address, spec.nodes):
        if row := next((row for target, row in routes if node in target), None):
            next_hops[str(node)] = row.get("gateway", str(node)), row["dev"]
    return next_hops


async def _observe_entries(links: Links) -> set[Entry]:
    found = {
        entries.address(f"{own['local']}/{own['prefixlen']}", name)
        for name, link in links.items()
        for own in link.get("addr_info", ())
        if own.get("metric") == marks.PROTOCOL and link.get("ifalias") == "girginosvm"
    }
    for row in await show("route", "show", "table", "all", "proto", _PROTOCOL):
        if row.get("metric") == marks.PROTOCOL:
            target, kind, table = (
                str(ipaddress.ip_network(row["dst"].replace("default", "::/0"))),
                row.get("type", "unicast"),
                row.get("table", "main"),
            )
            found.add(
                entries.route(target, kind=kind, via=row.get("gateway", ""), device=row.get("dev", ""), table=table)
            )
    for row in (*await show("neighbour", "show", "nud", "permanent"), *await show("neighbour", "show", "proxy")):
        if row.get("protocol") == _PROTOCOL:
            found.add(entries.neighbour(row["dst"], row["dev"], row.get("lladdr", "")))
    for version in (4, 6) if Path("/proc/sys/net/ipv6").exists() else (4,):
        rows = await show(f"-{version}", "rule")
        found |= {entries.rule(row["table"], version=version) for row in rows if row.get("protocol") == _PROTOCOL}
    if any(name.startswith(marks.VXLAN_PREFIX) for name in links):
        for row in await show("fdb", "show", program="bridge"):
            if "dst" in row and row["ifname"].startswith(marks.VXLAN_PREFIX):
                found.add(entries.tunnel(row["mac"], row["ifname"], row["dst"]))
    return found
