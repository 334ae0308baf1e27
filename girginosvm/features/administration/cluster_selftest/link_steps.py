"""The steps of the acceptance test that examine the network: between two nodes, and to a guest."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from girginosvm.core.host.network_types import VXLAN_PORT
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster_selftest.plan import Link, port_ranges
from girginosvm.features.administration.cluster_selftest.step_runner import StepError
from girginosvm.features.network.host_network.service import own_devices
from girginosvm.features.network.network.records import Interface, Network, interfaces_of
from girginosvm.features.shared.context import NodeContext
from girginosvm.hypervisor.trial.interface import FrameProbe

_SMALL_BYTES: Final = 64
# A switch port or a new bridge may forward nothing for 30 s (IEEE 802.1D), and each attempt takes five.
_FIRST_FRAME_ATTEMPTS: Final = 7


async def check_ports(context: NodeContext, link: Link) -> Message:
    """Raise StepError if a firewall closes a port of the other node."""
    tcp, is_udp_closed = await context.host.trials.closed_ports(link.path, link.tcp_ports, link.udp_port)
    closed = [f"TCP {port_ranges(tcp)}"] * bool(tcp) + [f"UDP {link.udp_port}"] * is_udp_closed
    if closed:
        raise StepError(
            "failed",
            phrase(
                "these ports of {address} are closed: {ports}", address=link.path.destination, ports="; ".join(closed)
            ),
            phrase(
                "open these ports on that host and in each firewall between the hosts; in firewalld, allow the "
                "service girginosvm"
            ),
        )
    return phrase("{count} ports are open", count=len(link.tcp_ports))


async def check_mtu(context: NodeContext, link: Link) -> Message:
    """Raise StepError if packets are lost that this host believes to fit."""
    found = await context.host.trials.measure(link.path)
    if not found.largest_bytes:
        says = phrase("{address} answers no ping, so delay and MTU are unknown", address=link.path.destination)
        raise StepError("postponed", says, phrase("allow ICMP between the nodes"))
    if found.largest_bytes < found.mtu:
        says = phrase(
            "the MTU is {mtu} here, but only packets of up to {largest} bytes reach {address}",
            mtu=found.mtu,
            largest=found.largest_bytes,
            address=link.path.destination,
        )
        raise StepError("failed", says, _mtu_advice())
    return phrase("MTU {mtu}; round-trip time {delay} ms", mtu=found.mtu, delay=f"{found.delay_us / 1000:.2f}")


def _mtu_advice() -> Message:
    return phrase(
        "give the cards of both hosts and the switch ports the same MTU; girginosvm node interface list shows it"
    )


async def require_card(context: NodeContext, network: Network, *, is_shared: bool) -> None:
    """Raise StepError if a bridge has no card, although its VMs have to reach a gateway or other nodes."""
    if not (is_shared or network.gateway or network.gateway6):
        return
    if any(each.network == network.name for each in (await own_devices(context)).without_card):
        raise StepError(
            "failed",
            phrase("bridge {bridge} has no network card, so its VMs reach only each other", bridge=network.bridge),
            phrase("make a card, a bond or a VLAN a port of the bridge; girginosvm node interface list lists them"),
        )


async def exchange_frames(context: NodeContext, network: Network, vm: str, own_vm: str, *, is_remote: bool) -> Message:
    """Let a guest return a small frame, and one of the network's full size. ``own_vm`` is needed in a VPC."""

    async def interface_of(owner: str) -> Interface:
        if not (found := await context.read(lambda reader: interfaces_of(reader, owner))):
            raise StepError("failed", phrase("the VM was deleted"))
        return found[0]

    probe = FrameProbe(bridge=network.bridge, mac=(await interface_of(vm)).mac, size_bytes=_SMALL_BYTES)
    if own_vm:
        own = await interface_of(own_vm)
        probe = replace(probe, own_tap=own.tap, own_mac=own.mac)
    for _ in range(_FIRST_FRAME_ATTEMPTS):
        if await context.host.trials.is_echoed(probe):
            break
    else:
        says = phrase("the guest runs, but does not answer through bridge {bridge}", bridge=network.bridge)
        raise StepError("failed", says, _advice_on_silence(network, is_remote=is_remote))
    if not await context.host.trials.is_echoed(replace(probe, size_bytes=network.mtu)):
        says = phrase("the guest answers small frames, but none with the network's MTU of {mtu}", mtu=network.mtu)
        raise StepError("failed", says, _mtu_advice())
    return phrase("the guest answers frames of {mtu} bytes", mtu=network.mtu)


def _advice_on_silence(network: Network, *, is_remote: bool) -> Message | str:
    if not is_remote:
        return "girginosvm doctor"
    if network.kind == "vpc":
        return phrase("open UDP port {port} between the nodes", port=VXLAN_PORT)
    return phrase("check the card and its link on both hosts, and that the switch carries this network to both")
