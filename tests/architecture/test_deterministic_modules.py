"""Code that runs on every replica is deterministic: checks of the features' syntax trees and of their real tables."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import apsw
import pytest

from girginosvm.features.registry import REGISTRY
from girginosvm.state.schema_changes import SchemaChanges

FEATURES = Path(__file__).parents[2] / "girginosvm/features"
# These run on one node only, because they use the host or its clock. A common name comes with its directory.
SINGLE_NODE_FILES = (
    "acme_client.py",
    "address_waits.py",
    "attempt.py",
    "bookings.py",
    "bundles.py",
    "catch_up.py",
    "changer.py",
    "reach.py",
    "device_layout.py",
    "preparation.py",
    "probe.py",
    "tester.py",
    "network_work.py",
    "channel_process.py",
    "closed_interfaces.py",
    "desired_tunnels.py",
    "faults.py",
    "this_host.py",
    "connection.py",
    "destination/contacts.py",
    "copying.py",
    "guest/access.py",
    "waves.py",
    "daily.py",
    "disk_copies.py",
    "downloads.py",
    "pieces.py",
    "lease_watch.py",
    "link_steps.py",
    "live_pull.py",
    "node_part.py",
    "step_runner.py",
    "vm_steps.py",
    "local_files.py",
    *(f"lun_pool/{name}.py" for name in ("creation", "listing", "path_watch", "preconditions", "steps")),
    "examine_adopted.py",
    "fencing.py",
    "file_users.py",
    "firmware.py",
    "handlers.py",
    "zone_data.py",
    "host_power.py",
    "early_download.py",
    "comparison.py",
    "host_slots.py",
    "host_state.py",
    "inquiry.py",
    "json_client.py",
    "kept_credentials.py",
    "kvm.py",
    "services.py",
    "ldap.py",
    "ldapsearch.py",
    "load_watcher.py",
    "local_pools.py",
    "pool_encryption/unlocking.py",
    "log_lines.py",
    "loss_reports.py",
    "mail.py",
    "mirror.py",
    "monitor.py",
    "mover.py",
    "oidc.py",
    "oidc_check.py",
    "old_guests.py",
    "open_backups.py",
    "periods.py",
    "observation.py",
    "quorum_watch.py",
    "recorder.py",
    "start_checks.py",
    "raw_disks.py",
    "readiness.py",
    "reconciler.py",
    "recovery_codes.py",
    "other_nodes.py",
    "outcome.py",
    "own_takeovers.py",
    "reporting.py",
    "scratch.py",
    "screenshots.py",
    "seed_checks.py",
    "sender.py",
    "snapshot_transfer.py",
    "source.py",
    "stages.py",
    "target.py",
    "waits.py",
    "webhook.py",
    "leftovers.py",
    "serial_log.py",
    "offline_transfer.py",
    "serial_log_transfer.py",
    "log_rotation.py",
    "own_entry.py",
    "plan_runner.py",
    "start_gate.py",
    "step_executor.py",
    "vm_reporter.py",
    "history_files.py",
    "sampler.py",
    "shared_serial.py",
    "shared_state.py",
    "task_executor.py",
    "totp.py",
    "survey.py",
    "watch.py",
    "trial.py",
    "trial_boot.py",
    "trial_leftovers.py",
    "trial_network.py",
    "trial_vm.py",
    "package_choice.py",
    "upgrade.py",
    "user_data.py",
    "takeover_files.py",
    "host_network/service.py",
    "lun_access/access.py",
    "lun_access/admission.py",
    "lun_access/claim.py",
    "lun_access/node_log.py",
    "lun_access/pool_work.py",
    "lun_access/turns.py",
    "lun_access/volumes.py",
    "network_change/notes.py",
)
# In a package with several features, the name of a module begins with that of its feature.
SINGLE_NODE_SUFFIXES = ("_handlers.py", "_reconciler.py")
FILES = sorted(
    file
    for file in FEATURES.glob("*/*/**/*.py")
    if {file.name, f"{file.parent.name}/{file.name}"}.isdisjoint(SINGLE_NODE_FILES)
    and not file.name.endswith(SINGLE_NODE_SUFFIXES)
)
NONDETERMINISTIC_MODULES = {
    "time",
    "datetime",
    "random",
    "secrets",
    "uuid",
    "os",
    "sys",
    "platform",
    "pathlib",
    "asyncio",
    "threading",
    "socket",
    "subprocess",
    "girginosvm.hypervisor",
    "girginosvm.http",
    "girginosvm.daemon",
    "girginosvm.raft",
    "girginosvm.core.clock",
    "girginosvm.core.settings",
    "girginosvm.core.host.platform.host_platform",
    "girginosvm.core.host.platform.host_names",
    "girginosvm.core.storage.shared.key_not_stored",  # it names the services of this host
}
# Functions whose result depends on the order of their argument.
ORDER_DEPENDENT_FUNCTIONS = {"list", "tuple", "enumerate", "iter", "next", "map", "zip", "join", "encode"}
QUERY_METHODS = {
    "all": "all",
    "load": "all",
    "column": "all",
    "mapping": "all",
    "one": "one",
    "load_one": "one",
    "value": "one",
}
# Queries with one row for any table, or with the same result in any order of rows.
UNAMBIGUOUS_QUERY = re.compile(
    r"SELECT (1|count\(\*\)|min\(|max\(|sum\(|ifnull\(sum\()[^,]*(,[^,]*(sum|min|max)\()*", re.S
)


def imports(source: str) -> Iterator[str]:
    """Yield the names of all imported modules and members, as ``a.b``."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield node.module or ""
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def nondeterministic_imports(source: str) -> list[str]:
    """Return the imports of modules whose results differ between replicas."""
    return sorted(
        {
            name
            for name in imports(source)
            for module in NONDETERMINISTIC_MODULES
            if name == module or name.startswith(module + ".")
        }
    )


