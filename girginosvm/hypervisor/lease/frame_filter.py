"""Drops all frames of a VM whose lease has ended, or whose interfaces are closed.

The kernel ends a lease, also when no process runs.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final, Protocol

from girginosvm.core.host.leases import LeaseSpec
from girginosvm.hypervisor.process import run, run_checked

# A request can be followed by so many renewals, since its grants may arrive one by one.
RENEWALS: Final = 8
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
# Closed interfaces have tables of their own, which a guard of release 0.2.0 leaves alone when it restores the others.
_CLOSED: Final = "girginosvm_closed"
_CLOSED_TAPS: Final = f"""\
add table bridge {_CLOSED}
add set bridge {_CLOSED} closed {{ type ifname; }}
add chain bridge {_CLOSED} from_vm {{ type filter hook prerouting priority -310; }}
add chain bridge {_CLOSED} to_vm {{ type filter hook postrouting priority -310; }}
flush table bridge {_CLOSED}
add rule bridge {_CLOSED} from_vm iifname @closed drop
add rule bridge {_CLOSED} to_vm oifname @closed drop
flush set bridge {_CLOSED} closed
"""
_CLOSED_ANSWERS: Final = """\
add table {0}
add set {0} closed {{ typeof {2}; }}
add chain {0} answers {{ type filter hook output priority 0; }}
flush table {0}
add rule {0} answers {1} {2} @closed drop
flush set {0} closed
"""

# Runs a script of nftables as one transaction, and returns its output, or None if it has failed.
RunScript = Callable[[str], Awaitable[str | None]]


class FrameFilter(Protocol):
    """The leases in the kernel, by tap device or routed address."""

    async def enforce(self, taps: Sequence[str], closed: Sequence[str] = ()) -> None:
        """Let exactly the devices ``taps`` need a lease, and exactly those in ``closed`` pass nothing."""
        ...

    async def can_close(self) -> bool:
        """Return whether the rules for closed devices exist."""
        ...

    async def begin_renewal(self, number: int, limit_ms: int) -> bool:
        """Start the time limit of ``RENEWALS`` renewals, from ``number`` on. Returns False if the filter is missing."""
        ...

    async def renew(self, number: int, durations_ms: Mapping[str, int]) -> bool:
        """Start the leases of these devices again. After the time limit it does nothing and returns False, so that a
        process that was stopped meanwhile cannot use an old grant. Each number works once."""
        ...


def restricted_subjects(specs: Iterable[LeaseSpec]) -> tuple[list[str], list[str]]:
    """Return the devices and addresses that need a lease, and those that are closed."""
    specs = list(specs)
    enforced = [name for spec in specs if spec.role == "enforce" for name in spec.subjects]
    return enforced, [name for spec in specs if spec.closed for name in spec.subjects]


async def run_with_program(script: str) -> str | None:
    """The interface ``RunScript`` with the program ``nft``."""
    done = await run("nft", "-f", "-", stdin=script.encode())
    return None if done.code else done.out


class NftFrameFilter:
    """The interface ``FrameFilter`` with nftables. Each method is one transaction.

    ``run_script`` runs those that the guard needs in each round.
    """

    def __init__(self, run_script: RunScript = run_with_program) -> None:
        self._run_script = run_script

    async def enforce(self, taps: Sequence[str], closed: Sequence[str] = ()) -> None:
        """See ``FrameFilter``."""
        script = _DEFINITION + _CLOSED_TAPS
        for table, *rule in (_ARP, _ND):
            script += _ANSWERS.format(table, *rule) + _CLOSED_ANSWERS.format(_closed_table(table), *rule)
        for table, key in map(_element, taps):
            script += f"add element {table} enforced {{ {key} }}\n"
        for table, key in map(_element, closed):
            script += f"add element {_closed_table(table)} closed {{ {key} }}\n"
        await run_checked("nft", "-f", "-", stdin=script.encode())

    async def can_close(self) -> bool:
        """See ``FrameFilter``."""
        return "@closed drop" in (await self._run_script(f"list chain bridge {_CLOSED} from_vm\n") or "")

    async def begin_renewal(self, number: int, limit_ms: int) -> bool:
        """See ``FrameFilter``."""
        elements = ", ".join(f"{number + offset} timeout {limit_ms}ms" for offset in range(RENEWALS))
        return await self._run_script(f"add element {TABLE} renewals {{ {elements} }}\n") is not None

    async def renew(self, number: int, durations_ms: Mapping[str, int]) -> bool:
        """See ``FrameFilter``. Deleting an element that has expired fails, and with it the transaction."""
        leases: dict[str, dict[str, int]] = {}
        for subject, duration_ms in durations_ms.items():
            table, key = _element(subject)
            leases.setdefault(table, {})[key] = duration_ms
        script = f"delete element {TABLE} renewals {{ {number} }}\n"
        for table, durations in leases.items():
            # An element that exists would keep its old timeout, and one that does not cannot be deleted.
            elements = ", ".join(f"{key} timeout {duration_ms}ms" for key, duration_ms in durations.items())
            add = f"add element {table} leased {{ {elements} }}\n"
            script += f"{add}delete element {table} leased {{ {', '.join(durations)} }}\n{add}"
        return await self._run_script(script) is not None


def _element(subject: str) -> tuple[str, str]:
    """Return the table of a device or an address, and its key there."""
    if ":" in subject:
        return _ND[0], hex(int(ipaddress.IPv6Address(subject)))
    return (_ARP[0], subject) if "." in subject else (TABLE, f'"{subject}"')


def _closed_table(table: str) -> str:
    """Return the table for closed interfaces in the family of a table for leases."""
    return f"{table.split()[0]} {_CLOSED}"
