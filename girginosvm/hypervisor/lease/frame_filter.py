"""Drops all frames of a protected VM whose lease has ended. The kernel ends it, also when no process runs."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, Protocol

from girginosvm.core.host.leases import LeaseSpec
from girginosvm.hypervisor.process import run, run_checked

TABLE: Final = "bridge girginosvm_ha"
_DEFINITION: Final = f"""\
add table {TABLE}
add set {TABLE} enforced {{ type ifname; }}
add set {TABLE} leased {{ type ifname; flags timeout; }}
add set {TABLE} renewals {{ type mark; flags timeout; }}
add chain {TABLE} from_vm {{ type filter hook prerouting priority -310; }}
add chain {TABLE} to_vm {{ type filter hook postrouting priority -310; }}
flush table {TABLE}
add rule {TABLE} from_vm iifname @enforced iifname != @leased drop
add rule {TABLE} to_vm oifname @enforced oifname != @leased drop
flush set {TABLE} enforced
"""
# The host's own answers for routed addresses: the table, and what a rule matches and looks up.
_ARP: Final = ("arp girginosvm_ha", "", "arp saddr ip")
_ND: Final = ("ip6 girginosvm_ha", "icmpv6 type nd-neighbor-advert", "@th,64,128")
_ANSWERS: Final = """\
add table {0}
add set {0} enforced {{ typeof {2}; }}
add set {0} leased {{ typeof {2}; flags timeout; }}
add chain {0} answers {{ type filter hook output priority 0; }}
flush table {0}
add rule {0} answers {1} {2} @enforced {2} != @leased drop
flush set {0} enforced
"""


class FrameFilter(Protocol):
    """The leases in the kernel, by tap device or routed address."""

    async def enforce(self, taps: Sequence[str]) -> None:
        """Let exactly these devices need a lease."""
        ...

    async def begin_renewal(self, number: int, limit_ms: int) -> bool:
        """Start the time limit of a renewal. Returns False if the filter is missing."""
        ...

    async def renew(self, number: int, durations_ms: Mapping[str, int]) -> bool:
        """Start the leases of these devices again. After the time limit it does nothing and returns False, so that a
        process that was stopped meanwhile cannot use an old grant."""
        ...


def enforced_subjects(specs: Iterable[LeaseSpec]) -> list[str]:
    """Return the devices and addresses that need a lease."""
    return [name for spec in specs if spec.role == "enforce" for name in spec.subjects]


class NftFrameFilter:
    """The interface ``FrameFilter`` with nftables. Each method is one transaction."""

    async def enforce(self, taps: Sequence[str]) -> None:
        """See ``FrameFilter``."""
        script = _DEFINITION + _ANSWERS.format(*_ARP) + _ANSWERS.format(*_ND)
        script += "".join(f"add element {table} enforced {{ {key} }}\n" for table, key in map(_element, taps))
        await run_checked("nft", "-f", "-", stdin=script.encode())

    async def begin_renewal(self, number: int, limit_ms: int) -> bool:
        """See ``FrameFilter``."""
        return await _apply(f"add element {TABLE} renewals {{ {number} timeout {limit_ms}ms }}\n")

    async def renew(self, number: int, durations_ms: Mapping[str, int]) -> bool:
        """See ``FrameFilter``. Deleting an element that has expired fails, and with it the transaction."""
        script = f"delete element {TABLE} renewals {{ {number} }}\n"
        for tap, duration_ms in durations_ms.items():
            # An element that exists would keep its old timeout, and one that does not cannot be deleted.
            table, key = _element(tap)
            add = f"add element {table} leased {{ {key} timeout {duration_ms}ms }}\n"
            script += f"{add}delete element {table} leased {{ {key} }}\n{add}"
        return await _apply(script)


def _element(subject: str) -> tuple[str, str]:
    """Return the table of a device or an address, and its key there."""
    if ":" in subject:
        return _ND[0], hex(int(ipaddress.IPv6Address(subject)))
    return (_ARP[0], subject) if "." in subject else (TABLE, f'"{subject}"')


async def _apply(script: str) -> bool:
    return not (await run("nft", "-f", "-", stdin=script.encode())).code
