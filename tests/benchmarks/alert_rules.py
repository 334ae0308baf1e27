"""What the leader spends on the rules of alerts with 256 nodes and 100,000 VMs, while all is well and in an outage.

One VM with a backup and one with replicated disks are made by their commands. The others are copies of their rows.
"""

from __future__ import annotations

import contextlib
import time

import apsw
import msgspec

from girginosvm.features.monitoring.alert.evaluation import evaluate
from girginosvm.features.monitoring.alert.reconciler import AlertReconciler
from girginosvm.features.monitoring.alert.rules import RULES
from girginosvm.features.monitoring.alert.rules.rule import Situation
from girginosvm.state import sqlite
from tests.benchmarks.result_table import print_row
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST
from tests.support.policy_cluster import PolicyCluster
from tests.support.replica_records import create_members, protect, run_vm

NODE_COUNT = 256
VM_COUNT = 100_000
REPLICATED_COUNT = 20_000
BACKUPS_PER_VM = 7
_OUTAGE = """UPDATE vm_found SET state = 'crashed'; UPDATE replica_set SET protected = 0;
UPDATE backup_policy SET expected_ms = expected_ms + 86400000"""


def _copy(db: apsw.Connection, table: str, condition: str, count: int, **expressions: str) -> None:
    """Copy the rows that meet a condition. In the SQL expressions for columns, ``k`` is the number of the copy."""
    values = ", ".join(expressions.get(row[1], row[1]) for row in db.execute(f"PRAGMA table_info({table})").fetchall())
    numbers = f"WITH RECURSIVE c(k) AS (SELECT 1 UNION ALL SELECT k + 1 FROM c WHERE k < {count})"
    db.execute(f"{numbers} INSERT INTO {table} SELECT {values} FROM {table}, c WHERE {condition}")


def _fill(engine: Engine, db: apsw.Connection) -> None:
    create_members(engine)
    protect(engine, replicated := run_vm(engine, "replicated"))
    cluster = PolicyCluster(engine)
    plain = cluster.create_vm("plain", project="saved")
    cluster.set(projects=("saved",))
    cluster.wait_for_window()
    for _ in range(2):  # this node is not the first one, so it opens and closes the window late
        cluster.wait(60_000)
        cluster.work()
    cluster.wait(86_400_000 // 2)
    cluster.work()
    count, vm_id = VM_COUNT - REPLICATED_COUNT, "printf('%036d', k)"
    with db:
        for (trigger,) in db.execute("SELECT name FROM sqlite_schema WHERE type = 'trigger'").fetchall():
            db.execute(f"DROP TRIGGER {trigger}")  # some take quadratic time for so many rows
        db.execute("UPDATE node SET reported_at_ms = ?, memory_bytes = 1 << 50", (cluster.now_ms,))
        _copy(db, "node", f"id = '{FIRST}'", NODE_COUNT - 4, id="'node' || k", name="'node' || k")
        _copy(db, "pool_found", f"node = '{FIRST}'", NODE_COUNT - 4, node="'node' || k")
        node = f"'node' || (k % {NODE_COUNT - 4} + 1)"
        _copy(db, "vm", f"id = '{plain}'", count, id=vm_id, name="'plain' || k", node=node)
        for table in ("vm_found", "vm_disk"):
            _copy(db, table, f"vm = '{plain}'", count, vm=vm_id, path="path || k")
        owner = f"printf('%036d', k % {count} + 1)"
        _copy(db, "vm_backup", f"vm = '{plain}'", count * BACKUPS_PER_VM, id=vm_id, vm=owner, repository=owner)
        db.execute(
            "INSERT INTO repository_schedule SELECT DISTINCT destination, repository, '', 1 << 60, 1, 0, 0, 0 "
            "FROM vm_backup"
        )
        vm_id = "printf('r%035d', k)"
        _copy(db, "vm", f"id = '{replicated}'", REPLICATED_COUNT, id=vm_id, name="'replicated' || k")
        for table in ("vm_found", "vm_disk", "replica_set", "replica", "replica_found"):
            _copy(db, table, f"vm = '{replicated}'", REPLICATED_COUNT, vm=vm_id, path="path || k", port="10000 + k")


def _measure(engine: Engine, label: str) -> None:
    share = 0.0
    for rule in RULES.values():
        began = time.process_time()
        report = evaluate(Situation(engine.reader, engine.reader.log_time_ms, "cluster"), rule).report
        duration_ms = 1000 * (time.process_time() - began)
        share += duration_ms / 10 / (rule.interval_s or AlertReconciler.resync_s)
        note = f"every {rule.interval_s or AlertReconciler.resync_s:g} s"
        if report is not None:
            began = time.process_time()
            engine.run(report)
            size_kib, applied_ms = len(msgspec.msgpack.encode(report)) / 1024, 1000 * (time.process_time() - began)
            note += f"; a report of {size_kib:.0f} KiB is applied in {applied_ms:.0f} ms"
        if duration_ms >= 5 or report is not None:
            print_row(f"{label}: {rule.name}", f"{duration_ms:,.0f} ms", note)
    print_row(f"{label}: all rules", f"{share:.2f} % of a core", "on the leader")


def measure() -> None:
    """Print the processor time of each rule that takes 5 ms or more."""
    with contextlib.closing(Engine()) as engine, contextlib.closing(sqlite.open_writer(engine.path)) as db:
        _fill(engine, db)
        _measure(engine, "alerts, all is well")
        db.execute(_OUTAGE)
        db.execute("PRAGMA wal_checkpoint(truncate)").fetchall()
        _measure(engine, "alerts, every VM is down")
