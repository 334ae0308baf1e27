"""Every table that refers to a VM, node, pool, image or network declares what becomes of its rows."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

import apsw
import pytest

from girginosvm.core.holdings import KINDS, LEFT_OUT, Block, Copy, Delete, Follow, Holding, Keep, Kind, Lose, Save
from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.features.registry import REGISTRY
from girginosvm.state.schema import BOOTSTRAP

# Words in the names of columns that refer to an object, besides the name of its kind.
SYNONYMS: dict[str, Kind] = {"source": "node", "target": "node", "standby": "node", "iso": "image"}
# Columns that have such a name, and no ID.
NO_REFERENCES = {
    ("center_certificate", "source"),
    ("image", "source"),
    ("image", "is_iso"),
    ("port_offer", "per_vm"),
    ("sign_in_source", "source"),
}


def create_tables(features: Iterable[Feature]) -> apsw.Connection:
    db = apsw.Connection(":memory:")
    db.execute(BOOTSTRAP)
    changes = [change for feature in features for change in feature.schema]
    for change in sorted(changes, key=lambda change: change.level):
        db.execute(change.sql)
    return db


def columns_of(db: apsw.Connection, table: str) -> list[str]:
    return [name for (name,) in db.execute("SELECT name FROM pragma_table_info(?)", (table,))]


def references(db: apsw.Connection) -> Iterator[tuple[str, str, Kind]]:
    """Yield table, column and kind for columns such as ``node``, ``order_node``, ``node_id`` and ``target``."""
    for (table,) in db.execute("SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name").fetchall():
        for column in columns_of(db, table):
            word = column.removesuffix("_id").rpartition("_")[2]
            kind = word if word in KINDS else SYNONYMS.get(word)
            if kind and (table, column) not in NO_REFERENCES:
                yield table, column, kind


def undeclared(features: tuple[Feature, ...]) -> list[str]:
    holdings = [holding for feature in features for holding in feature.holdings]
    declared = {(holding.table, kind) for holding in holdings for kind in KINDS if holding.rules(kind)}
    found = references(create_tables(features))
    return [f"{table}.{column}" for table, column, kind in found if (table, kind) not in declared]


@pytest.fixture(scope="module")
def tables() -> apsw.Connection:
    return create_tables(REGISTRY.features)


def test_every_reference_to_an_object_is_declared() -> None:
    assert undeclared(REGISTRY.features) == [], "add a Holding to the manifest: see girginosvm/core/holdings.py"


def test_table_without_declaration_is_found() -> None:
    schema = (SchemaChange(1, "CREATE TABLE note (vm TEXT, backup_pool TEXT, node_id TEXT, target TEXT, text TEXT)"),)
    feature = Feature(name="note", schema=schema, holdings=(Holding("note", vm=Keep()),))
    assert undeclared((*REGISTRY.features, feature)) == ["note.backup_pool", "note.node_id", "note.target"]


def test_each_table_is_declared_once_by_the_feature_that_creates_it() -> None:
    declared = [(feature, holding.table) for feature in REGISTRY.features for holding in feature.holdings]
    assert len({table for _, table in declared}) == len(declared)
    foreign = [
        table
        for feature, table in declared
        if not re.search(rf"CREATE TABLE {table} ", BOOTSTRAP + "".join(change.sql for change in feature.schema))
    ]
    assert foreign == ["vm_leftover", "vm_migration"]  # a released schema change of "vm" creates them for "migration"


@pytest.mark.parametrize("holding", REGISTRY.holdings, ids=lambda holding: holding.table)
def test_rules_fit_their_table(holding: Holding, tables: apsw.Connection) -> None:
    """A wrong name would otherwise show only when a user deletes something."""
    rules = [(kind, rule) for kind in KINDS for rule in holding.rules(kind)]
    of_vm = (getattr(holding.join, "wait", holding.join), holding.move, holding.customer_change)
    for kind, rule in (*rules, *(("vm", rule) for rule in of_vm)):
        if isinstance(rule, Block | Delete):
            selected = rule.named_by if isinstance(rule, Block) else "*"
            sql = f"SELECT {selected} FROM {holding.table} WHERE {rule.where or f'{kind} = ?1'}"
            assert tables.execute(sql, ("no such ID",)).fetchall() == []
    needed = {*holding.sealed, *(("vm", "node") if isinstance(holding.move, Follow) else ())}
    for rule in (holding.clone, holding.join):
        needed |= {"vm", *rule.reset} if isinstance(rule, Copy) else set()
    assert needed <= set(columns_of(tables, holding.table))


def test_rows_that_a_join_copies_have_only_references_that_it_translates(tables: apsw.Connection) -> None:
    """It finds the IDs of the other cluster for the columns ``node``, ``pool`` and ``network``, and for no others."""
    copied = {holding.table for holding in REGISTRY.holdings if isinstance(holding.join, Copy)}
    others = [(table, column) for table, column, kind in references(tables) if table in copied and column != kind]
    assert others == [("vm_migration", "source"), ("vm_migration", "target")]  # its ``store`` sets them


def test_rows_that_a_join_copies_have_only_texts_and_integers(tables: apsw.Connection) -> None:
    """``BroughtRow`` has no other values."""
    copied = [holding.table for holding in REGISTRY.holdings if isinstance(holding.join, Copy)]
    types = {kind for table in copied for (kind,) in tables.execute("SELECT type FROM pragma_table_info(?)", (table,))}
    assert types == {"TEXT", "INTEGER"}


def test_rows_of_a_vm_need_rules_for_clone_join_and_move() -> None:
    with pytest.raises(TypeError, match="they need: join, move"):
        Holding("note", vm=Delete(), node=Keep(), clone=LEFT_OUT)


def without_backup_rule(holdings: Iterable[Holding]) -> list[str]:
    return [holding.table for holding in holdings if holding.rules("vm") and holding.backup is None]


def test_every_table_of_a_vm_declares_what_a_backup_does_with_it() -> None:
    assert without_backup_rule(REGISTRY.holdings) == [], "add backup=Save(...), or LEFT_OUT if no user has set the rows"
    assert without_backup_rule([Holding("note", vm=Keep())]) == ["note"]


def without_customer_rule(holdings: Iterable[Holding]) -> list[str]:
    return [holding.table for holding in holdings if holding.rules("vm") and holding.customer_change is None]


def test_every_table_of_a_vm_declares_what_a_change_of_customer_does_with_it() -> None:
    advice = "add customer_change=Delete() for what a customer has written or was granted, or else Keep()"
    assert without_customer_rule(REGISTRY.holdings) == [], advice
    assert without_customer_rule([Holding("note", vm=Keep())]) == ["note"]


def test_saved_columns_exist_and_have_no_secret_and_no_id_of_this_cluster(tables: apsw.Connection) -> None:
    """The rows go into the list of backups in plain text, and into other clusters."""
    ids = {(table, column) for table, column, _ in references(tables)}
    for holding in REGISTRY.holdings:
        if isinstance(rule := holding.backup, Save | Lose):
            columns = rule.row.__struct_fields__ if isinstance(rule, Save) else ()
            tables.execute(f"SELECT {', '.join(('vm', *columns))} FROM {holding.table} WHERE {rule.where}")
            assert not [name for name in columns if name in holding.sealed or (holding.table, name) in ids]
