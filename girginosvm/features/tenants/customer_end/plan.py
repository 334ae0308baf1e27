"""Finds what can be deleted next of a customer that is being ended, and what has to wait.

Each object is found through its own project or customer, never through its VM or its name: a VM that has changed
hands has backups and retained disks in the projects of both owners. Images are left to the operator, since
nothing records whose data they have. In all SQL here, ``?1`` is the customer's ID.
"""

from __future__ import annotations

from typing import Final, Literal, NamedTuple

import msgspec

from girginosvm.features.backup.deleted.records import load_rules
from girginosvm.features.backup.destination.records import find_destination
from girginosvm.state.records import Database, Record

Kind = Literal["vm", "backup", "disk", "vpc", "network"]
MAX_STEPS: Final = 100
RETRY_MS: Final = 15 * 60_000

OWN: Final = "project IN (SELECT name FROM project WHERE customer = ?1)"
_PROTECTED_VMS: Final = "(SELECT vm FROM vm_delete_protection)"
VM_IS_PROTECTED: Final = f"id IN {_PROTECTED_VMS}"
# The usage records know the former owners of a VM, and ``vm_owner`` knows the last one for longer than they do.
_MADE_FOR_CUSTOMER: Final = """(EXISTS (SELECT 1 FROM vm_owner w WHERE w.vm = x.vm AND w.customer = ?1
    AND w.since_ms <= x.taken_at_ms AND w.since_index <= x.created_index)
  OR EXISTS (SELECT 1 FROM usage_interval u WHERE u.object = x.vm AND u.customer = ?1
    AND u.from_ms < x.taken_at_ms AND x.taken_at_ms <= u.until_ms))"""
# Where only administrators may delete the backups of policies, an end deletes those that were made for this customer
# and can be brought back. ``?2`` is the result of ``undelayed_destinations``.
_NEEDS_ADMINISTRATOR: Final = f"""policy <> '' AND EXISTS (SELECT 1 FROM deletion_rules WHERE admin_only)
  AND (destination IN (SELECT value FROM json_each(?2)) OR NOT {_MADE_FOR_CUSTOMER})"""
# A condition for ``vm_backup x``. A protected VM keeps its backups, too.
BACKUP_IS_PROTECTED: Final = f"""(protected OR vm IN (SELECT id FROM vm WHERE {OWN} AND {VM_IS_PROTECTED})
  OR {_NEEDS_ADMINISTRATOR})"""
_FORMER_VMS: Final = "SELECT vm FROM vm_owner o WHERE customer = ?1 AND NOT EXISTS (SELECT 1 FROM vm WHERE id = o.vm)"
_DELETED_VMS: Final = f"""{_FORMER_VMS}
  UNION SELECT vm FROM vm_deletion d WHERE {OWN} AND NOT EXISTS (SELECT 1 FROM vm WHERE id = d.vm)"""
# The nodes that have yet to delete something. A copy of a deleted VM's disks may still become a retained disk.
_BUSY_NODES: Final = f"""SELECT node FROM vm WHERE {OWN} AND doomed <> ''
  UNION SELECT node FROM disk_kept WHERE {OWN} AND deleting
  UNION SELECT deleter FROM vm_backup WHERE {OWN} AND deleter <> ''
  UNION SELECT node FROM replica WHERE vm IN ({_DELETED_VMS})
  UNION SELECT node FROM replica_replaced WHERE vm IN ({_DELETED_VMS})
  UNION SELECT node FROM vm_leftover WHERE vm IN ({_DELETED_VMS})"""