def is_set(node: ast.AST) -> bool:
    """Return whether the expression is recognizable as a set."""
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Name):
        return node.func.id in ("set", "frozenset")
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.BitOr | ast.BitAnd | ast.Sub | ast.BitXor):
        return is_set(node.left) or is_set(node.right)
    return isinstance(node, ast.Set | ast.SetComp)


def set_iterations(source: str) -> list[int]:
    """Return the lines that iterate over a set, whose order differs between processes."""
    lines = []
    for node in ast.walk(ast.parse(source)):
        iterated: list[ast.AST] = []
        if isinstance(node, ast.For | ast.comprehension):
            iterated = [node.iter]
        elif isinstance(node, ast.Call):
            name = node.func.id if isinstance(node.func, ast.Name) else getattr(node.func, "attr", "")
            iterated = list(node.args) if name in ORDER_DEPENDENT_FUNCTIONS else []
        elif isinstance(node, ast.Starred):
            iterated = [node.value]
        lines += [expression.lineno for expression in iterated if is_set(expression)]
    return lines


def queries(source: str) -> Iterator[tuple[str, str]]:
    """Yield (method, SQL) for each query of ``tx``. The method is ``one`` if only the first row is used."""
    for node in ast.walk(ast.parse(source)):
        if not (isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.args):
            continue
        if node.func.attr in QUERY_METHODS and ast.unparse(node.func.value) == "tx":
            first = node.args[node.func.attr.startswith("load")]
            assert isinstance(first, ast.Constant), f"line {node.lineno}: SQL that this test cannot read"
            yield QUERY_METHODS[node.func.attr], str(first.value)


@pytest.fixture(scope="module")
def tables() -> apsw.Connection:
    db = apsw.Connection(":memory:")
    schema = SchemaChanges(REGISTRY.features)
    schema.initialize(db, "arch", REGISTRY.level)
    schema.run(db, schema.pending(db, REGISTRY.level))
    return db


