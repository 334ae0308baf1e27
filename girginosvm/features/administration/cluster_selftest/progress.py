"""Decides when the part of a node, and a whole run, have ended, and records that."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.project_commands import RemoveProject
from girginosvm.features.access.customer.records import project_named
from girginosvm.features.administration.cluster_selftest import leftovers, scope
from girginosvm.features.administration.cluster_selftest.records import (
    Run,
    Step,
    StepState,
    StoredStep,
    last_run,
    project_name,
    store_step,
)
from girginosvm.features.cluster.node.service import UNRESPONSIVE_SQL
from girginosvm.state import removals
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

# Twice as long as a step may take.
SILENCE_MS: Final = 10 * 60_000
# After this time a run gets its result although something is left. The cluster continues to delete that.
CLEANING_MS: Final = 5 * 60_000
_LOST_PARTS: Final = f"""SELECT node FROM selftest_part p WHERE heard_ms < ?
OR NOT EXISTS (SELECT 1 FROM node WHERE node.id = p.node AND NOT {UNRESPONSIVE_SQL}) ORDER BY node"""


def is_due(db: Database, now_ms: int) -> bool:
    """Whether ``advance`` would change something."""
    run = last_run(db)
    if run is not None and run.state == "running" and _lost_parts(db, now_ms):
        return True
    return bool(leftovers.gone_objects(db)) or (run is not None and _may_end(db, run, now_ms))


def advance(tx: Tx) -> None:
    """End the parts of nodes that are lost, forget the objects that are gone, and end the run if its time has come."""
    run = last_run(tx)
    if run is not None and run.state == "running":
        for node in _lost_parts(tx, tx.log_time_ms):
            says, advice = phrase("the node does not answer"), phrase("{command}", command="girginosvm node list")
            break_off(tx, run, node, "failed", says, advice)
    for own in leftovers.gone_objects(tx):
        tx.execute("DELETE FROM selftest_object WHERE id = ? AND kind = ?", (own.id, own.kind))
        if not tx.one("SELECT 1 FROM selftest_object WHERE run = ? AND kind <> 'repository'", (own.run,)):
            _remove_project(tx, own.run)
    run = last_run(tx)
    if run is not None and _may_end(tx, run, tx.log_time_ms):
        _end(tx, run)


def _remove_project(tx: Tx, run: str) -> None:
    """Remove the project of a run whose objects are gone, unless a user has begun to use it."""
    project = project_named(tx, project_name(run))
    if project and not project.customer and not removals.find_obstacle(tx, tx.holdings, "project", project.id):
        RemoveProject(project=project.id).apply(tx)


def _lost_parts(db: Database, now_ms: int) -> list[str]:
    return db.column(_LOST_PARTS, (now_ms - SILENCE_MS,))


def break_off(tx: Tx, run: Run, node: str, state: StepState, says: Message, advice: Message | None = None) -> None:
    """End the part of a node early. The step that it is at gets the reason."""
    last = tx.load_one(
        StoredStep, "SELECT * FROM selftest_step WHERE run = ? AND node = ? ORDER BY n DESC LIMIT 1", (run.id, node)
    )
    step, number = Step(kind="node", state=state), last.n + 1 if last else 0
    if last is not None and last.step.state == "running":
        step, number = last.step, last.n
    store_step(tx, run.id, node, number, replace(step, state=state, says=says, advice=advice))
    end_part(tx, run, node)


def cancel(tx: Tx, run: Run) -> None:
    """End the parts of all nodes."""
    for node in tx.column("SELECT node FROM selftest_part ORDER BY node"):
        break_off(tx, run, node, "postponed", phrase("the test was cancelled"))
    tx.event("selftest.cancel-asked", "selftest", run.id, event_text("selftest.cancel-asked"))


def end_part(tx: Tx, run: Run, node: str) -> None:
    """Record that a node has no further steps. After the last node, nothing can be created for the run."""
    tx.execute("DELETE FROM selftest_part WHERE node = ?", (node,))
    if not tx.one("SELECT 1 FROM selftest_part LIMIT 1"):
        tx.execute("UPDATE selftest_run SET state = 'cleaning', changed_ms = ? WHERE id = ?", (tx.log_time_ms, run.id))


def _may_end(db: Database, run: Run, now_ms: int) -> bool:
    return run.state == "cleaning" and (now_ms >= run.changed_ms + CLEANING_MS or not leftovers.names(db, run.id))


def _end(tx: Tx, run: Run) -> None:
    step = Step(kind="delete", state="passed", says=phrase("nothing of the test is left"))
    if names := leftovers.names(tx, run.id):
        says = phrase("these could not be deleted yet: {names}", names=", ".join(names))
        advice = phrase("the cluster deletes them when their nodes, pools and destinations work again")
        step = Step(kind="delete", state="failed", says=says, advice=advice)
    store_step(tx, run.id, "", 0, step)
    failed = tx.value("SELECT count(*) FROM selftest_step WHERE run = ? AND state = 'failed'", (run.id,))
    postponed = tx.value("SELECT count(*) FROM selftest_step WHERE run = ? AND state = 'postponed'", (run.id,))
    state = "failed" if failed else "incomplete" if postponed else "passed"
    tx.execute("UPDATE selftest_run SET state = ?, changed_ms = ? WHERE id = ?", (state, tx.log_time_ms, run.id))
    if run.setup.host_run:
        setup = msgspec.json.encode(scope.with_reported_versions(tx, run.setup), order="deterministic").decode()
        tx.execute("UPDATE selftest_run SET setup = ? WHERE id = ?", (setup, run.id))
    text = event_text("selftest.failed", count=failed) if failed else event_text(f"selftest.{state}")
    tx.event(f"selftest.{state}", "selftest", run.id, text)
