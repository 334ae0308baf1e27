"""Writes the guest's network configuration for cloud-init (version 2), by MAC address. Pure.

The gateway is a route to 0.0.0.0/0, because all versions accept that form. ``gateway4`` is deprecated (netplan 0.103;
cloud-init warns from 23.1), and cloud-init before 22.3 refuses ``to: default`` where netplan is not the renderer.
"""

from __future__ import annotations

from typing import Any

import msgspec

from girginosvm.features.vm.desired_state import DesiredNic


def network_config(nics: tuple[DesiredNic, ...], name_servers: tuple[str, ...] = ()) -> str:
    """Return the network configuration as JSON, which is also YAML. Interfaces get static addresses where girginosvm
    assigns them, and use DHCP otherwise.

    Networks without DNS servers of their own get the host's ``name_servers``. If the host has none either, the guest
    asks the gateway. On a NAT network that is the host, which can run a DNS server; elsewhere it is often a router with
    one.
    """
    ethernets: dict[str, Any] = {}
    for n, nic in enumerate(nics):
        # Some tools in guests know interfaces by name only, so the name is fixed.
        entry: dict[str, Any] = {"match": {"macaddress": nic.mac}, "set-name": f"eth{n}"}
        if nic.address or nic.address6:
            entry["addresses"] = list(filter(None, (nic.address and f"{nic.address}/{nic.prefix}", nic.address6)))
            # systemd before 254 would delay the boot by 12 s while it waits for a router (systemd issue 27779).
            entry["accept-ra"] = nic.slaac
            dns = nic.dns or name_servers
            if n == 0 and (routes := _routes(nic)):
                entry["routes"] = routes
                dns = dns or ((nic.gateway,) if nic.gateway else ())
            if dns:
                entry["nameservers"] = {"addresses": list(dns)}
        else:
            entry["dhcp4"] = True
            if nic.dns:
                entry["nameservers"] = {"addresses": list(nic.dns)}
        if nic.mtu != 1500:
            entry["mtu"] = nic.mtu
        ethernets[f"eth{n}"] = entry
    return msgspec.json.format(msgspec.json.encode({"version": 2, "ethernets": ethernets}), indent=2).decode()


def _routes(nic: DesiredNic) -> list[dict[str, str | bool]]:
    routes: list[dict[str, str | bool]] = [{"to": "0.0.0.0/0", "via": nic.gateway}] if nic.gateway else []
    if routes and nic.prefix == 32:
        routes[0]["on-link"] = True
    return [*routes, {"to": "::/0", "via": nic.gateway6}] if nic.gateway6 else routes
