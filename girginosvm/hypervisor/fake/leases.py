"""Interface leases on a fake host: the real guard and the real driver use a filter in the host's state."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.lease.frame_filter import RENEWALS
from girginosvm.hypervisor.lease.guests import WorkingGuests, is_stuck

LEASE_DIRECTORY: Final = "fake-leases"  # beside the state file of the fake host


def fake_guests(state: FakeHostState) -> WorkingGuests:
    """Return the function that tells the guard which guests of a fake host work."""

    def working() -> set[str]:
        guests = {vm: each for vm, each in state.section("domains").items() if each["live"]}
        return {vm for vm, each in guests.items() if each["power"] != "paused" or not is_stuck(each["reason"])}

    return working


class FakeFrameFilter:
    """The interface ``FrameFilter``, in the section ``leases``."""

    def __init__(self, state: FakeHostState, clock: Clock) -> None:
        self._state = state
        self._clock = clock
        self._limits_ms: dict[int, int] = {}

    async def enforce(self, taps: Sequence[str], closed: Sequence[str] = ()) -> None:
        """See ``FrameFilter``."""
        with self._state.edit("leases") as leases:
            leases["enforced"], leases["closed"] = list(taps), list(closed)

    async def can_close(self) -> bool:
        """See ``FrameFilter``."""
        return "closed" in self._state.section("leases")

    async def begin_renewal(self, number: int, limit_ms: int) -> bool:
        """See ``FrameFilter``."""
        self._limits_ms = dict.fromkeys(range(number, number + RENEWALS), self._clock.monotonic_ms() + limit_ms)
        return "enforced" in self._state.section("leases")

    async def renew(self, number: int, durations_ms: Mapping[str, int]) -> bool:
        """See ``FrameFilter``."""
        await self._state.apply_faults("leases.renew")
        now_ms = self._clock.monotonic_ms()
        if now_ms >= self._limits_ms.pop(number, 0):
            return False
        with self._state.edit("leases") as leases:
            leases.setdefault("until_ms", {}).update({tap: now_ms + ms for tap, ms in durations_ms.items()})
        return True

    def passes_frames(self, tap: str) -> bool:
        """For tests: whether the VM behind this device reaches the network."""
        leases = self._state.section("leases")
        is_leased = leases.get("until_ms", {}).get(tap, 0) > self._clock.monotonic_ms()
        return tap not in leases.get("closed", ()) and (is_leased or tap not in leases.get("enforced", ()))
