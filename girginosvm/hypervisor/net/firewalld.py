"""Lets firewalld forward the packets of VMs, which it rejects by default. The package has the zone and the policies.

It is asked over D-Bus (firewalld.dbus(5)), which is fast enough for each round, unlike firewall-cmd.
"""

from __future__ import annotations

import contextlib
import ipaddress
from collections.abc import Collection
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.hypervisor.process import run

ZONE: Final = "girginosvm"
RELAY_POLICY: Final = "girginosvm-relay"
_OWN_SERVICE: Final = "girginosvm"
_ACCEPT_OWN_SERVICE: Final = f'service name="{_OWN_SERVICE}" accept'
_TRUSTED_ZONE: Final = "trusted"
_DEFAULT_ZONE: Final = ""
_RUNTIME_DIRECTORY: Final = Path("/run/firewalld")
_SERVICE: Final = "org.fedoraproject.FirewallD1"
_RUNTIME: Final = "/org/fedoraproject/FirewallD1"
_PERMANENT: Final = f"{_RUNTIME}/config"


class _CallError(Exception):
    """firewalld is stopped or reloading, or it lacks the files of the package."""


async def allow_forwarding(bridges: Collection[str], routed: Collection[str], uplink: str) -> None:
    """Let the zone have these bridges, and the policy relay packets for the ``routed`` prefixes from the uplink.

    A bridge that the administrator has put into another zone stays there. Does nothing where firewalld does not run.
    """
    if not _RUNTIME_DIRECTORY.exists():
        return
    with contextlib.suppress(_CallError):  # the next round tries again
        await _ensure_permanent_zone(set(bridges))
        await _ensure_runtime_zone(set(bridges))
        await _ensure_policy({_accept_rule(prefix) for prefix in routed})
        # No policy applies between two devices without a zone. NetworkManager gives one to each card that it manages.
        if routed and uplink:
            await _bind(uplink, _DEFAULT_ZONE)


async def allow_tunnels(devices: Collection[str], udp_ports: Collection[int], *, allowed: bool) -> bool:
    """Open or close the ports in each zone that has our service, and trust the devices, which have our own filter.

    The ports are not in the service's file, since a changed file needs a reload, during which firewalld drops packets
    between nodes. Returns False if firewalld has not answered.
    """
    if not _RUNTIME_DIRECTORY.exists():
        return False
    try:
        for device in devices:
            await _set_in_zone(_TRUSTED_ZONE, "Interface", device, is_wanted=allowed)
        for zone in await _call(_RUNTIME, "zone.getZones"):
            for port in udp_ports if await _has_own_service(zone) else ():
                await _set_in_zone(zone, "Port", str(port), "udp", is_wanted=allowed)
    except _CallError:
        return False
    return True


async def allow_replication(device: str, address: str, *, former: str) -> None:
    """Let the subnet of a replication address reach our service in the zone of its device, in place of the former one.

    Both addresses have a prefix length, or are empty. The zone is not opened to others, since it may also have a card
    to the internet. Does nothing where firewalld does not answer.
    """
    if not _RUNTIME_DIRECTORY.exists():
        return
    with contextlib.suppress(_CallError):
        zone = await _call(_RUNTIME, "zone.getZoneOfInterface", "s", device) if device else ""
        zone = zone or await _call(_RUNTIME, "getDefaultZone")
        wanted = (zone, _subnet_rule(address)) if address else None
        if wanted:
            await _set_in_zone(zone, "RichRule", wanted[1], is_wanted=True)
        for other in await _call(_RUNTIME, "zone.getZones") if former else ():
            if (other, _subnet_rule(former)) != wanted:
                await _set_in_zone(other, "RichRule", _subnet_rule(former), is_wanted=False)


def _subnet_rule(address: str) -> str:
    subnet = ipaddress.ip_interface(address).network
    return f'rule family="ipv{subnet.version}" source address="{subnet}" {_ACCEPT_OWN_SERVICE}'


