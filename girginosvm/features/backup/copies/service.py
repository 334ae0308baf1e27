"""Starts and ends the copying of backups, for the command of users and for backup policies."""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.copies.records import Copy, Scope, find_copy, find_waiting
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.cluster.operation import service as operations
from girginosvm.state.tx import Tx

KIND: Final = "backup.copy"


def request_copy(
    tx: Tx, source: str, target: str, node: str, *, scope: Scope, vm: str = "", policy: str = "", bandwidth_bytes_s: int
) -> str:
    """Let a node copy what the target lacks, and return the operation.

    A policy uses its waiting request again. That of a user has its own operation, event and limit of the bandwidth.
    """
    row = {"node": node, "from_destination": source, "destination": target, "scope": scope, "vm": vm, "policy": policy}
    if policy:
        sql = (
            "INSERT INTO copy_debt (vm, policy, destination) VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET has_failed = 1"
        )
        tx.execute(sql, (vm, policy, target))
        if waiting := find_waiting(tx, row):
            return waiting
    subject = f"destination-{tx.new_id()}"  # one of its own, so that it overtakes no other copy and no scan
    operation = operations.start(
        tx,
        kind=KIND,
        resource="destination",
        subject_id=subject,
        name=get_destination(tx, target).name,
        node=node,
        generation=0,
        step=message("step.copy-queued"),
    )
    tx.insert(
        "backup_copy",
        operation=operation,
        created_index=tx.index,
        subject=subject,
        bandwidth_bytes_s=bandwidth_bytes_s,
        **row,
    )
    return operation


def end_copy(tx: Tx, copy: Copy, code: str = "", problem: str = "", why: Message | None = None) -> None:
    """End the operation of a copy, as failed if there is a code. Its node then stops the worker."""
    operations.finish(tx, copy.subject, 0, code=code, problem=problem, problem_message=why)


def cancel_copy(tx: Tx, operation: str) -> bool:
    """Cancel an operation if it copies backups, and return whether it does. The complete copies stay."""
    copy = find_copy(tx, operation)
    if copy is not None:
        why = phrase("{user} has cancelled the copy", user=tx.actor.name)
        end_copy(tx, copy, "cancelled", why.text, why)
    return copy is not None


def stop_policy(tx: Tx, policy: str) -> None:
    """Cancel the copies of a policy that is deleted, or has another second destination now."""
    for operation in tx.column("SELECT operation FROM backup_copy WHERE policy = ? ORDER BY operation", (policy,)):
        cancel_copy(tx, operation)
    tx.execute("DELETE FROM copy_debt WHERE policy = ?", (policy,))


def hand_copy_over(tx: Tx, operation: str, node: str) -> None:
    """Let another node continue a request for copies."""
    tx.execute("UPDATE backup_copy SET node = ? WHERE operation = ?", (node, operation))
