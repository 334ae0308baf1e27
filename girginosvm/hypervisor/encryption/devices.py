"""Creates and configures the WireGuard devices, with ip(8) and wg(8)."""

from __future__ import annotations

import contextlib
import ipaddress
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.encryption import sizes
from girginosvm.hypervisor.encryption.interface import NETWORKS, PORTS, Network, Peer, Tunnel
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.iproute import get_parameter, set_parameter
from girginosvm.hypervisor.net.routing_links import Links
from girginosvm.hypervisor.process import is_installed, run, run_checked

DEVICES: Final[dict[Network, str]] = {name: f"{marks.WIREGUARD_PREFIX}{number}" for number, name in enumerate(NETWORKS)}
# With it, a host that has booted greets its peers at once. They would use their old session for another 15 s.
_KEEPALIVE_S: Final = 25
_FIPS_MODE: Final = Path("/proc/sys/crypto/fips_enabled")


def card_mtu(tunnel: Tunnel, links: Links) -> int:
    """Return the MTU of the device that has this node's address in the tunnel's network."""
    mtus: list[int] = [
        link["mtu"]
        for name, link in links.items()
        if name != "lo" and any(own.get("local") == tunnel.address for own in link.get("addr_info", ()))
    ]
    return min(mtus, default=sizes.USUAL_MTU)


async def is_set_up(tunnel: Tunnel, links: Links, public_key: str) -> bool:
    """Return whether the device is up, with this key and exactly the tunnel's peers.

    Where a peer is does not count: WireGuard follows it to the address that its packets come from."""
    name = DEVICES[tunnel.network]
    link = links.get(name)
    if link is None or "UP" not in link["flags"] or link["mtu"] != card_mtu(tunnel, links):
        return False
    own, *peers = (line.split("\t") for line in (await _wg("show", name, "dump")).splitlines())
    wanted = {peer.key: set(_prefixes(peer)) for peer in tunnel.peers if peer.key}
    return (
        own[1:3] == [public_key, str(PORTS[tunnel.network])]
        and {peer[0]: set(peer[3].split(",")) for peer in peers} == wanted
        and get_parameter(f"ipv4/conf/{name}/src_valid_mark") == 1
    )


async def set_up(tunnel: Tunnel, links: Links, private_key: str) -> None:
    """Create or repair the device. Peers that stay keep their sessions. Raises HostError."""
    name = DEVICES[tunnel.network]
    if name not in links:
        await create(name)
    await _wg("syncconf", name, "/dev/stdin", stdin=_configuration(tunnel, private_key))
    set_parameter(f"ipv4/conf/{name}/src_valid_mark", 1)
    result = await run("ip", "link", "set", name, "mtu", str(card_mtu(tunnel, links)), "alias", "girginosvm", "up")
    if result.code:
        raise HostError("encryption-failed", f"cannot open UDP port {PORTS[tunnel.network]}: {result.err.strip()}")


def check_requirements() -> None:
    """Raise HostError if the host is in FIPS mode, or lacks wg(8)."""
    with contextlib.suppress(OSError):
        if int(_FIPS_MODE.read_bytes()):
            raise HostError("encryption-failed", "the host is in FIPS mode, which has no WireGuard")
    if not is_installed("wg"):
        raise _missing_tools()


def _missing_tools() -> HostError:
    return HostError("encryption-failed", "the package wireguard-tools is not installed")


async def create(name: str) -> None:
    """Add a device. The kernel loads its module by itself. Raises HostError."""
    check_requirements()
    result = await run("ip", "link", "add", name, "type", "wireguard")
    if result.code:
        raise HostError("encryption-failed", f"the kernel has no WireGuard: {result.err.strip()}")


async def delete(name: str) -> None:
    """Delete a device, and with it its routes. Raises HostError."""
    await run_checked("ip", "link", "delete", name)


def _configuration(tunnel: Tunnel, private_key: str) -> str:
    port = PORTS[tunnel.network]
    lines = ["[Interface]", f"PrivateKey = {private_key}", f"ListenPort = {port}"]
    for peer in (peer for peer in tunnel.peers if peer.key):
        host = f"[{peer.addresses[0]}]" if ":" in peer.addresses[0] else peer.addresses[0]
        lines += ["[Peer]", f"PublicKey = {peer.key}", f"Endpoint = {host}:{port}"]
        lines += [f"AllowedIPs = {', '.join(_prefixes(peer))}", f"PersistentKeepalive = {_KEEPALIVE_S}"]
    return "".join(f"{line}\n" for line in lines)


def _prefixes(peer: Peer) -> list[str]:
    return [str(ipaddress.ip_network(address)) for address in peer.addresses]


async def _wg(*arguments: str, stdin: str = "") -> str:
    """Run wg(8). Its input and its output have the private key, so an error quotes neither."""
    try:
        result = await run("wg", *arguments, stdin=stdin.encode())
    except HostError as error:
        if error.code != "program-missing":
            raise
        raise _missing_tools() from error
    if result.code:
        raise HostError("encryption-failed", f"wg {arguments[0]} has failed: {result.err.strip()}")
    return result.out
