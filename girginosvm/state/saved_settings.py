"""Reads the settings of VMs that the features have declared for backups (``core.holdings``), and stores them again."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final

import msgspec

from girginosvm.core.holdings import Holding, Lose, Save
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

# So many rows of one table are kept for a VM, to fit into a log entry. One more shows that it had others.
MAX_ROWS: Final = 500

SavedRow = dict[str, str | Annotated[int, msgspec.Meta(ge=0, lt=2**62)]]
# The rows of one VM by the name of their table. A table with the rule ``Lose`` has one empty row.
Settings = dict[str, Annotated[list[SavedRow], msgspec.Meta(max_length=MAX_ROWS + 1)]]


def read_settings(db: Database, holdings: Iterable[Holding], vms: str, *values: str) -> dict[str, Settings]:
    """Return the settings of the VMs whose IDs the query ``vms`` selects. A VM without any is left out."""
    found: dict[str, Settings] = {}
    for holding in holdings:
        rule = holding.backup
        if isinstance(rule, Save | Lose) and db.has_table(holding.table):
            names = rule.row.__struct_fields__ if isinstance(rule, Save) else ()
            columns = ", ".join(("vm", *names))
            sql = f"SELECT DISTINCT {columns} FROM {holding.table} WHERE vm IN ({vms}) AND ({rule.where})"
            for row in db.all(f"{sql} ORDER BY {columns}", values):
                rows = found.setdefault(row.pop("vm"), {}).setdefault(holding.table, [])
                if len(rows) <= MAX_ROWS:
                    rows.append(row)
    return found


def store_settings(tx: Tx, vm: str, settings: Settings) -> list[Message]:
    """Give settings to a VM that has its interfaces. Returns remarks that name what it has not got."""
    rules = {holding.table: holding.backup for holding in tx.holdings}
    remarks = []
    for table, rows in sorted(settings.items()):
        rule = rules.get(table)
        if isinstance(rule, Lose):
            remarks.append(rule.remark)
        elif isinstance(rule, Save) and (saved := _checked_rows(rule, rows)) is not None:
            remarks += [remark for row in saved[:MAX_ROWS] if (remark := rule.store(tx, vm, row))]
            if len(saved) > MAX_ROWS:
                text = phrase("it has only the first {count} of its settings in {table}", count=MAX_ROWS, table=table)
                remarks.append(text)
        else:
            remarks.append(phrase("it lacks its settings in {table}, which this release cannot read", table=table))
    return remarks


def _checked_rows(rule: Save, rows: list[SavedRow]) -> list[msgspec.Struct] | None:
    try:
        return [msgspec.convert(row, rule.row, strict=False) for row in rows]
    except msgspec.ValidationError:
        return None
