"""Prints lists and single objects for a person at a terminal: plain labels, units, and no empty values."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import IO, Any, Final

from girginosvm.cli.display import cells, labels
from girginosvm.cli.display.chosen_fields import NESTED_FIELDS, choose_fields
from girginosvm.cli.display.columns import NESTED_COLUMNS, TEXT_LISTS

# Values that are copied as a whole, so they stay in one line.
_UNBROKEN: Final = frozenset({"command", "key", "sentence", "ssh", "ssh_keys", "host_key"})
# Lists whose items have a line each.
_ONE_A_LINE: Final = frozenset({"recovery_codes", "ssh_keys", "vms_say"})
# Columns that are shown even if all rows have "no" or 0 in them.
_VERDICTS: Final = frozenset(
    {"connected", "reached", "reachable", "ok", "enabled", "quorum", "on_all_nodes", "number", "vms", "free", "used"}
)


def write_result(
    command: str, value: Any, out: IO[str], *, columns: Sequence[str] = (), are_selected: bool = False
) -> None:
    """Print the result of a command. ``are_selected`` says that the user has chosen the columns of a list."""
    if not isinstance(value, dict):
        out.write("" if value is None else cells.format_cell("", value) + "\n")
    elif "items" in value:
        rows = [cells.mark_row(row) for row in value["items"]]
        columns = list(columns or _with_id_last(cells.scalar_columns(rows)))
        if command == "vm list" and not are_selected and "project" not in columns:
            columns.insert(1, "project")
        _write_rows(rows, columns, out, are_selected=are_selected)
    elif command != "vm show" and {"desired", "nics"} <= value.keys():  # the preview of a change of a VM
        present = {name: item for name, item in value.items() if name not in ("placement", "operations")}
        write_result("vm show", present, out)
    else:
        write_fields(choose_fields(command, cells.mark_object(value)), out, command)


def write_fields(value: dict[str, Any], out: IO[str], command: str = "") -> None:
    """Print a line for each field that has a value, and below them the lists."""
    shown = {name: item for name, item in cells.flatten(value) if labels.is_worth_showing(name, item)}
    lines = {name: _lines(name, item) for name, item in shown.items() if not cells.is_row_list(item)}
    lines = {name: texts for name, texts in lines.items() if texts}
    width = max((len(labels.label(name)) + 1 for name in lines), default=0)
    for name, texts in lines.items():
        parts = [part for text in texts for part in cells.wrap_on_terminal(text, width + 1, name not in _UNBROKEN)]
        for n, part in enumerate(parts):
            out.write(f"{'' if n else labels.label(name) + ':':{width}} {part}".rstrip() + "\n")
    for name, rows in shown.items():
        if cells.is_row_list(rows):
            out.write("\n" if name == "items" else f"\n{labels.label(name)}:\n")
            _write_nested(command, name, rows, out)


def _lines(name: str, value: Any) -> list[str]:
    if isinstance(value, dict) and "detail" not in value:
        return labels.readable_parts(value)
    if isinstance(value, list):
        return (
            [cells.format_cell(name, item) for item in value] if name in _ONE_A_LINE else cells.field_lines(name, value)
        )
    return list(filter(None, [labels.readable(name, value)]))


def _write_nested(command: str, name: str, rows: list[dict[str, Any]], out: IO[str]) -> None:
    if name in TEXT_LISTS:
        cells.write_texts(rows, *TEXT_LISTS[name], out, True)
    elif rows[0].keys() == {"says"}:
        cells.write_texts(rows, (), "says", "", out, True)
    else:
        names = NESTED_FIELDS.get((command, name)) or NESTED_COLUMNS.get(name)
        _write_rows([_mark_nested(name, row) for row in rows], names or _with_id_last(rows[0]), out)


def _mark_nested(name: str, row: dict[str, Any]) -> Any:
    """Mark a row of an unreachable node. Such a node is still a member, so its state is not put into the past."""
    marked = cells.mark_row(row)
    return marked | {"state": "unreachable"} if name == "members" and marked.get("state") == "was member" else marked


def _write_rows(
    rows: list[dict[str, Any]], columns: Sequence[str], out: IO[str], *, are_selected: bool = False
) -> None:
    if not are_selected:
        columns = [name for name in columns if _has_values(name, rows)]
    if not columns:
        return
    from girginosvm.cli.display.terminal_table import write_table  # imports rich

    drop_first = ["actor_kind", "node", "kind"] if "actor_kind" in columns else []  # events: the text says it
    if "project" in columns and len({row.get("project") for row in rows}) == 1:
        drop_first += ["id", "image", "project"] if "name" in columns else ["project"]
    if "iommu_group" in columns:  # the address of a device means nothing without its node
        drop_first += ["iommu_group", "name", "hardware_id"]
    write_table(
        columns,
        [labels.label(name).upper() for name in columns],
        [[labels.readable(name, row.get(name)) for name in columns] for row in rows],
        out,
        may_drop=not are_selected,
        drop_first=drop_first,
    )


def _with_id_last(names: Iterable[str]) -> list[str]:
    return sorted(names, key=lambda name: name == "id")


def _has_values(name: str, rows: list[dict[str, Any]]) -> bool:
    values = (row[name] for row in rows if name in row)
    return any(labels.is_worth_showing(name, value) or name in _VERDICTS for value in values)
