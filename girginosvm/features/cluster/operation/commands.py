"""With this command a user ends an operation without a report from its node."""

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import NotFound
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation import service
from girginosvm.features.cluster.operation.records import find_operation
from girginosvm.state.tx import Tx


@action(
    "POST /v1/operations/{operation}/fail",
    cli="operation fail",
    permission="operation.fail",
    summary="Mark an operation as failed and stop waiting for it",
    audit="mark operation {operation} as failed",
    response=dict[str, str],
)
class FailOperation(Command, frozen=True, kw_only=True):
    """For operations that never end, for example because their node is lost. The request itself is not cancelled: if
    the node comes back, it is still carried out."""

    operation: Annotated[NameOrId, field("ID of the operation.", resource="operation")]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = find_operation(tx, self.operation)
        if row is None:
            raise NotFound("operation-missing", phrase("there is no operation {operation}", operation=self.operation))
        service.finish(
            tx,
            row.subject_id,
            row.generation,
            code="given-up",
            problem=f"given up by {tx.actor.name}",
            problem_message=phrase("marked as failed by {user}", user=tx.actor.name),
        )
        tx.event(
            "operation.given-up",
            row.resource,
            row.subject_id,
            event_text("operation.given-up", kind=row.kind, name=row.subject_name),
        )
        return {"operation": self.operation}
