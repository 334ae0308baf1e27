"""What other features need to know of the run that upgrades, reboots or changes one host after the other."""

from typing import Final

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database

STATUS_HINT: Final = "girginosvm node run status"
_IN_TURN: Final = (
    "SELECT node FROM host_turn, host_run WHERE state NOT IN ('cancelled', 'done') AND NOT has_failed "
    "AND step NOT IN ('check', 'waiting', 'done')"
)


def _first(db: Database, sql: str, *params: str) -> str:
    # Reading a table that the cluster lacks would build those of all later levels.
    return str(db.value(f"{sql} ORDER BY 1", params) or "") if db.has_table("host_run") else ""


def is_run_at_work(db: Database) -> bool:
    """Return whether a host has its turn, or may get it at any moment. Routine moves and drills then wait."""
    return bool(_first(db, f"{_IN_TURN} UNION ALL SELECT id FROM host_run WHERE state IN ('checking', 'running')"))


def restarting_node(db: Database) -> str:
    """Return the ID of the node that must not become the leader since it is about to restart, or an empty text."""
    is_before_boot = "step IN ('download', 'drain', 'install', 'handover', 'restart')"
    return _first(db, f"{_IN_TURN} AND restarts AND {is_before_boot}")


def last_turn_end_ms(db: Database) -> int:
    """Return the log time at which a host of the last run has last ended its turn, or 0."""
    return int(_first(db, "SELECT max(step_at_ms) FROM host_turn WHERE step = 'done'") or 0)


def keeps_stopped_vms(db: Database, node: str) -> bool:
    """Return whether a node is emptied only for minutes, which is no reason to copy the disks of VMs that are off."""
    sql = (
        "SELECT t.node FROM host_turn t, host_run WHERE t.node = ? AND kind <> 'poweroff' "
        "AND state NOT IN ('cancelled', 'done') AND t.cordon_at_ms > 0 AND NOT EXISTS (SELECT 1 FROM node_cordon c "
        "WHERE c.node = t.node AND c.moves_vms AND c.at_ms <> t.cordon_at_ms)"
    )
    return bool(_first(db, sql, node))


def require_no_run_at_work(db: Database) -> None:
    """Raise Conflict ``host-run-active`` while hosts may restart."""
    if is_run_at_work(db):
        raise active_error()


def require_no_turn(db: Database, node: str) -> None:
    """Raise Conflict ``host-run-active`` during the turn of a node, in which the run decides on its maintenance."""
    if _first(db, f"{_IN_TURN} AND node = ?", node):
        raise active_error()


def active_error() -> Conflict:
    """Return the refusal of a command that has to wait for the run."""
    detail = phrase("a run that upgrades, reboots or changes hosts has not ended")
    hint = phrase("girginosvm node run status shows it, and node run cancel ends it")
    return Conflict("host-run-active", detail, hint=hint)