async def _has_own_service(zone: str) -> bool:
    """Return whether a zone lets anybody reach our service, if only from some addresses."""
    if await _call(_RUNTIME, "zone.queryService", "ss", zone, _OWN_SERVICE):
        return True
    return any(rule.endswith(_ACCEPT_OWN_SERVICE) for rule in await _call(_RUNTIME, "zone.getRichRules", "s", zone))


async def _set_in_zone(zone: str, kind: str, *values: str, is_wanted: bool) -> None:
    """Add an interface, a port or a rich rule to a zone, or remove it, both now and permanently."""
    verb, types = "add" if is_wanted else "remove", "s" * len(values)
    path = await _call(_PERMANENT, "config.getZoneByName", "s", zone)
    if await _call(path, f"config.zone.query{kind}", types, *values) != is_wanted:
        await _call(path, f"config.zone.{verb}{kind}", types, *values)
    if await _call(_RUNTIME, f"zone.query{kind}", f"s{types}", zone, *values) != is_wanted:
        timeout = ("0",) if is_wanted and kind != "Interface" else ()
        await _call(_RUNTIME, f"zone.{verb}{kind}", f"s{types}{'i' * len(timeout)}", zone, *values, *timeout)


async def _ensure_permanent_zone(bridges: set[str]) -> None:
    zone = await _call(_PERMANENT, "config.getZoneByName", "s", ZONE)
    present = set(await _call(zone, "config.zone.getInterfaces"))
    for name in sorted(present - bridges):
        await _call(zone, "config.zone.removeInterface", "s", name)
    for name in sorted(bridges - present):
        if not await _call(_PERMANENT, "config.getZoneOfInterface", "s", name):
            await _call(zone, "config.zone.addInterface", "s", name)


async def _ensure_runtime_zone(bridges: set[str]) -> None:
    present = set(await _call(_RUNTIME, "zone.getInterfaces", "s", ZONE))
    for name in sorted(present - bridges):
        await _call(_RUNTIME, "zone.removeInterface", "ss", ZONE, name)
    for name in sorted(bridges - present):
        await _bind(name, ZONE)


async def _bind(device: str, zone: str) -> None:
    if not await _call(_RUNTIME, "zone.getZoneOfInterface", "s", device):
        await _call(_RUNTIME, "zone.addInterface", "ss", zone, device)


async def _ensure_policy(rules: set[str]) -> None:
    policy = await _call(_PERMANENT, "config.getPolicyByName", "s", RELAY_POLICY)
    settings = ("1", "rich_rules", "as", str(len(rules)), *sorted(rules))
    if _rich_rules(await _call(policy, "config.policy.getSettings")) != rules:
        await _call(policy, "config.policy.update", "a{sv}", *settings)
    if _rich_rules(await _call(_RUNTIME, "policy.getPolicySettings", "s", RELAY_POLICY)) != rules:
        await _call(_RUNTIME, "policy.setPolicySettings", "sa{sv}", RELAY_POLICY, *settings)


def _accept_rule(prefix: str) -> str:
    """Return a rich rule, spelled as firewalld lists it."""
    return f'rule family="ipv{6 if ":" in prefix else 4}" destination address="{prefix}" accept'


def _rich_rules(settings: dict[str, Any]) -> set[str]:
    return set(settings.get("rich_rules", {}).get("data", ()))


async def _call(path: str, method: str, *arguments: str) -> Any:
    """Call a method of firewalld, and return its result. ``arguments`` begin with their signature (busctl(1))."""
    interface, _, name = f"{_SERVICE}.{method}".rpartition(".")
    result = await run(
        "busctl", "--auto-start=no", "--json=short", "call", "--", _SERVICE, path, interface, name, *arguments
    )
    if result.code:
        raise _CallError(result.err)
    return msgspec.json.decode(result.out)["data"][0] if result.out.strip() else None
