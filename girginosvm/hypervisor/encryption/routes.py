"""The routing rules that choose packets for the tunnels by their ports, and the routes of their tables (ip-rule(8))."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import VXLAN_PORT
from girginosvm.hypervisor.encryption import sizes
from girginosvm.hypervisor.encryption.devices import DEVICES
from girginosvm.hypervisor.encryption.interface import EncryptionSpec, Network
from girginosvm.hypervisor.encryption.rules import DRBD_PORTS
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.iproute import run_batch, show

_PROTOCOL: Final = str(marks.PROTOCOL + 1)  # the driver ``Routing`` deletes all that has its own number
_TABLE: Final = str(marks.TUNNEL)
_TABLE_OF_DRBD: Final = str(marks.TUNNEL + 1)  # its routes have an MTU that needs no fragments
_MARKED: Final = 190
# By priority. `iif lo` leaves out the packets that the host forwards for guests.
_RULES: Final = {
    _MARKED: f"fwmark {marks.TUNNEL}/{marks.TUNNEL} table {_TABLE}",
    191: f"iif lo ipproto 17 dport {VXLAN_PORT} table {_TABLE}",
    192: f"iif lo ipproto 6 dport {DRBD_PORTS} table {_TABLE_OF_DRBD}",
    193: f"iif lo ipproto 6 sport {DRBD_PORTS} table {_TABLE_OF_DRBD}",
}


class Key(NamedTuple):
    """What identifies a route or a rule for ip(8)."""

    version: int
    kind: str
    name: str


Entries = dict[Key, str]  # with the remaining arguments of each


def desired(spec: EncryptionSpec, card_mtus: Mapping[Network, int]) -> Entries:
    """Return the routes, and after them the rules."""
    routes = dict(_routes(spec, card_mtus))
    versions = sorted({key.version for key in routes})
    priorities = list(_RULES) if spec.is_enforced else [_MARKED]
    return routes | dict(_rule(version, priority) for version in versions for priority in priorities)


def _routes(spec: EncryptionSpec, card_mtus: Mapping[Network, int]) -> Iterator[tuple[Key, str]]:
    for tunnel in spec.tunnels:
        device, mtu = DEVICES[tunnel.network], sizes.inner_mtu(tunnel, card_mtus[tunnel.network])
        for address in (address for peer in tunnel.peers for address in peer.addresses):
            yield _route(address, _TABLE, device, 0)
            yield _route(address, _TABLE_OF_DRBD, device, mtu)


def _route(address: str, table: str, device: str, mtu: int) -> tuple[Key, str]:
    """Without ``lock``, a segment from before the route would cause an ICMP error. For ten minutes the kernel would
    then use that MTU for the card, and so fragment the packets of the tunnel."""
    key = Key(6 if ":" in address else 4, "route", f"{address} table {table} proto {_PROTOCOL}")
    return key, f"dev {device}" + (f" mtu lock {mtu}" if mtu else "")


def _rule(version: int, priority: int) -> tuple[Key, str]:
    return Key(version, "rule", f"pref {priority} protocol {_PROTOCOL}"), _RULES.get(priority, "")


async def observe() -> Entries:
    """Return our rules that the kernel has, and after them our routes."""
    found = []
    for version in (4, 6) if Path("/proc/sys/net/ipv6").exists() else (4,):
        rows = await show(f"-{version}", "-Numeric", "rule")
        found += [_rule(version, row["priority"]) for row in rows if row.get("protocol") == _PROTOCOL]
    for row in await show("route", "show", "table", "all", "proto", _PROTOCOL):
        if row.get("table") in (_TABLE, _TABLE_OF_DRBD):
            mtu = next((metric["mtu"] for metric in row.get("metrics", ()) if "mtu" in metric), 0)
            found.append(_route(row["dst"], row["table"], row.get("dev", ""), mtu))
    return dict(found)


async def change(observed: Entries, wanted: Entries) -> None:
    """Add, replace and delete the difference. Raises HostError ``netlink``."""
    commands: dict[int, list[str]] = {4: [], 6: []}
    for key, rest in wanted.items():
        if observed.get(key) != rest:
            commands[key.version].append(f"{key.kind} {'add' if key.kind == 'rule' else 'replace'} {key.name} {rest}")
    for key in observed:
        if key not in wanted:
            commands[key.version].append(f"{key.kind} delete {key.name}")
    for version, lines in commands.items():
        for line, error in (await run_batch(lines, f"ip -{version}")).items():
            raise HostError("netlink", f"ip {line} has failed: {error}")
