"""Moves a VM that cannot start on its node to its standby node, while automatic failover is on."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text, message
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.ha.failover import legacy
from girginosvm.features.ha.failover.decision import Decision
from girginosvm.features.ha.failover.facts import load_facts, load_vm
from girginosvm.features.ha.failover.failover import count_failover, record_decision
from girginosvm.features.ha.failover.policy import change_vm
from girginosvm.features.ha.planned_move import failback_service as failback
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.replication.protection.service import PROTECTIONS, REPORTS
from girginosvm.features.replication.replica.failures import BOOT_WAIT
from girginosvm.features.shared import activity
from girginosvm.features.vm.migration.start import start_migration
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# A VM moves so often until it has run again: to its standby node, and back.
MAX_MOVES: Final = 2
# Its node tries for so long before, which is enough for five starts.
RETRY_FOR_MS: Final = 30_000
_FAILED_STARTS: Final = f"""SELECT * FROM (
  SELECT vm.id, vm.generation, ifnull(h.start_moves, 0) AS moves, coalesce(nullif(f.problem, ''),
    (SELECT nullif(problem, '') FROM {REPORTS} WHERE vm = vm.id AND node = vm.node AND NOT may_write
      AND problem_code <> '{BOOT_WAIT}'),
    (SELECT min(problem) FROM vm_nic JOIN network_problem p USING (network) WHERE vm = vm.id AND p.node = vm.node)
  ) AS problem
  FROM {PROTECTIONS} s JOIN vm ON vm.id = s.vm JOIN vm_found f ON f.vm = vm.id LEFT JOIN ha_vm h ON h.vm = vm.id
  WHERE vm.node = ?1 AND ?2 IN ('', vm.id) AND f.state IN ('stopped', 'crashed')
    AND vm.id NOT IN ({activity.vms_with(activity.TASK)} UNION SELECT vm FROM vm_leftover)
) WHERE problem IS NOT NULL AND moves < {MAX_MOVES} ORDER BY id"""


class FailedStart(Record, frozen=True, kw_only=True):
    """A VM that does not start because of ``problem``. ``moves``: how often it has moved for that since it last ran."""

    id: str
    generation: int
    moves: int
    problem: str


@since(level=3, before=legacy.failed_starts)
def failed_starts(db: Reader | Tx, node: str, vm: str = "") -> list[FailedStart]:
    """Return the VMs that should run on a node but do not start, and may move; or only the one with the ID ``vm``."""
    if not load_policy(db).armed:
        return []
    found = ((start, load_vm(db, start.id)) for start in db.load(FailedStart, _FAILED_STARTS, (node, vm)))
    return [
        start
        for start, row in found
        if row.standby and row.running and not (row.paused or row.migrating) and row.held_until_ms <= db.log_time_ms
    ]


@action(
    "POST /v1/vms/{vm}/ha/failed-start",
    permission="ha.report",
    summary="Move a VM that cannot start to its standby node",
    audit="move VM {vm}, which cannot start on node {node}",
    response=dict[str, bool],
    levels=(3,),
)
class MoveAfterFailedStart(Command, frozen=True, kw_only=True):
    """Sent by the VM's node when it has tried for a while. The move counts as a failover."""

    vm: Annotated[str, field("ID of the VM.", min_length=1, max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    generation: Annotated[int, field("Generation of the VM that does not start.", ge=1)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        start = next(iter(failed_starts(tx, self.node, self.vm)), None)
        if start is None or start.generation != self.generation:
            return {"accepted": False}
        row = load_vm(tx, self.vm)
        names = {"node": row.node_name, "standby": row.standby_name}
        reason = message("ha.start-failed", **names, why=start.problem, count=start.moves + 1, limit=MAX_MOVES)
        facts = load_facts(tx, row, tx.log_time_ms)
        record_decision(tx, row, facts, Decision("failover", reason), contact_at_ms=tx.log_time_ms - RETRY_FOR_MS)
        tx.event("vm.start-failed", "vm", self.vm, event_text("vm.start-failed", name=row.name, why=[reason]))
        start_migration(tx, self.vm, uses_reserve=True)
        failback.remember_node(tx, self.vm)
        change_vm(tx, self.vm, start_moves=start.moves + 1)
        count_failover(tx, row, load_policy(tx))
        return {"accepted": True}
