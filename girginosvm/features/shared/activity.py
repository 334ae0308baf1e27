"""Declares each kind of work on a VM, and answers what a VM is doing.

A feature asks here instead of reading the tables of the work. Released commands ask too, so a declaration must not
change: add another one. Below the feature level of its table, no VM has that work.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.state.records import Database


class Work(NamedTuple):
    """A VM has this work while ``table`` has a row for it that meets the SQL ``condition``."""

    table: str
    condition: str = "true"


# Something is done to the VM once, such as a snapshot or a restore.
TASK: Final = Work("vm_task")
IMPORT: Final = Work("vm_task", "kind = 'vm.import'")
RESTORE_TEST: Final = Work("vm_task", "kind = 'vm.restore-test'")
RESTORE: Final = Work("vm_task", "kind IN ('vm.restore', 'vm.restore-live')")
CLONE: Final = Work("vm_task", "kind = 'vm.clone'")
RECOVERY: Final = Work("vm_task", "kind IN ('vm.recover', 'vm.recover-live')")
# A restore or a recovery that has not yet got so far that the guest can start.
AWAITED_DISKS: Final = Work(
    "vm_task",
    "(kind IN ('vm.restore', 'vm.recover') "
    "OR kind IN ('vm.restore-live', 'vm.recover-live') AND NOT json_extract(task, '$.has_disks'))",
)
REVERT: Final = Work("vm_task", "kind = 'vm.revert'")
# The VM moves to another node, or its disks are copied on its own node.
MIGRATION: Final = Work("vm_migration")
CHANGE_OF_NODE: Final = Work("vm_migration", "source <> target")
# A backup of the VM waits for its turn, or runs. A move of the VM cancels it in both cases.
BACKUP: Final = Work("backup_run")
RUNNING_BACKUP: Final = Work("backup_run", "attempts > 0")

# The work that changes a VM or its disks. Nothing else may do that meanwhile.
CHANGES: Final = (TASK, MIGRATION)
ALL_WORK: Final = (*CHANGES, BACKUP)


def arrival(node: str, migration: Work = MIGRATION) -> Work:
    """Return the migrations whose target is the SQL expression ``node``, such as a parameter."""
    return Work(migration.table, f"{migration.condition} AND target = {node}")


def vms_with(*works: Work) -> str:
    """Return a query for the IDs of the VMs that have any of this work. Its column is ``vm``."""
    return " UNION ALL ".join(f"SELECT vm FROM {work.table} WHERE {work.condition}" for work in works)


def has_work(vm: str, *works: Work) -> str:
    """Return an SQL condition: the VM has any of this work. ``vm`` is a parameter, or a column with its table."""
    return "({})".format(" OR ".join(f"EXISTS ({vms_with(work)} AND {work.table}.vm = {vm})" for work in works))


def is_busy(db: Database, vm: str, *works: Work) -> bool:
    """Return whether the VM with this ID has any of this work."""
    return bool(db.value(f"SELECT {has_work('?1', *works)}", (vm,)))


def arriving_at(db: Database, node: str, migration: Work = MIGRATION) -> list[str]:
    """Return the IDs of the VMs with a migration whose target is this node, in order."""
    return db.column(f"{vms_with(arrival('?', migration))} ORDER BY vm", (node,))
