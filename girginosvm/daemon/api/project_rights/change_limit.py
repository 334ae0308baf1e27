"""Limits how much the users and tokens of teams change, since each change stores events and operations on all nodes.

As for tenants, a change costs 1, and 1 more for each KiB. A batch costs 1 more for each of its VMs.
"""

from __future__ import annotations

from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.action import Request
from girginosvm.core.clock import Clock
from girginosvm.core.errors import Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.grant.open_actions import OPEN_ACTIONS
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.http.portal.admission import Budget, Rate
from girginosvm.state.reader import ReaderPool

# OpenTofu needs about 600 to create 100 VMs, and 100 more for each KiB of their user data.
TEAM_COST: Final = Rate(1, 10_000)
# Never reached, so that no team can use up the changes of another.
_TOTAL_COST: Final = Rate(10**6, 10**9)
# Downloads need these permissions, and each one writes an event.
_LOGGED_READS: Final = ("vm.export", "vmbackup.files")


class TeamChangeLimit:
    """Counts on this node the cost of the changes of each user and token that has only roles in projects."""

    def __init__(self, clock: Clock, readers: ReaderPool) -> None:
        self._readers = readers
        self._budget = Budget(TEAM_COST, _TOTAL_COST, lambda: clock.monotonic_ms() / 1000)

    async def count(self, actor: Actor, request: Request, size_bytes: int = 0) -> None:
        """Count a request that was admitted. Raises Unavailable ``too-many``. Signing out is never refused."""
        action = request.action
        if not (actor.project_role and actor.is_confined and action.name in OPEN_ACTIONS):
            return
        if action.method == "GET" and action.permission not in _LOGGED_READS:
            return
        try:
            self._budget.spend(actor.id, 1 + size_bytes // 1024 + len(getattr(request, "vms", ())))
        except Unavailable as refusal:
            if await self._readers.read_inline(lambda reader: is_safeguard_on(reader, "team-limits")):
                detail = phrase("{actor} has made too many changes in the last hours", actor=actor.name)
                hint = phrase("wait {seconds} s, and then send changes more slowly", seconds=refusal.retry_after_s)
                raise Unavailable("too-many", detail, hint=hint, retry_after_s=refusal.retry_after_s) from None
