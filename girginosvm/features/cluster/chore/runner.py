"""Chores: work that only reads which commands are due, and proposes them. One reconciler runs each of them."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

import msgspec

from girginosvm.core.action import Command
from girginosvm.features.cluster.chore.working_node import working_node
from girginosvm.state.reader import Reader

if TYPE_CHECKING:
    from girginosvm.features.shared.context import NodeContext
    from girginosvm.features.shared.watches import VmWatch
    from girginosvm.features.shared.work_queue import WorkQueue

# No table changes when the heartbeats of the working node end, so the other nodes look this often.
_TAKEOVER_CHECK_S: Final = 30.0


class Due(NamedTuple):
    """A command to propose. A different ``state`` makes the same command a new one, which waits for no pause."""

    command: Command
    state: object = None


class LookAgain(NamedTuple):
    """More may be due after this time, even if no table changes."""

    after_ms: int


Findings = Iterable[Command | Due | LookAgain]


class Chore(msgspec.Struct, frozen=True):
    """``due(reader, node, now_ms)`` is asked when one of ``tables`` changes, and at least every ``every_s`` seconds.

    A chore ``on`` the cluster runs only on the ``working_node``. ``now_ms`` is this node's estimate of the log's time:
    it says when to ask, and the command decides. A command that stays due is not repeated within ``repeat_s``.
    """

    name: str
    on: Literal["cluster", "each node"]
    tables: tuple[str | VmWatch, ...]
    every_s: float
    due: Callable[[Reader, str, int], Findings]
    repeat_s: float = 0.0
    ends_at_shutdown: bool = False  # for long work, which the shutdown of the host would interrupt

    def reconcilers(self, context: NodeContext) -> tuple[ChoreRunner]:
        """Return what a manifest needs as its ``reconcilers``."""
        return (ChoreRunner(self, context),)


class _Sent(NamedTuple):
    state: object
    at_ms: int


class ChoreRunner:
    """The reconciler of a chore. A command that is refused delays no other one."""

    def __init__(self, chore: Chore, context: NodeContext) -> None:
        self._chore, self._context = chore, context
        self.name, self.resync_s = chore.name, chore.every_s
        self.watched_tables = (*chore.tables, "node_away") if chore.on == "cluster" else chore.tables
        self._sent: dict[str, _Sent] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Propose what is due. Returns the seconds until the next round, or None to wait for a change."""
        if self._chore.ends_at_shutdown and self._context.host_shutdown.has_begun():
            return None
        findings, now_ms = await self._context.read(self._load)
        waits_ms = [each.after_ms for each in findings if isinstance(each, LookAgain)]
        repeat_ms, before, self._sent = round(self._chore.repeat_s * 1000), self._sent, {}
        for finding in findings:
            if isinstance(finding, LookAgain):
                continue
            command, state = finding if isinstance(finding, Due) else Due(finding)
            key = repr(command)
            sent = before.get(key)
            if sent is None or sent.state != state or now_ms >= sent.at_ms + repeat_ms:
                sent = _Sent(state, now_ms)
                with queue.isolate(_subject_of(command)):
                    await self._context.propose(command)
            if repeat_ms:
                self._sent[key] = sent
                waits_ms.append(sent.at_ms + repeat_ms - now_ms)
        if queue.item_errors and not repeat_ms:  # the controller's growing pause applies
            return None
        return min(waits_ms) / 1000 if waits_ms else None

    def _load(self, reader: Reader) -> tuple[list[Command | Due | LookAgain], int]:
        node, now_ms = self._context.node, self._context.log_clock.now_ms(reader.log_time_ms)
        if self._chore.on == "cluster" and working_node(reader) != node:
            return [LookAgain(round(_TAKEOVER_CHECK_S * 1000))], now_ms
        return list(self._chore.due(reader, node, now_ms)), now_ms


def _subject_of(command: Command) -> str:
    """Name a command and its object, without the other fields, which may be secret."""
    return command.action.audit.format_map(msgspec.structs.asdict(command))
