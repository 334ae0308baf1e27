"""Lists the result of a batch for each of its VMs."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.errors import ErrorInfo, NotFound, ProblemBody
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import decode_text
from girginosvm.features.cluster.operation.queries import restore_remarks, shown_problem
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row


class BatchResult(msgspec.Struct, frozen=True, kw_only=True):
    """``state``: running, done or failed. ``operation``: that of this VM; empty if the request was refused for it.
    ``refusal`` is then the error that a request for this VM alone would have got. ``remarks``: what a restored VM
    lacks, or has in another way than before."""

    vm: str
    name: str
    node: str
    state: str
    operation: str
    problem: ErrorInfo | None
    refusal: ProblemBody | None
    remarks: list[str] = []


class BatchResults(msgspec.Struct, frozen=True):
    """In the order of the request. A VM that it names twice has one result."""

    items: list[BatchResult]


def _remarks(reader: Reader, batch: str) -> dict[str, list[str]]:
    """Return the remarks of the restores in a batch by VM. Most are events of the entry that has begun each."""
    remarks: dict[str, list[str]] = {}
    for row in reader.all(
        "SELECT r.vm, e.text FROM batch_result r CROSS JOIN operation o ON o.id = r.operation "
        "CROSS JOIN event e ON e.log_index = o.created_index AND +e.subject_id = r.vm "
        "AND +e.kind IN ('vm.return-remark', 'vm.recovery-remark') "
        "WHERE r.batch = ? AND o.kind = 'vm.restore' ORDER BY e.log_index, e.n",
        (batch,),
    ):
        remarks.setdefault(row["vm"], []).append(decode_text(row["text"], "event.vm.return-remark"))
    sql = "SELECT vm, operation FROM batch_result JOIN operation o ON o.id = operation WHERE batch = ? AND o.kind = ?"
    for vm, operation in reader.mapping(f"{sql} ORDER BY n", (batch, "vm.restore")).items():
        remarks.setdefault(vm, []).extend(each.says for each in restore_remarks(reader, operation, vm))
    return remarks


def _to_response(row: Row, remarks: list[str]) -> BatchResult:
    return BatchResult(
        vm=row["vm"],
        name=row["name"],
        node=row["node_name"] or row["node"],
        state=row["state"],
        operation=row["operation"],
        problem=ErrorInfo(row["problem_code"], shown_problem(row["problem"])) if row["problem_code"] else None,
        refusal=msgspec.json.decode(row["refusal"], type=ProblemBody) if row["refusal"] else None,
        remarks=remarks,
    )


@action(
    "GET /v1/operations/{operation}/results",
    cli="operation results",
    permission="operation.read",
    summary="Show the result of an operation for each of its VMs",
    response=BatchResults,
)
class ListBatchResults(Query, frozen=True, kw_only=True):
    """For an operation on several VMs, such as `vm stop web01 web02`."""

    etag_rows = (("operation", "id"),)
    operation: Annotated[NameOrId, field("ID of the operation.", resource="operation")]

    def fetch(self, reader: Reader) -> BatchResults:
        if not reader.one("SELECT 1 FROM operation WHERE id = ? AND noun = 'batch'", (self.operation,)):
            detail = phrase("operation {operation} is not a batch operation on several VMs", operation=self.operation)
            raise NotFound("operation-missing", detail, hint=f"girginosvm operation show {self.operation}")
        rows = reader.all(
            "SELECT r.*, node.name AS node_name FROM batch_result r LEFT JOIN node ON node.id = r.node "
            "WHERE batch = ? ORDER BY n",
            (self.operation,),
        )
        remarks = _remarks(reader, self.operation)
        return BatchResults([_to_response(row, remarks.get(row["vm"], [])) for row in rows])
