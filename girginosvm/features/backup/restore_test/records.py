"""The results of restore tests as records, and the functions that load and store them."""

from __future__ import annotations

from typing import Final, Literal

from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL
from girginosvm.features.shared import activity
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

KIND: Final = "vm.restore-test"  # of the task and of its operation
# A scheduled test that has failed, was cancelled or could not begin is tried again after this time.
RETRY_MS: Final = 24 * 3_600_000
# The IDs of the VMs of restore tests, except those that are being deleted.
_TESTING_VMS: Final = activity.vms_with(activity.RESTORE_TEST)
# The same with the VMs of the acceptance test. They raise no alert, and no policy backs them up.
TEMPORARY_VMS: Final = f"{_TESTING_VMS} UNION ALL SELECT id FROM selftest_object"

# ``unconfirmed``: the guest runs, but it is not known to have a guest agent, and none has answered.
Result = Literal["passed", "unconfirmed", "failed"]


class StoredResult(Record, frozen=True, kw_only=True):
    """The last restore test of a backup."""

    backup: str
    node: str
    screenshot: str
    at_ms: int
    result: Result
    problem: str


def find_result(db: Database, backup: str) -> StoredResult | None:
    """Return the last restore test of a backup, or None."""
    return db.load_one(StoredResult, "SELECT * FROM restore_test WHERE backup = ?", (backup,))


def store_result(tx: Tx, backup: StoredBackup, row: StoredResult) -> None:
    """Record the end of a test, at the backup and for its VM."""
    values = row.backup, row.node, row.screenshot, row.at_ms, row.result, row.problem
    tx.execute("INSERT OR REPLACE INTO restore_test VALUES (?, ?, ?, ?, ?, ?)", values)
    tx.execute(
        "INSERT OR REPLACE INTO restore_test_status VALUES (?1, ?2, ?3, ?4, 0, ?4, ?5)",
        (backup.vm, backup.destination, backup.vm_name, row.at_ms, row.result),
    )


def store_attempt(tx: Tx, backup: StoredBackup, *, is_postponed: bool) -> None:
    """Record that a test has begun now, or could not begin."""
    tx.execute(
        "INSERT INTO restore_test_status (vm, destination, vm_name, attempted_ms, is_postponed) VALUES (?, ?, ?, ?, ?) "
        "ON CONFLICT DO UPDATE SET attempted_ms = excluded.attempted_ms, is_postponed = excluded.is_postponed",
        (backup.vm, backup.destination, backup.vm_name, tx.log_time_ms, int(is_postponed)),
    )


def had_agent(db: Database, backup: StoredBackup) -> bool:
    """Whether a guest agent has frozen the guest for this backup, or for the last one before the VM was off."""
    sql = (
        "SELECT consistency FROM vm_backup WHERE vm = ? AND taken_at_ms <= ? AND consistency <> 'stopped' "
        "ORDER BY taken_at_ms DESC, id LIMIT 1"
    )
    return bool(db.value(sql, (backup.vm, backup.taken_at_ms)) == "frozen")


def is_postponed(db: Database, backup: StoredBackup) -> bool:
    """Whether the last test of a backup's VM at its destination could not begin."""
    sql = "SELECT is_postponed FROM restore_test_status WHERE vm = ? AND destination = ?"
    return bool(db.value(sql, (backup.vm, backup.destination)))


def running_test(db: Database, backup: str) -> str:
    """Return the operation that tests a backup, or an empty text."""
    return db.value("SELECT min(operation) FROM vm_task WHERE kind = ? AND task ->> 'backup' = ?", (KIND, backup)) or ""


def is_any_running(db: Database) -> bool:
    """Whether a test runs on a reachable node."""
    sql = f"SELECT 1 FROM vm WHERE id IN ({_TESTING_VMS}) AND node NOT IN ({ABSENT_NODES_SQL}) LIMIT 1"
    return bool(db.value(sql))


def vms_with_failed_tests(db: Database) -> tuple[str, ...]:
    """Return the names of the first VMs whose last test at a destination has failed."""
    return _names(db, "result = 'failed'")


def vms_with_postponed_tests(reader: Reader) -> tuple[str, ...]:
    """Return the names of the first VMs whose scheduled test cannot begin. An older attempt is no longer scheduled."""
    return _names(reader, "is_postponed AND attempted_ms >= ?", reader.log_time_ms - 2 * RETRY_MS)


def _names(db: Database, condition: str, *values: int) -> tuple[str, ...]:
    sql = f"SELECT DISTINCT vm_name FROM restore_test_status WHERE {condition} ORDER BY vm_name LIMIT 20"
    return tuple(db.column(sql, values))
