"""Types and times of interface leases. All times are shares of ``wait_ms``.

The standby node keeps the interfaces of a VM closed for ``wait_ms`` after it has granted a lease. That lease ends at
most ``RENEWAL_LIMIT + DURATION`` of this time after the request. The remaining fifth allows for clocks that run at
different speeds: chrony may slew each one by 8.3 %.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Literal

import msgspec

RENEWAL_INTERVAL: Final = 1 / 12
RENEWAL_LIMIT: Final = 2 / 15  # a grant that is used later than this after the request has no effect
DURATION: Final = 2 / 3
# A node whose lease is older gives up the protection, before the VM would lose its network.
MAX_AGE: Final = 1 / 3
OFFER_MS: Final = 6000  # for so long the guard repeats an offer that the agent does not renew
# For so long after the agent's last sign of life, the guard renews leases without a guest. A restart takes less.
AGENT_SILENCE_MS: Final = 15_000

# grant: the standby node. request: the VM's node renews the lease. enforce: it also drops frames without one.
LeaseRole = Literal["none", "grant", "request", "enforce"]


class LeaseSpec(msgspec.Struct, frozen=True, kw_only=True):
    """This host's part in the lease of a VM. Addresses are IP:port, for UDP.

    ``routed`` are the VM's IP addresses for which the host answers ARP and neighbour solicitations itself.
    ``closed``: taps and routed addresses pass nothing, in any role and also with a lease. The second addresses are on
    the replication network, if there is one; a grant on either network counts. ``abandoned``: the copy has to go,
    since the host has joined a cluster without it.
    """

    vm: str
    role: LeaseRole
    address: str
    peer_address: str
    secret: str
    taps: tuple[str, ...]
    wait_ms: int
    routed: tuple[str, ...] = ()
    closed: bool = False
    second_address: str = ""
    second_peer_address: str = ""
    abandoned: bool = False

    @property
    def paths(self) -> tuple[tuple[str, str], ...]:
        """The address of this host and that of the other one, for each network."""
        second = (self.second_address, self.second_peer_address)
        return ((self.address, self.peer_address), *([second] if all(second) else ()))

    @property
    def subjects(self) -> tuple[str, ...]:
        """All that needs the lease."""
        return (*self.taps, *self.routed)


class ObservedLease(msgspec.Struct, frozen=True, kw_only=True):
    """``spec`` has no secret. Times are those of the host's monotonic clock, which begins at its boot; 0: never."""

    spec: LeaseSpec | None = None
    renewed_ms: int = 0
    granted_ms: int = 0
    granted_until_ms: int = 0
    refused_ms: int = 0
    offered_ms: int = 0

    def is_fresh(self, now_ms: int) -> bool:
        """Whether this host holds a lease that is not about to end."""
        return self.spec is not None and self.renewed_ms > 0 and now_ms - self.renewed_ms < self.spec.wait_ms * MAX_AGE

    def is_offered(self, now_ms: int) -> bool:
        """Whether the other host has just said that it cannot serve the VM."""
        return self.spec is not None and self.offered_ms > 0 and now_ms - self.offered_ms < self.spec.wait_ms * MAX_AGE

    def may_be_offered(self, now_ms: int) -> bool:
        """Whether the last offer is so recent that the datagrams after it may only have been lost."""
        return self.spec is not None and self.offered_ms > 0 and now_ms - self.offered_ms < self.spec.wait_ms

    @property
    def ends_ms(self) -> int:
        """When the lease ends in the kernel, unless it is renewed; 0 if the host has never had one."""
        return self.renewed_ms + int(self.spec.wait_ms * DURATION) if self.spec and self.renewed_ms else 0

    def drops_frames(self, now_ms: int) -> bool:
        """Whether the VM has interfaces that pass nothing now, because they are closed or their lease has ended."""
        if self.spec is None or not self.spec.subjects:
            return False
        return self.spec.closed or (self.spec.role == "enforce" and now_ms >= self.ends_ms)

    def covers(self, subjects: Iterable[str]) -> bool:
        """Whether these taps and addresses are cut off when the lease ends, in whichever role it has by then."""
        return self.spec is None or set(subjects) <= set(self.spec.subjects)

    def may_announce(self, now_ms: int) -> bool:
        """Whether the host may say that it has the VM. Such frames do not pass the filter that enforces the lease."""
        return self.spec is None or (not self.spec.closed and (self.spec.role != "enforce" or self.is_fresh(now_ms)))

    def is_granted(self, now_ms: int) -> bool:
        """Whether the other host still uses the last grant of this one, if it has got it without a delay."""
        return self.spec is not None and now_ms < self.granted_until_ms - self.spec.wait_ms * (1 - DURATION)

    def granted_left_ms(self, now_ms: int, wait_ms: int) -> int:
        """How long the other host may still have a lease, also one from before the boot. Negative afterwards."""
        return max(self.granted_until_ms, wait_ms) - now_ms
