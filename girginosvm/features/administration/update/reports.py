"""The entries with which nodes begin an update and carry it on.

Both releases of an update apply them. So they decide little: the leader plans (``plan.py``), and they record it.
"""

from __future__ import annotations

from typing import Annotated, Literal

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message
from girginosvm.features.administration.update import service
from girginosvm.features.administration.update.plan import Kind
from girginosvm.features.administration.update.records import (
    HOLD_MS,
    NodeUpdate,
    Update,
    find_node_update,
    find_update,
    node_updates,
)
from girginosvm.features.backup.center_backup.service import request_center_backup
from girginosvm.features.backup.destination.records import find_destination
from girginosvm.features.backup.destination.service import require_writable
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.state.tx import Tx

Answer = dict[str, bool]
NodeResult = Literal["working", "ready", "done", "failed"]
Id = Annotated[str, field("An ID.", max_length=64)]
Release = Annotated[str, field("A release, such as 0.3.0.", max_length=64)]
Code = Annotated[str, field("Code of the error.", max_length=64)]
Why = Annotated[Message | None, field("The error, or what the update waits for.")]


@action(
    "POST /v1/update/start",
    permission="update.report",
    summary="Begin an update",
    audit="begin the update to {to_release}",
    response=dict[str, str],
    levels=(3, 4),
)
class StartUpdate(Command, frozen=True, kw_only=True):
    """A node sends this for the user of `update apply`, once it has verified the release."""

    from_release: Release
    to_release: Release
    sha256: Annotated[str, field("Checksum of the bundle.", pattern=r"^[0-9a-f]{64}$")]
    size_bytes: Annotated[int, field("Size of the bundle.", ge=0, le=2**62)]
    url: Annotated[str, field("URL of the bundle; empty: this node has it.", max_length=2000)] = ""
    backup_to: Annotated[str, field("ID of the destination for the backup of the center.", max_length=64)] = ""
    is_forced: Annotated[bool, field("Critical findings of `doctor` do not stop the update.")] = False
    is_held: Annotated[bool, field("Only a user confirms the update.", since=2)] = False

    def needs_version(self) -> int:
        return 2 if self.is_held else 1

    def apply(self, tx: Tx) -> dict[str, str]:
        service.require_no_update(tx)
        if (destination := find_destination(tx, self.backup_to)) is not None:
            require_writable(tx, destination.id)
        if self.from_release == self.to_release:
            raise service.installed_error(self.to_release)
        tx.execute("DELETE FROM update_node WHERE true")
        tx.execute("DELETE FROM update_run WHERE true")
        tx.insert(
            "update_run",
            one=1,
            id=tx.new_id(),
            from_release=self.from_release,
            to_release=self.to_release,
            sha256=self.sha256,
            size_bytes=self.size_bytes,
            url=self.url,
            origin=tx.node,
            is_forced=int(self.is_forced),
            backup_to=self.backup_to,
            state="checking",
            held_level=tx.level,
            **dict.fromkeys(("started_at_ms", "changed_at_ms"), tx.log_time_ms),
            **dict.fromkeys(("revision", "is_rollback", "held_until_ms"), 0),
            **dict.fromkeys(("backup", "backup_operation", "code", "why"), ""),
        )
        if self.is_held:
            tx.execute("UPDATE update_run SET is_held = 1 WHERE true")
        for node in tx.column("SELECT id FROM member WHERE state = 'member' ORDER BY id"):
            service.enroll(tx, node)
        tx.execute("UPDATE update_node SET has_bundle = ? WHERE node = ?", (int(not self.url), tx.node))
        update = service.require_open_update(tx)
        service.record_event(tx, update, "update.started")
        return {"update": update.id}