_HAS_OBJECTS: Final = "SELECT " + " OR ".join(
    (
        *(f"EXISTS (SELECT 1 FROM {table} WHERE {OWN})" for table in ("vm", "vm_backup", "disk_kept", "network")),
        "EXISTS (SELECT 1 FROM image WHERE customer = ?1)",
    )
)
# ``?3`` says whether protected objects are deleted, and a deletion that has failed after ``?4`` is not repeated yet.
_HAS_NOT_FAILED: Final = """NOT EXISTS (SELECT 1 FROM operation o WHERE o.subject_id = x.id AND o.state = 'failed'
  AND o.kind IN ('vm.backup-delete', 'disk.delete') AND o.finished_at_ms > ?4)"""
# Without a purge, a VM with a disk outside the pools leaves retained disks. Those in pools are deleted next.
_CAN_PURGE: Final = "NOT EXISTS (SELECT 1 FROM vm_disk WHERE vm = x.id AND pool = '')"
_RIPE: Final[dict[Kind, str]] = {
    "vm": f"vm x WHERE {OWN} AND (doomed = '' OR doomed = 'keep' AND {_CAN_PURGE}) AND (?3 OR NOT {VM_IS_PROTECTED})",
    "backup": f"vm_backup x WHERE {OWN} AND deleter = '' AND (?3 OR NOT {BACKUP_IS_PROTECTED}) AND {_HAS_NOT_FAILED}",
    "disk": f"disk_kept x WHERE {OWN} AND NOT deleting AND pool <> '' AND {_HAS_NOT_FAILED} "
    "AND path NOT IN (SELECT path FROM snapshot_volume)",
    "vpc": f"network x WHERE {OWN} AND kind = 'vpc' AND NOT EXISTS (SELECT 1 FROM vm_nic WHERE network = x.id)",
    "network": f"network x WHERE {OWN} AND kind <> 'vpc' AND NOT EXISTS (SELECT 1 FROM vm WHERE {OWN})",
}


class Ending(Record, frozen=True, kw_only=True):
    """A customer that is being ended."""

    customer: str
    includes_protected: bool


class Step(NamedTuple):
    """An object whose deletion can be tried now. A network that is not a VPC is only taken from the customer."""

    kind: Kind
    id: str


def find_ending(db: Database, customer: str) -> Ending | None:
    """Return the row of a customer that is being ended, or None."""
    return db.load_one(Ending, "SELECT * FROM customer_end WHERE customer = ?", (customer,))


def undelayed_destinations(db: Database, customer: str, now_ms: int) -> str:
    """Return, as a JSON list, the destinations at which a deleted backup of a customer could not be brought back."""
    if load_rules(db).delay_ms(now_ms):
        return "[]"
    used = db.column(f"SELECT DISTINCT destination FROM vm_backup WHERE {OWN} ORDER BY destination", (customer,))
    undelayed = [each for each in used if (row := find_destination(db, each)) is None or row.settings.may_delete]
    return msgspec.json.encode(undelayed).decode()


def next_steps(db: Database, ending: Ending, now_ms: int) -> list[Step]:
    """Return the first steps of each kind, VMs first."""
    undelayed = undelayed_destinations(db, ending.customer, now_ms)
    values = (ending.customer, undelayed, ending.includes_protected, now_ms - RETRY_MS, MAX_STEPS)
    return [
        Step(kind, object_id)
        for kind, rows in _RIPE.items()
        for object_id in db.column(f"SELECT id FROM {rows} ORDER BY id LIMIT ?5", values)
    ]


def former_vms(db: Database, customer: str) -> list[str]:
    """Return the IDs of the VMs that were the customer's when they were deleted or lost."""
    return db.column(f"{_FORMER_VMS} ORDER BY vm", (customer,))


def busy_nodes(db: Database, customer: str) -> list[str]:
    """Return the IDs of the nodes that have yet to delete something of a customer."""
    return db.column(f"SELECT id FROM node WHERE id IN ({_BUSY_NODES}) ORDER BY id", (customer,))


def is_empty(db: Database, customer: str) -> bool:
    """Return whether a customer has no objects any more, and no node has a copy of its disks."""
    return not db.value(_HAS_OBJECTS, (customer,)) and not busy_nodes(db, customer)
