"""Keeps what a lost VM needs to return with its disks in shared pools, which have outlasted its host."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Any

import msgspec

from girginosvm.core.fields import field
from girginosvm.state import row_copies
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx


class LostRow(Record, frozen=True, kw_only=True):
    """A row that a lost VM had."""

    vm: Annotated[str, field("ID of the VM.", max_length=36)]
    part: Annotated[str, field("Name of the table, or `spec` for the settings that a backup has.", max_length=64)]
    n: Annotated[int, field("Position among the VM's rows of that table.", ge=0)]
    content: Annotated[str, field("The values by column, in JSON. Secrets are encrypted.")]


def to_rows(vm: str, part: str, contents: Iterable[object]) -> list[LostRow]:
    """Return rows of one table in the form in which they are kept."""
    texts = (msgspec.json.encode(content, order="deterministic").decode() for content in contents)
    return [LostRow(vm=vm, part=part, n=n, content=text) for n, text in enumerate(texts)]


def keep(tx: Tx, rows: Iterable[LostRow]) -> None:
    """Keep rows until their VM is back, or their project is deleted."""
    for row in rows:
        values = (row.vm, row.part, row.n, row.content, tx.index)
        tx.execute("INSERT OR REPLACE INTO lost_row VALUES (?, ?, ?, ?, ?)", values)


def kept(db: Database, vm: str, part: str) -> list[dict[str, Any]]:
    """Return the rows that a lost VM had in a table."""
    texts = db.column("SELECT content FROM lost_row WHERE vm = ? AND part = ? ORDER BY n", (vm, part))
    return [msgspec.json.decode(text) for text in texts]


def store(tx: Tx, vm: str, table: str, node: str) -> None:
    """Give a VM that is back on this node the rows that it had in a table. A ``created_index`` of 0 stays."""
    for row in kept(tx, vm, table):
        row_copies.insert_row(tx, table, row | {"node": node, "created_index": row.get("created_index") and tx.index})
