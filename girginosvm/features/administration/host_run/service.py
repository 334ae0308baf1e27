"""The changes of a run's rows that its commands share, with the maintenance and the vote of the host in its turn."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.host_run.closing_test import cancel_test
from girginosvm.features.administration.host_run.records import (
    ENDED,
    TURN,
    Run,
    Step,
    Turn,
    find_run,
    find_turn,
    load_turns,
    vms_away,
)
from girginosvm.features.administration.update.records import RUNNING, find_update
from girginosvm.features.administration.update.service import STATUS_HINT as UPDATE_HINT
from girginosvm.features.administration.update.service import store_why
from girginosvm.features.cluster.membership.commands import DrainMember, UndrainMember
from girginosvm.features.cluster.membership.records import find_member
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.records import cordons_of, find_node
from girginosvm.features.shared.host_turns import STATUS_HINT, active_error
from girginosvm.features.shared.timestamps import readable_time
from girginosvm.features.shared.update_turns import nodes_in_turn
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

RESOURCE: Final = "host_run"
_HOLDER: Final = "maintenance"
UPDATE_AT_WORK: Final = phrase("an update of girginosvm is restarting nodes")


def require_open_run(db: Database) -> Run:
    """Return the run that has not ended. Raises Conflict ``host-run-none``."""
    run = find_run(db)
    if run is None or run.state in ENDED:
        raise Conflict("host-run-none", phrase("no run on the hosts is in progress"), hint=STATUS_HINT)
    return run


def is_update_at_work(db: Database) -> bool:
    """Return whether `update apply` or its rollback may restart the services of a node."""
    update = find_update(db)
    return update is not None and (update.state in RUNNING or bool(nodes_in_turn(db)))


def require_nothing_running(db: Database) -> None:
    """Raise Conflict unless a new run may begin."""
    if (run := find_run(db)) is not None and run.state not in ENDED:
        raise _scheduled_error(run) if run.state == "scheduled" else active_error()
    if is_update_at_work(db):
        raise Conflict("update-running", UPDATE_AT_WORK, hint=UPDATE_HINT)


def _scheduled_error(run: Run) -> Conflict:
    time = readable_time(run.starts_at_ms)
    detail = phrase("an upgrade of hosts is scheduled for {time}, and only one run can exist at a time", time=time)
    hint = phrase("cancel it with girginosvm node run cancel, and schedule it again afterwards")
    return Conflict("host-run-active", detail, hint=hint)


def maintenance_since_ms(db: Database, node: str) -> int | None:
    """Return when the maintenance of a node has begun, or None if it has none."""
    return next((cordon.at_ms for cordon in cordons_of(db, node) if cordon.holder == _HOLDER), None)


def record_event(tx: Tx, run: Run, kind: str, **values: str | int | list[Message]) -> None:
    """Write an event about the run."""
    tx.event(kind, RESOURCE, run.id, event_text(kind, **values))


def change_run(tx: Tx, **columns: str | int) -> None:
    """Set columns of the run, and record that it has made progress."""
    columns["changed_at_ms"] = tx.log_time_ms
    assignments = "".join(f", {name} = ?" for name in columns)
    tx.execute(f"UPDATE host_run SET revision = revision + 1{assignments} WHERE true", columns.values())


def change_turn(tx: Tx, turn: Turn, **columns: str | int) -> Turn:
    """Set columns of a host, and return its new row."""
    assignments = ", ".join(f"{name} = ?" for name in columns)
    tx.execute(f"UPDATE host_turn SET {assignments} WHERE node = ?", (*columns.values(), turn.node))
    change_run(tx)
    return find_turn(tx, turn.node) or turn


def set_step(tx: Tx, turn: Turn, step: Step) -> Turn:
    """Record that a step of a host begins now."""
    change_run(tx, why="")
    return change_turn(tx, turn, step=step, step_index=tx.index, step_at_ms=tx.log_time_ms, has_failed=0)


def next_step(turn: Turn) -> Step:
    """Return the step after the present one, without those that the host does not need."""
    if turn.step == "check":
        return "waiting"
    was_drained = turn.drains or bool(turn.cordon_at_ms)
    is_needed = {
        **dict.fromkeys(("download", "install"), turn.packages > 0),
        **dict.fromkeys(("handover", "restart"), turn.restarts),
        **dict.fromkeys(("copies", "return"), was_drained),
        "drain": turn.drains,
        "verify": True,
    }
    later = TURN[TURN.index(turn.step) + 1 :] if turn.step in TURN else TURN
    return next((step for step in later if is_needed[step]), "done")


def advance(tx: Tx, run: Run, turn: Turn) -> None:
    """End the present step of a host, and begin its next one."""
    if turn.step == "waiting":
        turn = change_turn(tx, turn, turn_index=tx.index)
        record_event(tx, run, "host_run.turn-began", node=turn.name)
    elif turn.step == "verify":
        turn = change_turn(tx, turn, is_unverified=0)
    step = next_step(turn)
    if run.state == "cancelling" and step != "verify":
        cancel(tx, run)
        return
    turn = set_step(tx, turn, step)
    if step in ("drain", "handover"):  # an installation may show only at its end that the host has to restart
        _begin_maintenance(tx, turn)
    elif step == "restart":
        change_turn(tx, turn, boot_id="")
    elif step == "verify":
        _return_vote(tx, turn)
    elif step == "return":
        _expect_vms(tx, turn)
        _end_maintenance(tx, turn)
    elif step == "done":
        record_event(tx, run, "host_run.turn-ended", node=turn.name)


@since(level=5)
def _expect_vms(tx: Tx, turn: Turn) -> None:
    """Remember the VMs that are to return. One that never can loses its way back when the maintenance has ended."""
    vms = tx.mapping(
        "SELECT id, node FROM vm WHERE id IN (SELECT vm FROM vm_home WHERE node = ?) AND power = 'on' ORDER BY id",
        (turn.node,),
    )
    if vms:
        change_turn(tx, turn, away=msgspec.json.encode(vms_away(turn) | vms, order="sorted").decode())


def leave_off(tx: Tx, run: Run, turn: Turn) -> None:
    """End the turn of a host that was switched off. Its maintenance stays."""
    _return_vote(tx, set_step(tx, turn, "done"))
    record_event(tx, run, "host_run.turn-ended", node=turn.name)


def _begin_maintenance(tx: Tx, turn: Turn) -> None:
    if find_node(tx, turn.node) is None:  # a witness, whose maintenance no user could end
        return
    if nodes.cordon(tx, turn.node, _HOLDER):
        change_turn(tx, turn, cordon_at_ms=tx.log_time_ms)
        tx.event("node.maintenance-begun", "node", turn.node, event_text("node.maintenance-begun", name=turn.name))
    with tx.as_version(2):
        nodes.move_vms_away(tx, turn.node, _HOLDER, moves=nodes.has_other_node(tx, turn.node))


def _end_maintenance(tx: Tx, turn: Turn) -> None:
    if maintenance_since_ms(tx, turn.node) == turn.cordon_at_ms:
        nodes.uncordon(tx, turn.node, _HOLDER)
        tx.event("node.maintenance-ended", "node", turn.node, event_text("node.maintenance-ended", name=turn.name))


def give_vote(tx: Tx, turn: Turn) -> None:
    """Let other members take the vote of a host, unless a user has drained it already."""
    member = find_member(tx, turn.node)
    if member is not None and not member.drained:
        DrainMember(node=turn.node, keep_vms=True).apply(tx)
        change_turn(tx, turn, gave_vote=1)


def _return_vote(tx: Tx, turn: Turn) -> None:
    """A member that is away gets its vote only when it is back."""
    if turn.gave_vote and find_member(tx, turn.node):
        UndrainMember(node=turn.node).apply(tx)
        change_turn(tx, turn, gave_vote=0)


def stop(tx: Tx, run: Run, turn: Turn | None, code: str, why: Message) -> None:
    """Stop the run until a user decides. ``turn`` is the host that has failed; its maintenance stays."""
    if turn is not None:
        _return_vote(tx, change_turn(tx, turn, has_failed=1))
        why = phrase("node {name}: {reason}", name=turn.name, reason=why)
    change_run(tx, state="stopped", code=code, why=store_why(why))
    record_event(tx, run, "host_run.stopped", why=[why])


def cancel(tx: Tx, run: Run) -> None:
    """End the run. A host that was changed and not found healthy stays in maintenance.

    One that may be shutting down stays drained, too: it would get its vote while it still answers, and take it along.
    """
    for turn in load_turns(tx):
        if not (turn.is_active and turn.step == "restart" and turn.boot_id):
            _return_vote(tx, turn)
        if not turn.is_unverified:
            _end_maintenance(tx, turn)
    cancel_test(tx, run)
    change_run(tx, state="cancelled", code="", why="")
    record_event(tx, run, "host_run.cancelled")


def left_in_maintenance(db: Database) -> str:
    """Return the name of the node whose maintenance the last run has begun and not ended, or an empty text."""
    turns = [turn for turn in load_turns(db) if turn.cordon_at_ms]
    return next((turn.name for turn in turns if maintenance_since_ms(db, turn.node) == turn.cordon_at_ms), "")


def left_drained(db: Database) -> str:
    """Return the name of the member that the last run has drained and that still is, or an empty text."""
    givers = (find_member(db, turn.node) for turn in load_turns(db) if turn.gave_vote)
    return next((member.name for member in givers if member and member.drained), "")


def forget_node(tx: Tx, node: str) -> None:
    """Take a removed node out of the run, which continues without it."""
    if tx.execute("DELETE FROM host_turn WHERE node = ?", (node,)):
        change_run(tx)
