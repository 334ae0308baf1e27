"""Gives a standby node to each VM of this node that is to be protected, now or when a node has room."""

from __future__ import annotations

import secrets
from functools import partial
from typing import Final, NamedTuple

from girginosvm.core.errors import Problem
from girginosvm.features.ha.reprotection.open_wishes import OpenWish, Room, due_wishes, measure_room
from girginosvm.features.ha.reprotection.wish_commands import FulfilProtection
from girginosvm.features.replication.protection.wishes import OPEN_WISHES, WISH_TABLES
from girginosvm.features.replication.replica.service import SECRET_BYTES
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# Each attempt is an entry of the log. So the pause after a refusal doubles, from the first of these times to the
# second. The short pause applies if space has become free since, and a further node ends every pause.
_SHORT_PAUSE_MS: Final = (10_000, 900_000)
_LONG_PAUSE_MS: Final = (60_000, 3_600_000)
# While a VM waits, its state is polled: it depends on tables that change too often to watch them.
_POLL_S: Final = 3.0
_WAITING: Final = f"SELECT w.vm FROM ({OPEN_WISHES}) w CROSS JOIN vm ON vm.id = w.vm WHERE vm.node = ?"


class Attempt(NamedTuple):
    """The last attempt for a VM, the room of the cluster at that time, and the number of attempts before it."""

    wish: OpenWish
    at_ms: int
    room: Room
    earlier: int = 0

    def is_worth_repeating(self, wish: OpenWish, room: Room, now_ms: int) -> bool:
        """Return whether the cluster has a further node, or the pause is over."""
        if room.nodes - self.room.nodes:
            return True
        has_changed = not wish.code or wish.generation != self.wish.generation or room.has_more_space_than(self.room)
        first_ms, longest_ms = _SHORT_PAUSE_MS if has_changed else _LONG_PAUSE_MS
        doublings = min(self.earlier, 10) if wish.code else 0  # without a code, a user has asked again
        return now_ms - self.at_ms >= min(first_ms << doublings, longest_ms)


class WishReconciler:
    """Asks for one VM after the other, the oldest first."""

    name = "protection_wish"
    watched_tables = own_vms(*WISH_TABLES)
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._attempts: dict[str, Attempt] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while a VM waits."""
        context = self._context
        waiting = set(await context.read(lambda reader: reader.column(_WAITING, (context.node,))))
        self._attempts = {vm: attempt for vm, attempt in self._attempts.items() if vm in waiting}
        if not waiting:
            return None
        room = await context.read(measure_room)
        for wish in await context.read(self._load):
            last, now_ms = self._attempts.get(wish.vm), context.clock.monotonic_ms()
            if last and not last.is_worth_repeating(wish, room, now_ms):
                continue
            if await context.read(partial(self._load, vm=wish.vm)):  # the copy of an earlier VM may have begun
                self._attempts[wish.vm] = Attempt(wish, now_ms, room, last.earlier + 1 if last else 0)
                if not await self._propose(wish):
                    break
        return _POLL_S

    async def _propose(self, wish: OpenWish) -> bool:
        """Return whether the entry has reached the log."""
        context = self._context
        try:
            secret = secrets.token_hex(SECRET_BYTES)
            await context.propose(FulfilProtection(vm=wish.vm, node=context.node, secret=secret))
        except Problem as problem:
            context.log.warning("protection.waits", vm=wish.name, code=problem.code, detail=problem.detail)
            return False
        return True

    def _load(self, reader: Reader, vm: str = "") -> list[OpenWish]:
        return due_wishes(reader, self._context.node, self._context.log_clock.now_ms(reader.log_time_ms), vm)