@action(
    "POST /v1/update/advance",
    permission="update.report",
    summary="Record the next step of an update",
    audit="record the step {step} of the update",
    response=Answer,
    levels=(3,),
)
class AdvanceUpdate(Command, frozen=True, kw_only=True):
    """The leader sends this. It has no effect if the update has changed since the leader has read it."""

    update: Id
    revision: Annotated[int, field("The revision that the leader has read.", ge=0)]
    step: Annotated[Kind, field("What happens.")]
    nodes: Annotated[tuple[Id, ...], field("The nodes that it concerns.", max_length=1000)] = ()
    code: Code = ""
    why: Why = None

    def apply(self, tx: Tx) -> Answer:
        update = find_update(tx)
        if update is None or (update.id, update.revision) != (self.update, self.revision):
            return {"recorded": False}
        rows = [row for row in node_updates(tx) if row.node in self.nodes]
        match self.step:
            case "wait":
                tx.execute("UPDATE update_run SET why = ? WHERE state <> 'stopped'", (service.store_why(self.why),))
            case "enroll":
                for node in tx.column("SELECT id FROM member WHERE state = 'member' ORDER BY id"):
                    service.enroll(tx, node)
                service.change_update(tx)
            case "back-up":
                _back_up(tx, update, rows[0].node if rows else tx.node)
            case "begin":
                service.change_update(tx, state="installing", backup_operation="", why="")
            case "turn":
                _give_turns(tx, update, rows)
            case "finish":
                _finish(tx, update)
            case "confirm":
                service.confirm(tx, update, "update.hold-ended")
            case "give-up":
                for row in rows:
                    service.fail_node(tx, update, row, self.code, self.why or Message(self.code))
            case "stop":
                service.stop(tx, update, self.code, self.why or Message(self.code))
        return {"recorded": True}


def _back_up(tx: Tx, update: Update, node: str) -> None:
    """Request the backup. It goes to the node's directory if its destination is gone or read-only by now."""
    row = find_destination(tx, update.backup_to)
    destination = row.id if row and row.settings.may_write else ""
    backup = request_center_backup(tx, node=node, destination=destination)
    service.change_update(tx, backup=backup.name, backup_operation=backup.operation, why="")


def _give_turns(tx: Tx, update: Update, rows: list[NodeUpdate]) -> None:
    for row in rows:
        service.change_node(tx, row.node, "turn", request=tx.new_id(), turn_at_ms=tx.log_time_ms)
        service.record_event(tx, update, "update.turn-began", node=row.name)
    service.change_update(tx, why="")


def _finish(tx: Tx, update: Update) -> None:
    if update.is_rollback:
        service.change_update(tx, state="rolled-back", why="")
        service.record_event(tx, update, "update.rolled-back")
    else:
        service.change_update(tx, state="installed", held_until_ms=tx.log_time_ms + HOLD_MS, why="")
        service.record_event(tx, update, "update.installed")


@action(
    "POST /v1/update/report",
    permission="update.report",
    summary="Report the progress of a node in an update",
    audit="report the progress of node {node} in the update",
    response=Answer,
    levels=(3,),
)
class ReportNodeUpdate(Command, frozen=True, kw_only=True):
    """A node restarts only after a report about its turn was recorded, so one with an old database does not."""

    node: Id
    request: Id
    result: Annotated[
        NodeResult,
        field("ready: the check has passed. done: the node runs the release that it should."),
    ]
    step: Annotated[str, field("What the node is doing.", max_length=64)] = ""
    release: Release = ""
    has_bundle: Annotated[bool, field("Other nodes can copy the bundle from this one.")] = False
    code: Code = ""
    why: Why = None

    def apply(self, tx: Tx) -> Answer:
        require_own_node(tx, self.node)
        update, row = find_update(tx), find_node_update(tx, self.node)
        if update is None or row is None or row.request != self.request:
            return {"recorded": False}
        is_late = row.state == "failed" and row.code == "update-node-silent" and self.result in ("done", "failed")
        if not (is_late or row.state == "pending" or (row.state == "turn" and self.result != "ready")):
            return {"recorded": False}
        tx.execute(
            "UPDATE update_node SET step = ?, has_bundle = ?, from_release = ?, release = ? WHERE node = ?",
            (self.step, int(self.has_bundle), row.from_release or self.release, self.release, self.node),
        )
        if self.result != "working":
            self._record_result(tx, update, row)
        if is_late and self.result == "done" and (update.state, update.code) == ("stopped", row.code):
            _continue_unless_failed(tx, update)
        return {"recorded": True}

    def _record_result(self, tx: Tx, update: Update, row: NodeUpdate) -> None:
        if self.result == "done" and row.state != "pending":
            service.record_event(tx, update, "update.turn-ended", node=row.name, release=self.release)
        if row.is_rollback != update.is_rollback:  # a user has asked for the rollback during this turn
            service.check_again(tx, row, is_rollback=update.is_rollback)
        elif self.result == "failed":
            service.fail_node(tx, update, row, self.code, self.why or Message(self.code))
        else:
            service.change_node(tx, self.node, self.result)


def _continue_unless_failed(tx: Tx, update: Update) -> None:
    """Go on with an update that was stopped only because nodes were silent, as after a long power failure."""
    if all(row.state != "failed" for row in node_updates(tx)):
        service.change_update(tx, state="installing", code="", why="")
        service.record_event(tx, update, "update.resumed")
