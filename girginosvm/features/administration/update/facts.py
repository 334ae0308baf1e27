"""Reads what the plan of an update depends on."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from girginosvm.core.node_control import RaftView
from girginosvm.core.texts.messages import Message
from girginosvm.features.administration.update.plan import Facts, NodeFacts
from girginosvm.features.administration.update.records import Update, node_updates, read_why
from girginosvm.features.cluster.membership.service import members
from girginosvm.features.replication.downtime.service import load_members
from girginosvm.features.replication.protection.failover_policy import has_enough_nodes, load_policy
from girginosvm.features.replication.replica.disks import changes_volumes
from girginosvm.features.shared import activity
from girginosvm.state.reader import Reader

_FAILOVER_MS: Final = 5 * 60_000  # a VM that does not run by then has a problem that waiting does not solve

_PARTNERS: Final = (
    "SELECT DISTINCT a.node AS one, b.node AS other FROM replica a JOIN replica b ON a.vm = b.vm AND a.node <> b.node "
    "ORDER BY 1, 2"
)
_BUSY: Final = (
    "SELECT work.node, min(vm.name) FROM (SELECT vm, source AS node FROM vm_migration "
    "UNION ALL SELECT vm, target FROM vm_migration "
    "UNION ALL SELECT vm, node FROM vm_task CROSS JOIN vm ON vm.id = vm_task.vm) work "
    "CROSS JOIN vm ON vm.id = work.vm GROUP BY work.node ORDER BY work.node"
)
_BACKED_UP: Final = (
    "SELECT run.node, min(vm.name) FROM backup_run run CROSS JOIN vm ON vm.id = run.vm WHERE attempts > 0 "
    "GROUP BY run.node ORDER BY run.node"
)
# A VM whose copies have a fault, or are still being made, gets no protection by waiting a moment. One on shared
# pools does, also before the first report of a new standby node.
_UNPROTECTED: Final = f"""
SELECT vm.id, vm.name FROM replica_set s CROSS JOIN vm ON vm.id = s.vm
WHERE NOT s.protected AND vm.power = 'on' AND vm.doomed = ''
AND NOT EXISTS (SELECT 1 FROM ha_vm WHERE ha_vm.vm = s.vm AND paused)
AND NOT {activity.has_work("s.vm", activity.MIGRATION)}
AND NOT EXISTS (SELECT 1 FROM replica_incomplete i WHERE i.vm = s.vm)
AND 2 = (SELECT count(*) FROM replica r LEFT JOIN replica_found f ON f.vm = r.vm AND f.node = r.node
  JOIN member ON member.id = r.node WHERE r.vm = s.vm AND NOT r.removing AND NOT r.detached
  AND ifnull(f.problem_code = '', s.port = 0) AND r.node NOT IN (SELECT node FROM node_away))
ORDER BY vm.name, vm.id
"""
_FAILING_OVER: Final = """
SELECT s.name FROM replica_set s CROSS JOIN vm ON vm.id = s.vm JOIN node_away away ON away.node = vm.node
WHERE s.protected AND vm.power = 'on' AND away.since_ms > ?1
UNION ALL SELECT name FROM ha_decision WHERE action = 'failover' AND running_at_ms = 0 AND at_ms > ?1
ORDER BY 1 LIMIT 1
"""


def load_nodes(reader: Reader, view: RaftView) -> tuple[NodeFacts, ...]:
    """Return the members by name. One that is still joining takes part once it is a member."""
    rows = {row.node: row for row in node_updates(reader)}
    witnesses = {member.id for member in members(reader) if member.witness}
    partners: dict[str, set[str]] = defaultdict(set)
    for pair in reader.all(_PARTNERS):
        partners[pair["one"]].add(pair["other"])
    busy, backed_up = reader.mapping(_BUSY), reader.mapping(_BACKED_UP)
    return tuple(
        NodeFacts(
            id=member.id,
            name=member.name,
            state=rows[member.id].state if member.id in rows else "",
            turn_at_ms=rows[member.id].turn_at_ms if member.id in rows else 0,
            step=rows[member.id].step if member.id in rows else "",
            is_voter=member.is_voter,
            is_witness=member.id in witnesses,
            is_reachable=member.is_reachable,
            partners=frozenset(partners[member.id]),
            busy_vm=busy.get(member.id, ""),
            backed_up_vm=backed_up.get(member.id, ""),
        )
        for member in load_members(reader, view)
    )


def load_facts(
    reader: Reader, update: Update | None, view: RaftView, *, now_ms: int, watched_since_ms: int = 0
) -> Facts:
    """Return the facts as the node of ``view`` sees them. ``now_ms`` is log time."""
    backup_state, backup_problem = _backup(reader, update)
    is_armed = load_policy(reader).armed
    return Facts(
        nodes=load_nodes(reader, view),
        leader=view.leader,
        now_ms=now_ms,
        watched_since_ms=watched_since_ms,
        unprotected_vm=_unprotected_vm(reader) if is_armed and has_enough_nodes(reader) else "",
        failing_over_vm=reader.value(_FAILING_OVER, (now_ms - _FAILOVER_MS,)) or "" if is_armed else "",
        backup_state=backup_state,
        backup_problem=backup_problem,
    )


def _unprotected_vm(reader: Reader) -> str:
    vms: dict[str, str] = reader.mapping(_UNPROTECTED)
    return next((name for vm, name in vms.items() if not changes_volumes(reader, vm)), "")


def _backup(reader: Reader, update: Update | None) -> tuple[str, Message | None]:
    if update is None or not update.backup_operation:
        return "", None
    row = reader.one("SELECT * FROM operation WHERE id = ?", (update.backup_operation,))
    return (row["state"], read_why(row["problem_message"] or row["problem"])) if row else ("", None)
