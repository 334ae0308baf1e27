"""Decides for whom a VM still waits, and how a shutdown shares its time along a chain of VMs. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal

import msgspec

MAX_AWAITED: Final = 16
MAX_CHAIN: Final = 8  # VMs in a row, each of which starts after the next
DEFAULT_TIMEOUT_S: Final = 300
MAX_TIMEOUT_S: Final = 3600
# A request to shut down or reboot expires after 15 minutes, so it is never held back for longer than this.
MAX_REQUEST_HOLD_S: Final = 600
OFF: Final = "off"  # the condition that a shutdown waits for

HeldRequest = Literal["start", "reboot", "shutdown"]


class GuestCheck(msgspec.Struct, frozen=True, order=True):
    """A condition that a VM's own node tests: agent, tcp:PORT, running or off.

    With ``booted_ms``, it counts only if the guest has booted at that log time or later.
    """

    vm: str
    condition: str
    booted_ms: int = 0

    @property
    def port(self) -> int:
        """The TCP port, or 0."""
        return int(self.condition.partition(":")[2] or 0)

    @property
    def text(self) -> str:
        """The form in which it is sent to another node."""
        return f"{self.vm}_{self.condition}_{self.booted_ms}"


class Awaited(msgspec.Struct, frozen=True, kw_only=True):
    """A VM that another one waits for. ``node`` is empty while it waits for its restore.

    ``is_delayed``: it cannot start yet, and the time limit does not run meanwhile.
    """

    check: GuestCheck
    name: str
    node: str
    delay_s: int = 0
    timeout_s: int
    is_delayed: bool = False


class Turn(msgspec.Struct, frozen=True, kw_only=True):
    """The VMs that the next start of a VM, and its pending reboot or shutdown, wait for."""

    start: tuple[Awaited, ...] = ()
    reboot: tuple[Awaited, ...] = ()
    shutdown: tuple[Awaited, ...] = ()


class Progress(msgspec.Struct, frozen=True):
    """``left``: the VMs that are still waited for, until ``until_ms`` at most. ``late``: those that were given up."""

    left: tuple[Awaited, ...]
    late: tuple[Awaited, ...]
    until_ms: int


def progress(
    awaited: tuple[Awaited, ...],
    met_at_ms: Mapping[GuestCheck, int],
    began_ms: int,
    now_ms: int,
    delayed_ms: Mapping[GuestCheck, int] | None = None,
) -> Progress:
    """Return the state of a wait. ``met_at_ms`` says when each condition was first found true during it.

    The time limit also ends the delay that follows a condition. It counts from ``delayed_ms``, when a VM was last found
    delayed, but no wait is longer than ``MAX_TIMEOUT_S``, and no wait of a reboot longer than ``MAX_REQUEST_HOLD_S``.
    """
    left, late, until_ms = [], [], 0
    for each in awaited:
        latest_ms = began_ms + (MAX_REQUEST_HOLD_S if each.check.booted_ms else MAX_TIMEOUT_S) * 1000
        from_ms, met_ms = (delayed_ms or {}).get(each.check, began_ms), met_at_ms.get(each.check)
        limit_ms = latest_ms if each.is_delayed else min(latest_ms, from_ms + each.timeout_s * 1000)
        if now_ms < (limit_ms if met_ms is None else min(limit_ms, met_ms + each.delay_s * 1000)):
            left.append(each)
            until_ms = max(until_ms, limit_ms)
        elif met_ms is None:
            late.append(each)
    return Progress(tuple(left), tuple(late), until_ms)


def shutdown_share(before: int, after: int) -> float:
    """Return which part of the time for all waits of a shutdown may pass before a VM is asked to shut down.

    ``before`` and ``after`` are the longest chains of VMs that go off before and after it. So each VM of a chain has
    some time alone, also if the first one never goes off.
    """
    return before / (before + after) if before else 0.0
