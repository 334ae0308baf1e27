"""Prints results as table, JSON, YAML or CSV. Control characters from a server never reach a terminal."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import IO, TYPE_CHECKING, Any, Final

from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.columns import COLUMNS, add_vm_columns
from girginosvm.cli.display.notes import result_notes, result_warnings
from girginosvm.cli.errors import CliError
from girginosvm.core.parsing.units import GIB, MIB, format_size

if TYPE_CHECKING:
    from girginosvm.core.texts.problem_pages import ProblemPage

FORMATS: Final = ("table", "json", "yaml", "csv")
# C0, DEL, C1, and characters that reorder or hide text (bidi controls, zero-width characters, separators).
_CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]")
# Text that needs no quotes in YAML: it begins with a letter or /, and has no characters with a meaning.
_YAML_PLAIN: Final = re.compile(r"[A-Za-z/][A-Za-z0-9_./@+-]*(?: [A-Za-z0-9_./@+-]+)*")
_YAML_KEYWORDS: Final = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})
_FORMULA_PREFIXES: Final = ("=", "+", "-", "@", "\t", "\r")
_UNITS: Final = (("_mb", MIB), ("_gb", GIB), ("_bytes", 1))
# Kinds of operations whose released names differ from the command.
KIND_TITLES: Final = {"vm.destroy": "vm.delete"}
# Fields whose released names would mislead as titles.
_TITLES: Final = {"memory_used_mb": "memory_provisioned"}
# Times whose 0 means never, and not at once. Their options call that `off`.
_OFF_AT_ZERO: Final = ("dead_after_ms", "replace_after_s")
# Nested lists of texts that do not fit into a table: the columns before the text, the text, and the line below it.
_TEXT_LISTS: Final[dict[str, tuple[tuple[str, ...], str, str]]] = {
    "checks": (("state", "name"), "says", "next"),
    "parts": (("state", "node"), "says", "next"),
    "by_hand": ((), "command", "what"),
}
# The columns of nested lists.
_NESTED_COLUMNS: Final = {
    "cables": COLUMNS["dcim cable list"],
    "device_list": ("unit", "height", "face", "name", "kind", "node", "state", "model"),
    "lost_devices": ("name", "rack", "node", "loss"),
    "rack_list": ("name", "room", "row", "units", "free_units", "devices", "nodes"),
    "outcomes": ("vm", "node", "outcome", "detail"),
    "operations": ("kind", "state", "step", "created_at", "finished_at", "problem", "id"),
}


class Console:
    """Prints results on stdout and messages on stderr."""

    def __init__(self, prog: str, stdout: IO[str], stderr: IO[str]) -> None:
        self.prog = prog
        self.stdout = stdout
        self.stderr = stderr
        self.stdout_is_tty = stdout.isatty()
        self.stderr_is_tty = stderr.isatty()

    def print_message(self, line: str) -> None:
        """Print a line on stderr."""
        self.stderr.write(escape_control_characters(line) + "\n")

    def print_error(self, error: CliError, name: str = "") -> None:
        """Print an error on stderr, with the name of the object if the command has several."""
        first, *others = error.format()
        self.print_message(f"{self.prog}: {name}: {first}" if name else f"{self.prog}: {first}")
        for line in others:
            self.print_message(line)

    def print_line(self, line: str) -> None:
        """Print a line on stdout."""
        self.stdout.write(escape_control_characters(line) + "\n")
        self.stdout.flush()

    def print_result(self, value: Any, invocation: Invocation) -> None:
        """Print the result of a command in the requested format, with the columns of ``--fields`` if given."""
        is_paged = invocation.command.get("paged")
        columns = [name.strip() for name in str(invocation.values.get("fields", "")).split(",") if name.strip()]
        columns = columns if is_paged else []
        are_selected = bool(columns)
        if not columns and invocation.is_table and isinstance(value, dict) and "items" in value:
            defaults = COLUMNS.get(invocation.command["name"], ())
            columns = [name for name in defaults if not value["items"] or name in value["items"][0]]
            if invocation.command["name"] == "vm list":
                columns = add_vm_columns(columns, value["items"])
            if not value["items"] and not columns:  # without a heading, an empty output could mean an error
                self.print_message("No entries.")
        if invocation.is_table and invocation.command["name"] == "fw show":  # the table of all rules includes it
            value = {name: item for name, item in value.items() if name != "policy"}
        if invocation.is_table and invocation.command["name"] == "user totp enable":  # a terminal shows no image
            value = {name: item for name, item in value.items() if name != "qr_code"}
        form = invocation.options._format or "table"
        is_update = invocation.is_table and invocation.command["name"].startswith("update ") and "level" in value
        write(
            _shorten_update(value) if is_update else value,
            form,
            self.stdout,
            columns=columns,
            terminal=self.stdout_is_tty,
            may_drop=not are_selected,
        )
        notes = result_notes(invocation.command["name"], value) if invocation.is_table else []
        for note in (*notes, *result_warnings(invocation.command["name"], value)):
            self.stdout.flush()
            for line in ("", *wrap_on_terminal(note, 0, self.stderr_is_tty)):
                self.print_message(line)


def _shorten_update(status: dict[str, Any]) -> dict[str, Any]:
    """Leave out of the status of an update what only programs need."""
    nodes = [
        {name: node[name] for name in ("name", "release", "reachable", "state", "step")} for node in status["nodes"]
    ]
    hidden = ("id", "sha256", "can_roll_back")
    return {name: item for name, item in status.items() if name not in hidden and item is not False} | {"nodes": nodes}


def escape_control_characters(text: str) -> str:
    """Replace control characters by their escape sequences (``\\x1b``, ``\\u202e``)."""
    return _CONTROL_CHARACTER.sub(lambda match: ascii(match[0])[1:-1], text)


def write(
    value: Any,
    form: str,
    out: IO[str],
    *,
    columns: Sequence[str] = (),
    terminal: bool = False,
    may_drop: bool = True,
    with_titles: bool = True,
) -> None:
    """Print a value: rows if it has ``items``, otherwise one line for each field. ``with_titles`` is for CSV.

    On a narrow terminal, tables lose columns if they may.
    """
    rows = value.get("items") if isinstance(value, dict) and "items" in value else None
    if form == "json":
        out.write(_json(rows if rows is not None else value, terminal, ascii_only=not _is_unicode(out)) + "\n")
    elif form == "yaml":
        out.write("".join(line + "\n" for line in _yaml(rows if rows is not None else value)))
    elif form == "csv":
        _csv(rows if rows is not None else [value], columns, out, terminal, with_titles=with_titles)
    elif rows is not None:
        rows = [_format_quota(_mark_later_size(_mark_stale(_mark_stale_copy(row)))) for row in rows]
        _table(rows, columns or _scalar_columns(rows), out, terminal, may_drop=may_drop)
    else:
        _write_fields(_drop_message_parts(_mark_later_size(_mark_stale(value))), out, terminal)


# Keys of a message: its text, and the code and values from which the text was formatted.
_MESSAGE_KEYS: Final = ({"says", "code", "values"}, {"text", "word", "values"})


def _drop_message_parts(value: Any) -> Any:
    """Remove the codes and values of messages, which only programs need beside the text."""
    if isinstance(value, list):
        return [_drop_message_parts(item) for item in value]
    if not isinstance(value, dict):
        return value
    dropped = {key for keys in _MESSAGE_KEYS if keys <= value.keys() for key in keys - {"says", "text"}}
    return {
        key: _drop_message_parts(item)
        for key, item in value.items()
        if key not in dropped and key != "said" and not key.endswith("_said")
    }


def _mark_stale(value: Any) -> Any:
    """Mark the state of a VM as past if its node is unreachable, and show "now" for a node that is reachable.

    A VM that will be deleted when its node is back is shown as such.
    """
    if not isinstance(value, dict) or "heard" not in value:
        return value
    pending = value.get("pending") or {}
    if value.get("state") == "destroying" or pending.get("request") == "destroy":
        node = pending.get("waits_for")
        return {**value, "state": f"deleting when {node} is back" if node else "deleting"}
    if value["heard"]:
        return {**value, "seen_at": "now"} if "seen_at" in value else value
    if "seen_at" in value:  # a node; programs get the released name of the state
        return {**value, "state": "unreachable"} if value.get("state") == "silent" else value
    return {**value, "state": f"was {value['state']}"} if "state" in value else value


def _mark_stale_copy(row: Any) -> Any:
    """Mark the state of a copy of replicated disks as past if its node is unreachable: it may have missed writes."""
    if not isinstance(row, dict) or row.get("connection") != "unknown" or "disk" not in row:
        return row
    disk = row["disk"] if row["disk"] == "outdated" else f"was {row['disk']}"
    return {**row, "disk": disk, "synced_percent": None, "changed_bytes": None}


def _mark_later_size(value: Any) -> Any:
    """Show the size that a guest has, and beside it the one that it gets with its next reboot."""
    if not isinstance(value, dict) or not value.get("restart_needed"):
        return value
    marked = dict(value)
    for name in ("vcpu", "memory_mb"):
        if name in value and (present := marked.pop(f"running_{name}", None)) is not None:
            marked[name] = f"{format_cell(name, present)} ({format_cell(name, value[name])} after reboot)"
    return marked


def _format_quota(row: Any) -> Any:
    """Format the amounts in a line of a quota, whose unit is a field of its own."""
    if not isinstance(row, dict) or not {"unit", "limit", "used", "free"} <= row.keys():
        return row
    ending = "_bytes" if row["unit"] == "bytes" else ""
    amounts = {name: format_cell(name + ending, row[name]) for name in ("limit", "used", "free")}
    return row | amounts | {"limit": amounts["limit"] or "unlimited"}


def _is_unicode(out: IO[str]) -> bool:
    return (getattr(out, "encoding", None) or "utf-8").lower().startswith("utf")


def _json(value: Any, terminal: bool, *, ascii_only: bool) -> str:
    """Format JSON. ``ascii_only`` is for outputs that cannot encode every character."""
    import json  # tables do not need it

    text = json.dumps(value, indent=2, ensure_ascii=ascii_only)
    if not terminal:
        return text
    # Apart from the line breaks between values, only strings contain control characters, where \uXXXX means the same.
    return _CONTROL_CHARACTER.sub(lambda match: match[0] if match[0] == "\n" else f"\\u{ord(match[0]):04x}", text)


def _scalar_columns(rows: list[dict[str, Any]]) -> list[str]:
    names = list(rows[0]) if rows else []
    return [name for name in names if not any(isinstance(row.get(name), (dict, list)) for row in rows)]


def format_cell(name: str, value: Any) -> str:
    """Format a value for a table: sizes with units, lists joined by commas, null as nothing."""
    if value is None:
        return "not checked" if name == "reached" else ""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, int):
        if name.endswith("_bytes_s"):
            return f"{format_size(value)}/s"
        for ending, unit in _UNITS:
            if name.endswith(ending):
                return format_size(value * unit)
        return "off" if value == 0 and name in _OFF_AT_ZERO else str(value)
    if isinstance(value, (list, tuple)):
        return ", ".join(format_cell("", item) for item in value)
    if isinstance(value, dict):
        value = _drop_message_parts(value)
        if {"code", "detail"} <= value.keys() <= {"family", "code", "detail", "hint"}:  # an error
            return escape_control_characters("; ".join(filter(None, (value["detail"], value.get("hint")))))
        return escape_control_characters(
            ", ".join(
                format_cell(key, item) if key == "layout" else f"{key}={format_cell(key, item)}"
                for key, item in value.items()
                if item not in (None, "")
            )
        )
    return escape_control_characters(KIND_TITLES.get(str(value), str(value)) if name == "kind" else str(value))


def column_title(name: str) -> str:
    """Return the title of a column, without the unit, which each cell has."""
    name = _TITLES.get(name, name)
    for ending, _ in _UNITS:
        name = name.removesuffix(f"{ending}_s").removesuffix(ending)
    return name.replace("_", " ").upper()


def _table(
    rows: list[dict[str, Any]], columns: Sequence[str], out: IO[str], terminal: bool, *, may_drop: bool = True
) -> None:
    cells = [[format_cell(name, row.get(name)) for name in columns] for row in rows]
    titles = [column_title(name) for name in columns]
    if terminal and columns:
        from girginosvm.cli.display.terminal_table import write_table  # for terminals only

        drop_first = ("actor_kind", "node", "kind") if "actor_kind" in columns else ()  # events: the text says it
        write_table(columns, titles, cells, out, may_drop=may_drop, drop_first=drop_first)
        return
    widths = [max([len(title), *(len(line[n]) for line in cells)]) for n, title in enumerate(titles)]
    for line in [titles, *cells] if columns else []:
        out.write("  ".join(text.ljust(width) for text, width in zip(line, widths, strict=True)).rstrip() + "\n")


def _terminal_width() -> int:
    import shutil

    return shutil.get_terminal_size().columns


def _write_fields(value: Any, out: IO[str], terminal: bool) -> None:
    if not isinstance(value, dict):
        if value is not None:
            out.write(format_cell("", value) + "\n")
        return
    value = dict(_flatten(value))
    nested = {name: item for name, item in value.items() if _is_row_list(item)}
    # Empty fields are left out. Programs use another format.
    flat = {name: item for name, item in value.items() if name not in nested and item not in (None, "", [], {})}
    width = max((len(column_title(name)) for name in flat), default=0)
    for name, item in flat.items():
        can_wrap = terminal and name != "command"  # a command stays in one line, so that it can be copied
        lines = [part for line in _lines(name, item) for part in wrap_on_terminal(line, width + 2, can_wrap)]
        for n, line in enumerate(lines):
            out.write(f"{('' if n else column_title(name)).ljust(width)}  {line}".rstrip() + "\n")
    for name, rows in nested.items():
        out.write(f"\n{column_title(name)}\n")
        if name in _TEXT_LISTS:
            _write_texts(rows, *_TEXT_LISTS[name], out, terminal)
            continue
        rows = [_mark_stale(row) for row in rows]
        names = _NESTED_COLUMNS.get(name) or tuple(rows[0])
        columns = [column for column in names if column in rows[0] and column != "heard"]
        _table(rows, columns, out, terminal)


def _flatten(value: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """Replace each nested object that has a list of rows by these rows."""
    for name, item in value.items():
        lists = [part for part in item.values() if isinstance(part, list)] if isinstance(item, dict) else []
        yield name, lists[0] if lists and _is_row_list(lists[0]) else item


def _is_row_list(value: Any) -> bool:
    return isinstance(value, list) and bool(value) and isinstance(value[0], dict)


def _lines(name: str, value: Any) -> list[str]:
    """Format a field: the output of a program, and a list of texts with commas, have a line for each text."""
    if isinstance(value, list) and (name == "output" or any(isinstance(item, str) and ", " in item for item in value)):
        return [format_cell(name, item) for item in value]
    return [format_cell(name, value)]


def wrap_on_terminal(text: str, indent: int, terminal: bool) -> list[str]:
    """Break a text between words so that it fits beside an indent on a terminal."""
    if not terminal:
        return [text]
    from girginosvm.cli.display.terminal_table import wrap  # for terminals only

    lines = wrap(text, max(_terminal_width() - indent, 40))
    return lines if lines[0] or len(lines) == 1 else lines[1:]  # the first word is too long


def _write_texts(
    rows: list[dict[str, Any]], columns: Sequence[str], text: str, note: str, out: IO[str], terminal: bool
) -> None:
    """Print a nested list whose rows are texts: the columns, the text, and a second line with the note."""
    cells = [[format_cell(name, row.get(name)) for name in columns] for row in rows]
    widths = [max(len(line[n]) for line in cells) for n in range(len(columns))]
    for row, line in zip(rows, cells, strict=True):
        start = "  ".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True))
        indent = " " * (len(start) + 2 if start else 0)
        lines = wrap_on_terminal(format_cell(text, row.get(text)), len(indent), terminal and text != "command")
        out.write(f"{start}  {lines[0]}".strip() + "\n" + "".join(f"{indent}{line}\n" for line in lines[1:]))
        if row.get(note):  # a command as well
            out.write(f"{' ' * len(start)}  {note}: {format_cell(note, row[note])}\n")


def write_problem_page(page: ProblemPage, out: IO[str], *, terminal: bool) -> None:
    """Print the help page of an error code."""
    import textwrap  # other commands do not need it

    width = min(_terminal_width(), 88) - 2
    bold, plain = ("\x1b[1m", "\x1b[0m") if terminal else ("", "")
    out.write(f"{bold}{page.title}{plain} ({page.code})\n")
    for block in page.blocks:
        if isinstance(block, str):
            text = textwrap.fill(block, width, initial_indent="  ", subsequent_indent="  ", break_on_hyphens=False)
            out.write(f"\n{text}\n")
        else:
            out.write("\n" + "".join(f"    {bold}{line}{plain}\n" for line in block))


def _csv(
    rows: list[dict[str, Any]], columns: Sequence[str], out: IO[str], terminal: bool, *, with_titles: bool
) -> None:
    import csv  # tables do not need it

    names = list(columns) or list(dict.fromkeys(name for row in rows if isinstance(row, dict) for name in row))
    writer = csv.writer(out, lineterminator="\n")
    if names and with_titles:
        writer.writerow(names)
    for row in rows:
        if isinstance(row, dict):
            writer.writerow([_csv_cell(row.get(name), terminal) for name in names])


def _csv_cell(value: Any, terminal: bool) -> str:
    """Format a value for CSV. An apostrophe keeps a spreadsheet from running a text as a formula (OWASP)."""
    if isinstance(value, (dict, list)):
        value = _join(value)
    if isinstance(value, bool) or value is None:
        return "" if value is None else str(value).lower()
    text = str(value)
    if isinstance(value, str) and text.lstrip(" ").startswith(_FORMULA_PREFIXES):
        text = "'" + text
    return escape_control_characters(text) if terminal else text


def _join(value: Any) -> str:
    """Join a list by spaces, or by ``; `` if its parts contain spaces. An object becomes ``name=value`` pairs."""
    if isinstance(value, dict):
        items = {name: item for name, item in value.items() if item not in (None, "", [], {})}
        return " ".join(
            _join(item) if isinstance(item, dict) else f"{name}={_join(item)}" for name, item in items.items()
        )
    if isinstance(value, list):
        parts = [_join(item) for item in value]
        return ("; " if any(" " in part for part in parts) else " ").join(parts)
    return "" if value is None else str(value).lower() if isinstance(value, bool) else str(value)


def _yaml(value: Any, indent: str = "") -> list[str]:
    if isinstance(value, dict) and value:
        lines: list[str] = []
        for name, item in value.items():
            if isinstance(item, (dict, list)) and item:
                lines += [f"{indent}{_yaml_scalar(str(name))}:", *_yaml(item, indent + "  ")]
            else:
                lines.append(f"{indent}{_yaml_scalar(str(name))}: {_yaml_scalar(item)}")
        return lines
    if isinstance(value, list) and value:
        lines = []
        for item in value:
            nested = _yaml(item, indent + "  ")
            lines += [f"{indent}- {nested[0].lstrip(' ')}", *nested[1:]]
        return lines
    return [indent + _yaml_scalar(value)]


def _yaml_scalar(value: Any) -> str:
    """Format a scalar that YAML 1.1 and 1.2 read alike. Text is quoted unless it cannot be anything else."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, (int, float)):
        return str(value)
    if isinstance(value, (dict, list)):
        return "{}" if isinstance(value, dict) else "[]"
    text = str(value)
    if _YAML_PLAIN.fullmatch(text) and text.lower() not in _YAML_KEYWORDS:
        return text
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return '"' + _CONTROL_CHARACTER.sub(lambda match: f"\\u{ord(match[0]):04x}", escaped) + '"'
