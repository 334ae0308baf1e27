"""Reads what the move of a VM would copy, and why balancing leaves a VM where it is."""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.restore_test.records import TEMPORARY_VMS
from girginosvm.features.monitoring.balance.records import DAY_MS, HOUR_MS
from girginosvm.features.replication.protection.mobility import COPIED_BYTES
from girginosvm.features.replication.protection.service import NODES
from girginosvm.features.shared import activity
from girginosvm.features.shared.selector import has_tag
from girginosvm.features.vm.placement_rule.returns import RETURNS
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx

STAY_TAG: Final = "no-balance"
LEAVES_SNAPSHOTS: Final = phrase("it would leave snapshots behind")
_MOVES: Final = """SELECT 1 FROM balance_vm b CROSS JOIN balance_move m ON m.number = b.move
  LEFT JOIN operation o ON o.id = b.operation WHERE b.vm = vm.id"""
_MIGRATIONS: Final = f"""SELECT 1 FROM operation o WHERE o.subject_id = vm.id AND o.kind = 'vm.migrate'
  AND o.finished_at_ms > ?2 - {DAY_MS}"""
_GUESTS: Final = f"""SELECT vm.id, iif(vm.project = 'default', '', vm.project || '/') || vm.name AS name, vm.node,
  vm.memory_bytes, ifnull(f.state, '') AS state,
  ifnull((SELECT huge_bytes FROM vm_pinning p WHERE p.vm = vm.id AND p.node = vm.node), 0) AS huge_bytes,
  ifnull((SELECT json_array_length(pinning, '$.cpus') FROM vm_pinning p WHERE p.vm = vm.id AND p.node = vm.node), 0)
    AS dedicated_cpus,
  {COPIED_BYTES} AS copied_bytes,
  ifnull((SELECT min(r.node) FROM {NODES} r WHERE r.vm = vm.id AND r.node <> vm.node), '') AS standby,
  {has_tag(STAY_TAG)} AS is_tagged,
  vm.doomed <> '' OR ifnull(f.generation, 0) < vm.generation OR {activity.has_work("vm.id", *activity.ALL_WORK)}
    OR (f.state = 'running' AND vm.power = 'off') OR vm.id IN ({TEMPORARY_VMS})
    OR vm.id IN (SELECT vm FROM drill_run UNION ALL SELECT vm FROM clone_target) AS is_busy,
  vm.id IN (SELECT vm FROM ({RETURNS})) AS returns,
  EXISTS ({_MOVES} AND m.state = 'started' AND o.state IS NOT 'failed'
    AND ifnull(o.finished_at_ms, m.at_ms) > ?2 - {DAY_MS}) AS was_balanced,
  EXISTS ({_MOVES} AND m.state = 'dropped' AND m.at_ms > ?2 - {HOUR_MS}) AS was_dropped,
  EXISTS ({_MIGRATIONS} AND o.state = 'done' AND o.actor_id <> '') AS was_moved_by_user,
  EXISTS ({_MIGRATIONS} AND o.state = 'failed') AS has_failed
FROM vm LEFT JOIN vm_found f ON f.vm = vm.id WHERE {{column}} = ?1 ORDER BY vm.name, vm.id"""


class Guest(Record, frozen=True, kw_only=True):
    """A VM, as balancing sees it. ``copied_bytes``: what a migration copies of its disks and snapshots."""

    id: str
    name: str
    node: str
    memory_bytes: int
    state: str
    huge_bytes: int
    dedicated_cpus: int
    copied_bytes: int
    standby: str
    is_tagged: bool
    is_busy: bool
    returns: bool
    was_balanced: bool
    was_dropped: bool
    was_moved_by_user: bool
    has_failed: bool

    @property
    def runs(self) -> bool:
        """Whether its node has last reported it as running."""
        return self.state == "running"

    @property
    def cost_bytes(self) -> int:
        """What its migration copies, with memory and disks at their full sizes."""
        return (self.memory_bytes if self.runs else 0) + self.copied_bytes

    def obstacle(self) -> Message | None:
        """Return why balancing does not move it now, or None."""
        is_busy = self.is_busy or self.state not in ("running", "stopped")
        reasons = (
            self.is_tagged and phrase("it has the tag {tag}", tag=STAY_TAG),
            self.was_balanced and phrase("balancing has moved it in the last 24 hours"),
            self.has_failed and phrase("a migration of it has failed in the last 24 hours"),
            self.was_dropped and phrase("its move was dropped in the last hour"),
            self.returns and phrase("it waits to return to its former node"),
            is_busy and phrase("it is paused, has crashed, or is busy with other work, such as a backup"),
        )
        return next((reason for reason in reasons if reason), None)

    def load_obstacle(self) -> Message | None:
        """Return why it moves only for a broken rule, or None."""
        return phrase("a user has moved it in the last 24 hours") if self.was_moved_by_user else None


def guests_on(db: Reader, node: str) -> list[Guest]:
    """Return the VMs of a node in the order of their names."""
    return db.load(Guest, _GUESTS.format(column="vm.node"), (node, db.log_time_ms))


def find_guest(db: Reader | Tx, vm: str) -> Guest | None:
    """Return the VM with this ID, or None."""
    return db.load_one(Guest, _GUESTS.format(column="vm.id"), (vm, db.log_time_ms))
