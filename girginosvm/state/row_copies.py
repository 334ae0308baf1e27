"""Copies the rows of a VM as the features have declared it (``core.holdings``): for a clone, and for a join."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Annotated, Final

import apsw
import msgspec

from girginosvm.core.errors import Invalid, NotFound
from girginosvm.core.fields import field
from girginosvm.core.holdings import Block, Copy, Holding, Value
from girginosvm.core.texts.phrases import phrase
from girginosvm.state import removals
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx

# The cluster sets these columns itself, whatever a joining node sends.
_SET_BY_CLUSTER: Final = ("vm", "node", "pool", "network", "created_index")


class BroughtRow(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A row of a VM whose node joins the cluster."""

    table: Annotated[str, field("Name of the table.", max_length=64)]
    values: Annotated[dict[str, Value], field("Values by column.")] = {}
    secrets: Annotated[dict[str, str], field("Values of the columns that are stored encrypted.", secret="seal")] = {}
    pool: Annotated[str, field("Name of the storage pool that the row needs.", max_length=63)] = ""
    network: Annotated[str, field("Name of the network that the row needs.", max_length=63)] = ""


def clone_rows(tx: Tx, source: str, clone: str) -> None:
    """Copy the rows of a VM for its clone, which is on the same node."""
    originals = [
        (holding.table, rule, row)
        for holding, rule in _copied_tables(tx, tx.holdings, lambda holding: holding.clone)
        for row in rows_of(tx, holding.table, source, rule.where)
    ]
    new_ids = {row["id"]: tx.new_id() for _, _, row in originals if "id" in row}
    for table, rule, row in originals:
        copy = {name: new_ids.get(value, value) for name, value in row.items()}
        _store(tx, table, rule, copy | {"vm": clone, "created_index": tx.index})


def join_obstacles(reader: Reader, holdings: Iterable[Holding], node: str) -> Iterator[removals.Obstacle]:
    """Yield the reasons for which the VMs of a node cannot be brought into another cluster now."""
    for holding in holdings:
        rule = holding.join.wait if isinstance(holding.join, Copy) else holding.join
        if isinstance(rule, Block) and removals.applies(reader, holding.table, rule.level):
            condition = rule.where or "vm IN (SELECT id FROM vm WHERE node = ?1)"
            if obstacle := removals.check(reader, holding.table, rule, condition, "node", node):
                yield obstacle


def work_tables(holdings: Iterable[Holding]) -> frozenset[str]:
    """Return the tables whose rows in a join are work in progress."""
    return frozenset(holding.table for holding in holdings if isinstance(holding.join, Copy) and holding.join.wait)


def rows_to_bring(
    reader: Reader, holdings: Iterable[Holding], vm: str, decrypt: Callable[[str], str]
) -> tuple[BroughtRow, ...]:
    """Return the rows of a VM for another cluster. Their secrets are in plain text."""
    return tuple(
        BroughtRow(
            table=holding.table,
            values={name: row[name] for name in row if name not in (*_SET_BY_CLUSTER, *holding.sealed, *rule.reset)},
            secrets={name: decrypt(row[name]) for name in holding.sealed if row.get(name) is not None},
            pool=reader.value("SELECT name FROM pool WHERE id = ?", (row.get("pool"),)) or "",
            network=reader.value("SELECT name FROM network WHERE id = ?", (row.get("network"),)) or "",
        )
        for holding, rule in _copied_tables(reader, holdings, lambda holding: holding.join)
        for row in rows_of(reader, holding.table, vm, rule.where)
    )


def insert_brought_rows(tx: Tx, vm: str, node: str, rows: Sequence[BroughtRow]) -> None:
    """Insert the rows that a node has brought for its VM. Raises Invalid ``body-invalid`` if one does not fit.

    Only tables that are declared for a join are written, and only columns that they have at the cluster's level. The
    rest is dropped and not refused, since it may come from a newer release, whose VM would otherwise stay outside.
    """
    for holding, rule in _copied_tables(tx, tx.holdings, lambda holding: holding.join):
        for row in (row for row in rows if row.table == holding.table):
            sent = {name: value for name, value in row.values.items() if name not in holding.sealed}
            sent |= {name: value for name, value in row.secrets.items() if name in holding.sealed}
            sent |= {"vm": vm, "node": node, "pool": pool_id(tx, row.pool), "network": network_id(tx, row.network)}
            try:
                _store(tx, holding.table, rule, sent | {"created_index": tx.index})
            except (apsw.ConstraintError, apsw.MismatchError) as error:
                raise Invalid(
                    "body-invalid", phrase("a row does not fit the table {table}", table=row.table)
                ) from error


def pool_id(tx: Tx, name: str) -> str:
    """Return this cluster's ID of a pool, or nothing for no name. Raises NotFound ``pool-missing``."""
    found = tx.value("SELECT id FROM pool WHERE name = ?", (name,)) if name else ""
    if found is None:
        raise NotFound("pool-missing", phrase("there is no storage pool {name}", name=name))
    return str(found)


def network_id(tx: Tx, name: str) -> str:
    """Return this cluster's ID of a network, or nothing for no name. Raises NotFound ``network-missing``."""
    found = tx.value("SELECT id FROM network WHERE name = ?", (name,)) if name else ""
    if found is None:
        raise NotFound("network-missing", phrase("there is no network {name}", name=name))
    return str(found)


def _copied_tables(
    db: Reader | Tx, holdings: Iterable[Holding], rule_of: Callable[[Holding], object]
) -> Iterator[tuple[Holding, Copy]]:
    for holding in holdings:
        if isinstance(rule := rule_of(holding), Copy) and removals.applies(db, holding.table, rule.level):
            yield holding, rule


def rows_of(db: Reader | Tx, table: str, vm: str, condition: str = "true") -> list[Row]:
    """Return the rows of a VM in a table, sorted by all columns, which is the same order on every node."""
    positions = ", ".join(str(n + 1) for n in range(len(db.column_names(table))))
    return db.all(f"SELECT * FROM {table} WHERE vm = ? AND ({condition}) ORDER BY {positions}", (vm,))


def insert_row(tx: Tx, table: str, values: Row) -> None:
    """Insert a row with those of the values for which the table has a column."""
    _store(tx, table, Copy(), values)


def _store(tx: Tx, table: str, rule: Copy, values: Row) -> None:
    """Write a row with those of the values for which the table has a column."""
    values = {**values, **rule.reset}
    row = {name: values[name] for name in tx.column_names(table) if name in values}
    if rule.store is None:
        tx.insert(table, **row)
    else:
        rule.store(tx, row)
