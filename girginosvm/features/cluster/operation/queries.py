"""These queries list and show operations."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.errors import ErrorInfo, NotFound
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.cluster.node.messages import without_cordon_notes
from girginosvm.features.cluster.operation import records, timelines
from girginosvm.features.cluster.operation.responses import Operation, OperationRemark, Operations
from girginosvm.features.cluster.operation.service import part_of
from girginosvm.features.shared.actors import actor_columns, show_actor
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import load_page, wanted_values
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import SHOWN_TEXT
from girginosvm.state.versions import since

_SQL: Final = "SELECT operation.*, node.name AS node_name FROM operation LEFT JOIN node ON node.id = operation.node"
# How users see problems that commands store, by their beginning. Stored texts never change.
_SHOWN_PROBLEMS: Final = {
    "overtaken by a later request: ": "replaced by a newer request: ",
    "given up by ": "marked as failed by ",
}
_SHOWN_PROBLEM_SQL: Final = ", ".join(f"replace(problem, '{old}', '{new}')" for old, new in _SHOWN_PROBLEMS.items())


def _columns(actor: dict[str, str]) -> dict[str, str]:
    return {name: name for name in ("id", "kind", "noun", "subject_id", "subject_name", "state")} | {
        **actor,
        "step": f"{SHOWN_TEXT}(step, 'step')",
        "node": "node_name",
        "created_at": "created_at_ms",
        "finished_at": "finished_at_ms",
        # This is all that a row shows, for `search~word`.
        "search": f"concat_ws(' ', kind, subject_name, subject_id, node, node_name, {actor['actor']}, "
        f"{SHOWN_TEXT}(step, 'step'), {_SHOWN_PROBLEM_SQL})",
    }


COLUMNS: Final = _columns(actor_columns("actor_id", "actor"))


@since(level=3, before=lambda reader: _columns(actor_columns("''", "actor")))
def _list_columns(reader: Reader) -> dict[str, str]:
    """The column with the actor's ID has come together with tenants."""
    return COLUMNS


class _ListedOperation(records.Operation, frozen=True, kw_only=True):
    """A row of ``_SQL``. ``node_name`` is None if the node was removed, or if the work belongs to no node."""

    node_name: str | None
    actor_id: str = ""


def shown_problem(text: str) -> str:
    """Return the text for users of a problem that a command has stored."""
    for stored, shown in _SHOWN_PROBLEMS.items():
        if text.startswith(stored):
            return shown + text.removeprefix(stored)
    return text


def _problem(reader: Reader, row: records.Operation) -> ErrorInfo | None:
    if not row.problem_code:
        return None
    message = msgspec.json.decode(row.problem_message, type=Message) if row.problem_message else None
    if reader.role is Role.NONE:
        return ErrorInfo(row.problem_code, *without_cordon_notes(shown_problem(row.problem), message))
    return ErrorInfo(row.problem_code, shown_problem(row.problem), message)


def _to_response(reader: Reader, row: _ListedOperation) -> Operation:
    """Convert a row to a response. Progress is not replicated: the node that does the work adds it."""
    message, actor = decode_message(row.step, "step"), show_actor(reader, row.actor_id, row.actor)
    return Operation(
        id=row.id,
        kind=row.kind,
        noun=row.resource,
        subject_id=row.subject_id,
        subject_name=row.subject_name,
        node=row.node_name or row.node,
        state=row.state,
        step=message.text if message else row.step,
        step_said=message,
        progress=None,
        problem=_problem(reader, row),
        actor=actor.name,
        actor_kind=actor.kind,
        actor_customer=actor.customer,
        why=row.reason,
        created_at=rfc3339(row.created_at_ms),
        finished_at=rfc3339(row.finished_at_ms) if row.finished_at_ms is not None else None,
    )


def restore_remarks(reader: Reader, operation: str, vm: str) -> list[OperationRemark]:
    """Return what the restore of a VM has done in another way than its user may expect."""
    stored = reader.column(
        "SELECT text FROM event WHERE noun = 'vm' AND subject_id = ?2 AND +kind = 'vm.restore-remark' "
        "AND log_index >= (SELECT created_index FROM operation WHERE id = ?1) AND fields ->> 'operation' = ?1 "
        "ORDER BY log_index, n",
        (operation, vm),
    )
    events = filter(None, (decode_message(text, "event.vm.restore-remark") for text in stored))
    remarks = [each for event in events if isinstance(said := event.values["remark"], list) for each in said]
    return [OperationRemark(each.text, each.code, each.values) for each in remarks]


def recent_operations(reader: Reader, vm: str) -> list[Operation]:
    """Return the last 20 operations of a VM and of its tasks, newest first."""
    rows = reader.load(
        _ListedOperation,
        f"{_SQL} WHERE subject_id = ? OR subject_id BETWEEN ? AND ? "
        "ORDER BY operation.created_index DESC, operation.id LIMIT 20",
        (vm, part_of(vm, "task"), part_of(vm, "task~")),
    )
    return [_to_response(reader, row) for row in rows]


def resolve(reader: Reader, text: str) -> str | None:
    """Return the ID if there is such an operation. Operations have no names."""
    return text if reader.one("SELECT 1 FROM operation WHERE id = ?", (text,)) else None


@action(
    "GET /v1/operations",
    cli="operation list",
    permission="operation.read",
    summary="List operations, oldest first",
    response=Operations,
)
class ListOperations(ListQuery, frozen=True, kw_only=True):
    """An operation is a change that takes time, such as creating a VM."""

    def fetch(self, reader: Reader) -> Operations:
        timeline = timelines.of_list(reader, wanted_values(self))
        rows, next_cursor = load_page(_ListedOperation, reader, _SQL, _list_columns(reader), self, timeline=timeline)
        return Operations([_to_response(reader, row) for row in rows], next_cursor, reader.applied_index)


@action(
    "GET /v1/operations/{operation}",
    cli="operation show",
    permission="operation.read",
    summary="Show an operation",
    response=Operation,
)
class ShowOperation(Query, frozen=True, kw_only=True):
    """State, current step and progress of an operation; if it has failed, the reason."""

    etag_rows = (("operation", "id"),)
    operation: Annotated[NameOrId, field("ID of the operation.", resource="operation")]

    def fetch(self, reader: Reader) -> Operation:
        row = reader.load_one(_ListedOperation, f"SELECT * FROM ({_SQL}) WHERE id = ?", (self.operation,))
        if row is None:
            raise NotFound("operation-missing", phrase("there is no operation {operation}", operation=self.operation))
        vm = row.subject_id.partition("/")[0]  # see ``part_of``
        remarks = restore_remarks(reader, row.id, vm) if row.kind == "vm.restore" else []
        return msgspec.structs.replace(_to_response(reader, row), remarks=remarks or msgspec.UNSET)
