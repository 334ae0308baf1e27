"""The nftables rules that all networks have whose guests leave with the address of their node. Pure."""

from __future__ import annotations

from typing import Final

from girginosvm.hypervisor.net import marks

# A guest that kept any source port could take a port of its node, and get the packets for it as answers. This range
# lies between the ports of libvirt and those of migrations.
FIRST_PORT: Final = 17_000
LAST_PORT: Final = 49_151
# Where clouds have the metadata service of the host. Some have their name server there too.
_HOST_SERVICES: Final = {"ip": "169.254.0.0/16", "ip6": "fd00:ec2::/32"}


def translation_rules(match: str) -> list[str]:
    """Return the rules, for a chain of type nat, that give these packets the address of the node."""
    ports = f"{FIRST_PORT}-{LAST_PORT}"
    return [*(f"{match} meta l4proto {name} masquerade to :{ports}" for name in ("tcp", "udp")), f"{match} masquerade"]


def entering_rules(match: str) -> list[str]:
    """Return the rules for the hook forward that let only answers and forwarded ports into a NAT network."""
    return [
        f"{match} ct mark & {marks.FORWARDED:#x} != 0 accept",
        f"{match} ct state != {{ established, related }} drop",
    ]


def leaving_rules(match: str, family: str) -> list[str]:
    """Return the rules for the hook forward that drop those of these packets that must not leave the node."""
    # An invalid packet is not translated, so it would leave with its private address.
    return [f"{match} meta protocol {family} ct state invalid drop", *host_service_rules(match, family)]


def host_service_rules(match: str, family: str) -> list[str]:
    """Return the rules for the hook forward that keep these packets from the services that a cloud has for its host."""
    to_services = f"{match} {family} daddr {_HOST_SERVICES[family]}"
    return [f"{to_services} meta l4proto {name} th dport != 53 drop" for name in ("tcp", "udp")] + [
        f"{to_services} meta l4proto != tcp meta l4proto != udp drop"
    ]
