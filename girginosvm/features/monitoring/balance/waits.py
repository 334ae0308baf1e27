"""Says what balancing has to wait for: in the whole cluster, and on single nodes."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL
from girginosvm.features.monitoring.balance.hours import is_within
from girginosvm.features.monitoring.balance.records import load_policy, waiting_moves
from girginosvm.features.monitoring.incident.causes import is_anything_lost
from girginosvm.features.shared.host_turns import is_run_at_work
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.shared.update_turns import nodes_in_turn
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

_EVACUATED: Final = f"""SELECT node.name FROM node_cordon c JOIN node ON node.id = c.node
  WHERE (c.moves_vms OR c.holder = 'shutdown') AND c.node NOT IN ({ABSENT_NODES_SQL})
  AND EXISTS (SELECT 1 FROM vm JOIN vm_found f ON f.vm = vm.id WHERE vm.node = c.node AND f.state = 'running')
  ORDER BY node.name LIMIT 1"""
_MIGRATIONS: Final = """SELECT source, target FROM vm_migration
  UNION SELECT o.node, ifnull(vm.node, o.node) FROM operation o LEFT JOIN vm ON vm.id = o.subject_id
    WHERE o.finished_at_ms > ? AND o.kind = 'vm.migrate'
  UNION SELECT l.node, vm.node FROM vm_leftover l JOIN vm ON vm.id = l.vm WHERE EXISTS (
    SELECT 1 FROM operation WHERE subject_id = l.vm AND state = 'running' AND kind = 'vm.migrate')
  ORDER BY source, target"""


def reason_to_wait(db: Reader | Tx, *, is_automatic: bool) -> Message | None:
    """Return why no move may begin now, or None. Hours, evacuations and incidents hold back only automatic ones."""
    if is_run_at_work(db):
        return phrase("hosts are being upgraded, rebooted or changed")
    if nodes_in_turn(db) or db.one("SELECT 1 FROM update_run WHERE state IN ('checking', 'installing')"):
        return phrase("an update of girginosvm is being installed")
    if is_automatic and (node := db.value(_EVACUATED)):
        return phrase("node {node} is being evacuated, and still has running VMs", node=node)
    if is_paused(db):
        return phrase("the restore of the center has not been confirmed")
    return _reason_for_automatic(db) if is_automatic else None


def _reason_for_automatic(db: Reader | Tx) -> Message | None:
    policy = load_policy(db)
    if not policy.is_automatic:
        return phrase("automatic balancing is off")
    if is_anything_lost(db):
        return phrase("a node or a storage pool is lost: girginosvm status --incident")
    if not is_within(policy.hours, policy.time_zone, db.log_time_ms):
        return phrase("the time is outside its hours, {hours}", hours=policy.hours)
    return None


def require_no_wait(db: Reader | Tx, *, is_automatic: bool) -> None:
    """Raise Conflict ``balance-waits`` if no move may begin now."""
    if reason := reason_to_wait(db, is_automatic=is_automatic):
        raise wait_error(reason)


def wait_error(reason: Message) -> Conflict:
    """Return the refusal of a plan or of a move."""
    return Conflict(
        "balance-waits",
        phrase("cannot balance now: {reason}", reason=reason),
        hint="girginosvm cluster balance status --plan",
    )


def unsettled_nodes(db: Reader | Tx) -> set[str]:
    """Return the nodes whose figures mislead, since VMs are about to come or go, or have done so in these minutes."""
    since_ms = db.log_time_ms - load_policy(db).minutes * 60_000
    waiting = {node for move in waiting_moves(db, db.log_time_ms) for node in (move.source, move.target)}
    return waiting | {node for row in db.all(_MIGRATIONS, (since_ms,)) for node in row.values()}