def unique_keys(db: apsw.Connection, table: str) -> list[set[str]]:
    """Return the columns of each unique key of the table."""
    columns = list(db.execute("SELECT name, pk FROM pragma_table_info(?)", (table,)))
    indexes = db.execute('SELECT name FROM pragma_index_list(?) WHERE "unique" AND NOT partial', (table,)).fetchall()
    keys = [{name for name, pk in columns if pk}]
    for (index,) in indexes:
        keys.append({name for (name,) in db.execute("SELECT name FROM pragma_index_info(?)", (index,))})
    return keys


def is_deterministic(db: apsw.Connection, method: str, sql: str) -> bool:
    """Return whether rows and their order are unambiguous: WHERE and ORDER BY together contain a unique key."""
    if method == "one" and UNAMBIGUOUS_QUERY.match(sql):
        return True
    table = re.search(r"FROM (\w+)", sql)
    assert table is not None, sql
    where, _, order = sql.partition(" ORDER BY ")
    compared = set(re.findall(r"(\w+) = \?", "" if " OR " in where else where.partition(" WHERE ")[2]))
    sorted_by = set(re.findall(r"(\w+)(?: DESC| ASC)?(?:,|$| LIMIT)", order))
    return any(key and key <= compared | sorted_by for key in unique_keys(db, table[1]))


@pytest.mark.parametrize("file", FILES, ids=lambda file: f"{file.parent.name}/{file.name}")
def test_deterministic_modules_import_no_clock_or_host(file: Path) -> None:
    assert nondeterministic_imports(file.read_text(encoding="utf-8")) == []


@pytest.mark.parametrize("file", FILES, ids=lambda file: f"{file.parent.name}/{file.name}")
def test_deterministic_modules_iterate_over_no_set(file: Path) -> None:
    assert set_iterations(file.read_text(encoding="utf-8")) == []


@pytest.mark.parametrize("file", FILES, ids=lambda file: f"{file.parent.name}/{file.name}")
def test_queries_of_commands_are_ordered_by_unique_key(file: Path, tables: apsw.Connection) -> None:
    ambiguous = [
        sql for method, sql in queries(file.read_text(encoding="utf-8")) if not is_deterministic(tables, method, sql)
    ]
    assert ambiguous == []


def test_tables_are_strict_without_floats(tables: apsw.Connection) -> None:
    """Without STRICT a column accepts values of any type. The last digits of a REAL depend on the processor."""
    not_strict = tables.execute("SELECT name FROM pragma_table_list WHERE schema = 'main' AND NOT strict")
    assert [name for (name,) in not_strict if not name.startswith("sqlite_")] == []
    sql = "SELECT t.name, c.name, c.type FROM sqlite_schema t JOIN pragma_table_info(t.name) c WHERE t.type = 'table'"
    rows = tables.execute(sql).fetchall()
    assert [row for row in rows if row[2] not in ("INTEGER", "TEXT", "BLOB")] == []
    assert len(rows) > 100


def test_checks_detect_violations(tables: apsw.Connection) -> None:
    assert (
        nondeterministic_imports(
            "import time\nfrom os import path\nfrom girginosvm.hypervisor import ports\nimport timeless"
        )
        != []
    )
    assert len(nondeterministic_imports("import time\nfrom girginosvm.hypervisor import ports")) == 3
    assert set_iterations("for x in {1}: pass\ny = tuple(set(z))\nz = [a for a in set(b) | c]\nf(*{1})") == [1, 2, 3, 4]
    assert set_iterations("for x in sorted({1}): pass\nlen(set(z))") == []
    assert not is_deterministic(tables, "all", "SELECT * FROM vm ORDER BY name")
    assert not is_deterministic(tables, "one", "SELECT * FROM network WHERE name = ? OR bridge = ?")
    assert not is_deterministic(tables, "all", "SELECT * FROM vm_disk WHERE vm = ?")
    assert is_deterministic(tables, "all", "SELECT * FROM vm_disk WHERE vm = ? ORDER BY n")
    assert is_deterministic(tables, "all", "SELECT * FROM vm ORDER BY project, name DESC")
