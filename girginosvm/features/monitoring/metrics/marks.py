"""Finds the failovers, recoveries, migrations and backups in the event log, which graphs mark on their time axis."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final, Literal

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.fields import VmRef
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.cluster.node.service import get_node
from girginosvm.features.monitoring.metrics.history_files import span_s
from girginosvm.features.monitoring.metrics.requests import NodeRef, Range, RangeField
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

MarkKind = Literal["failover", "recovery", "migration", "backup"]

PERIODS: Final = 120  # of a range; each has at most one mark of a kind
# How many events are searched for the marks of a node, since no index leads to its events.
MAX_EVENTS: Final = 300_000
_BACKED_UP: Final = "vm.backed-up"
_KINDS: Final[dict[str, MarkKind]] = {
    "vm.failed-over": "failover",
    "vm.promoted": "failover",
    "vm.recovered": "recovery",
    "vm.migrated": "migration",
    _BACKED_UP: "backup",
}
_NODE_VALUES: Final = ("node", "old", "source", "target")  # the values of these events that name a node
_MOVES: Final = ", ".join(f"'{kind}'" for kind in _KINDS if kind != _BACKED_UP)
# Backups are many, so the database counts them. ``?1``: the first log entry, ``?2``: the length of a period.
_EVENTS: Final = f"""SELECT kind, text, max(at_ms) AS at_ms, count(*) AS count FROM event {{source}} AND log_index >= ?1
  GROUP BY iif(kind = '{_BACKED_UP}', at_ms / ?2, id) ORDER BY 3, 1, 2"""
_OF_VM: Final = _EVENTS.format(
    source=f"INDEXED BY event_subject WHERE noun = 'vm' AND subject_id = ?3 AND kind IN ({_MOVES}, '{_BACKED_UP}')"
)
_OF_NODE: Final = _EVENTS.format(
    source=f"WHERE (kind = '{_BACKED_UP}' AND node = ?3 OR kind IN ({_MOVES}) AND instr(text, ?4))"
)


class Mark(msgspec.Struct, frozen=True, kw_only=True):
    """``count`` events of one kind, close together. ``at`` and ``text`` are those of the last one; ``text_said`` is the
    same for translation."""

    kind: MarkKind
    at: str
    count: int
    text: str
    text_said: Message | None


class Marks(msgspec.Struct, frozen=True):
    """The oldest first. ``searched_since``: earlier events of the range were not searched; null if all were."""

    items: list[Mark]
    searched_since: str | None = None


class _Events(Record, frozen=True, kw_only=True):
    kind: str
    text: str
    at_ms: int
    count: int

    @property
    def message(self) -> Message | None:
        return decode_message(self.text, f"event.{self.kind}")

    def names_node(self, name: str) -> bool:
        values = message.values if (message := self.message) else {}
        return any(values.get(key) == name for key in _NODE_VALUES)


def _time_from(reader: Reader, index: int) -> int:
    """Return the time of the first event from a log entry on, or the present one."""
    sql = "SELECT at_ms FROM event WHERE log_index >= ? ORDER BY log_index, n LIMIT 1"
    return int(reader.value(sql, (index,)) or reader.log_time_ms)


def _first_entry(reader: Reader, span: Range) -> int:
    """Return the first log entry whose events are within a range. The time of the log never goes back."""
    start_ms = reader.log_time_ms - 1000 * span_s(span)
    return bisect_left(range(reader.applied_index + 1), start_ms, key=lambda index: _time_from(reader, index))


def _period_ms(span: Range) -> int:
    return 1000 * span_s(span) // PERIODS


def _marks(rows: list[_Events], span: Range) -> list[Mark]:
    periods: dict[tuple[str, int], _Events] = {}
    for row in rows:
        key = (_KINDS[row.kind], row.at_ms // _period_ms(span))
        earlier = periods.pop(key, None)
        periods[key] = msgspec.structs.replace(row, count=row.count + earlier.count) if earlier else row
    return [_to_mark(row) for row in periods.values()]


def _to_mark(row: _Events) -> Mark:
    message = row.message
    text = message.text if message else row.text
    return Mark(kind=_KINDS[row.kind], at=rfc3339(row.at_ms), count=row.count, text=text, text_said=message)


@action(
    "GET /v1/vms/{vm}/marks", permission="event.read", summary="Show the marks on the graphs of a VM", response=Marks
)
class ListVmMarks(Query, frozen=True, kw_only=True):
    """Lists the failovers, recoveries, migrations and backups of the VM, from the event log."""

    vm: VmRef
    range: RangeField = "hour"

    def fetch(self, reader: Reader) -> Marks:
        rows = reader.load(_Events, _OF_VM, (_first_entry(reader, self.range), _period_ms(self.range), self.vm))
        return Marks(_marks(rows, self.range))


@action(
    "GET /v1/nodes/{node}/marks",
    permission="event.read",
    summary="Show the marks on the graphs of a node",
    response=Marks,
)
class ListNodeMarks(Query, frozen=True, kw_only=True):
    """Lists the failovers, recoveries and migrations of VMs from and to the node, and the backups that the node has
    made.
    """

    node: NodeRef
    range: RangeField = "hour"

    def fetch(self, reader: Reader) -> Marks:
        name, wanted = get_node(reader, self.node).name, _first_entry(reader, self.range)
        sql = "SELECT log_index + 1 FROM event WHERE log_index >= ? ORDER BY log_index DESC, n DESC LIMIT 1 OFFSET ?"
        first = reader.value(sql, (wanted, MAX_EVENTS)) or wanted
        rows = reader.load(_Events, _OF_NODE, (first, _period_ms(self.range), self.node, name))
        marks = _marks([row for row in rows if row.kind == _BACKED_UP or row.names_node(name)], self.range)
        return Marks(marks, rfc3339(_time_from(reader, first)) if first > wanted else None)
