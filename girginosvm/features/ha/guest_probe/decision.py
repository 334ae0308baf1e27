"""Decides from a series of probes whether a guest hangs. Pure.

It counts probes, not time, so a node that stalls accuses no guest.
"""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from girginosvm.core.host.probe_types import GuestActivity

INTERVAL_MS: Final = 5000
MAX_MISSES: Final = 12
# An answer is read one round after its probe. So the next two may still be from before a reboot.
_STALE_ANSWERS: Final = 2

State = Literal["resting", "waiting", "answering", "unanswered", "storage-wait", "hung"]


class Watch(msgspec.Struct, frozen=True, kw_only=True):
    """What the probes of one guest have shown since it booted.

    ``misses`` is the number of probes in a row without an answer, and ``silences`` of those without any activity.
    ``waits_for_storage``: the storage of the guest explains the last miss.
    """

    has_answered: bool = False
    is_resting: bool = False
    misses: int = 0
    silences: int = 0
    activity: GuestActivity | None = None  # at the last miss
    stale_answers: int = 0
    waits_for_storage: bool = False

    @property
    def state(self) -> State:
        """Only a guest that has answered since its boot can hang, and only if it shows no activity at all."""
        if self.is_resting:
            return "resting"
        if not self.has_answered:
            return "waiting"
        if self.silences >= MAX_MISSES:
            return "hung"
        if self.misses <= MAX_MISSES:
            return "answering"
        return "storage-wait" if self.waits_for_storage else "unanswered"


def after_boot() -> Watch:
    """Return the watch of a guest that boots. It may stay in its firmware or at a prompt for any time."""
    return Watch(stale_answers=_STALE_ANSWERS)


def after_rest(watch: Watch) -> Watch:
    """Return the watch after a round in which the guest could not answer, or could not be observed."""
    return Watch(has_answered=watch.has_answered, is_resting=True, stale_answers=watch.stale_answers)


def after_answer(watch: Watch) -> Watch:
    """Return the watch after an answer."""
    return Watch(stale_answers=watch.stale_answers - 1) if watch.stale_answers else Watch(has_answered=True)


def after_miss(watch: Watch, activity: GuestActivity | None) -> Watch:
    """Return the watch after a probe without an answer. ``activity`` is None if it was not read."""
    if not watch.has_answered:
        return Watch(stale_answers=max(0, watch.stale_answers - 1))
    is_silent = activity is not None and activity == watch.activity
    silences = watch.silences + 1 if is_silent else 0
    return Watch(has_answered=True, misses=watch.misses + 1, silences=silences, activity=activity)


def after_storage_wait(watch: Watch) -> Watch:
    """Return the watch after a probe without an answer, at a time when the disks of the guest may have made it wait."""
    return msgspec.structs.replace(after_miss(watch, None), waits_for_storage=watch.has_answered)
