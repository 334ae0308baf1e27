"""The rows of ``vm_list`` follow every change of what they are made of."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import apsw
import pytest

from girginosvm import __version__
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.cluster.node.commands import ReportNode, ReportRelease
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.vm.queries import COLUMNS, ListVms
from girginosvm.features.vm.vm_list import refresh
from girginosvm.features.vm.vm_list.search import FIELDS
from girginosvm.state import sqlite
from girginosvm.state.reader import Reader
from tests.support.feature_engine import FACTS, NODE, Engine, copy_new_database
from tests.support.fleet import Fleet, outdated_vms, refresh_vm_list
from tests.unit.features.vm.vm.test_list_indexes import NAMES, add_vms

TABLES = (
    *("vm", "vm_found", "vm_disk", "vm_nic", "vm_option", "vm_restart", "vm_suspension", "vm_delete_protection"),
    *("lease", "lease6", "project", "customer", "node", "network", "image"),
)
# New values for the columns that cannot take just any.
VALUES = {"power": "'off'", "doomed": "'keep'", "options": """'{"plan": "other"}'"""}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[apsw.Connection]:
    path = tmp_path_factory.mktemp("fleet") / "state.db"
    copy_new_database(path)
    with contextlib.closing(sqlite.open_writer(path)) as db:
        Fleet(db, seed=1).fill(80, 3)
        yield db


def changes_of(db: apsw.Connection, table: str) -> Iterator[list[str]]:
    """Yield statements that delete and insert the rows of a table, and that change each of its columns."""
    yield [
        f"CREATE TEMP TABLE copy AS SELECT * FROM {table}",
        f"DELETE FROM {table}",
        f"INSERT INTO {table} SELECT * FROM copy",
    ]
    for name, kind in db.execute("SELECT name, type FROM pragma_table_info(?)", (table,)).fetchall():
        value = VALUES.get(name, f"{name} || 'x'" if kind == "TEXT" else f"3000000000 - {name}")
        yield [f"UPDATE OR IGNORE {table} SET {name} = {value}"]


@pytest.mark.parametrize("table", TABLES)
def test_rows_follow_each_change_of_a_table(fleet: apsw.Connection, table: str) -> None:
    assert fleet.execute(f"SELECT count(*) FROM {table}").get > 0
    for statements in changes_of(fleet, table):
        fleet.execute("BEGIN")
        try:
            for sql in statements:
                fleet.execute(sql)
                refresh_vm_list(fleet)
                assert outdated_vms(Reader(fleet)) == [], sql
        finally:
            fleet.execute("ROLLBACK")


def test_each_field_of_the_list_is_stored() -> None:
    assert FIELDS.columns.keys() == COLUMNS.keys()


def test_no_hook_that_may_change_vms_runs_after_the_refresh() -> None:
    assert [feature.name for feature in REGISTRY.features if feature.after_command][-1] == "vm_list"


def test_report_of_a_node_reads_its_vms_only_if_it_has_a_new_name(
    engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    add_vms(engine)
    read: list[str] = []
    compute_rows = refresh.compute_rows
    monkeypatch.setattr(refresh, "compute_rows", lambda db, vms: read.extend(vms) or compute_rows(db, vms))
    engine.run(ReportNode(node=NODE, name="h1", facts=FACTS))
    assert read == []
    engine.run(ReportNode(node=NODE, name="renamed", facts=FACTS))
    assert len(ListVms(filter="node=renamed").fetch(engine.reader).items) == len(read) == len(NAMES)


def test_pages_and_cursors_stay_the_same_when_the_level_is_raised() -> None:
    with contextlib.closing(Engine(level=2)) as engine:
        add_vms(engine)
        queries = [ListVms(sort=field, limit=3) for field in COLUMNS]
        queries += [ListVms(sort=query.sort, cursor=query.fetch(engine.reader).next) for query in queries]
        before = [query.fetch(engine.reader) for query in queries]
        engine.run(ReportRelease(node=NODE, release=__version__, level=3))
        steps = engine.machine.pending_schema_steps(3)
        engine.run(RaiseFeatureLevel(level=3, voters=(NODE,), reached=(NODE,), steps=steps))
        assert len(engine.rows("SELECT id FROM vm_list")) == len(NAMES)
        after = [query.fetch(engine.reader) for query in queries]
        assert [(page.items, page.next) for page in after] == [(page.items, page.next) for page in before]
