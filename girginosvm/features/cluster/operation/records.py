"""The rows of operations as records, and the function that loads one."""

from __future__ import annotations

from girginosvm.state.records import Database, Record


class Operation(Record, frozen=True, kw_only=True, rename={"resource": "noun", "reason": "why"}):
    """Work on a generation of an object that continues after its request was answered."""

    id: str
    kind: str
    resource: str
    subject_id: str
    subject_name: str
    node: str
    generation: int
    state: str  # running, done or failed
    step: str
    problem_code: str
    problem: str
    actor: str
    created_at_ms: int
    finished_at_ms: int | None
    reason: str = ""
    problem_message: str = ""  # code and values as JSON; empty if the problem is only a text


def find_operation(db: Database, operation: str) -> Operation | None:
    """Return the operation with this ID, or None."""
    return db.load_one(Operation, "SELECT * FROM operation WHERE id = ?", (operation,))
