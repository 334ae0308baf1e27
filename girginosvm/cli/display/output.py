"""Prints results as plain table, JSON, YAML or CSV. Scripts read these, so they stay as they were released.

`terminal_view` prints the tables of a terminal. Control characters from a server never reach one.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import IO, TYPE_CHECKING, Any, Final

from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import cells
from girginosvm.cli.display.cells import CONTROL_CHARACTER, escape_control_characters, format_cell, wrap_on_terminal
from girginosvm.cli.display.columns import (
    COLUMNS,
    NESTED_COLUMNS,
    TERMINAL_ONLY,
    TEXT_LISTS,
    add_vm_columns,
    without_unused_pool_columns,
)
from girginosvm.cli.display.notes import request_notes, result_notes, result_warnings, without_needless_fields
from girginosvm.cli.errors import CliError

if TYPE_CHECKING:
    from girginosvm.core.texts.problem_pages import ProblemPage

FORMATS: Final = ("table", "json", "yaml", "csv")
# Text that needs no quotes in YAML: it begins with a letter or /, and has no characters with a meaning.
_YAML_PLAIN: Final = r"[A-Za-z/][A-Za-z0-9_./@+-]*(?: [A-Za-z0-9_./@+-]+)*"
_YAML_KEYWORDS: Final = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})
_FORMULA_PREFIXES: Final = ("=", "+", "-", "@", "\t", "\r")
_ERROR_INDENT: Final = 4
_WITHOUT_SERVER: Final = ("agent-unreachable", "connection-lost", "locked-out", "too-many")
# Fields whose released names would mislead as titles.
_TITLES: Final = {"memory_used_mb": "memory_provisioned", "timeout_s": "limit_s"}
# What the nodes of a pool have only if it is on a LUN, or encrypted.
_OF_SOME_NODES: Final = ("paths", "paths_up", "encryption", "fence")


class Console:
    """Prints results on stdout and messages on stderr."""

    def __init__(self, prog: str, stdout: IO[str], stderr: IO[str]) -> None:
        self.prog = prog
        self.stdout = stdout
        self.stderr = stderr
        self.stdout_is_tty = stdout.isatty()
        self.stderr_is_tty = stderr.isatty()
        # Takes out of a text the commands that the user may not run. Its second argument says that the text is a hint.
        self.advise: Callable[[str, bool], str] = lambda text, is_hint: text

    def print_message(self, line: str) -> None:
        """Print a line on stderr."""
        self._write_message(self.advise(line, False))

    def _write_message(self, line: str) -> None:
        self.stderr.write(escape_control_characters(line) + "\n")

    def print_error(self, error: CliError, name: str = "") -> None:
        """Print an error on stderr, with the name of the object if the command has several."""
        if error.family != "Unauthenticated" and error.code not in _WITHOUT_SERVER:
            error.detail, error.hint = self.advise(error.detail, False), self.advise(error.hint, True)
        first, *others = error.format()
        for line in (f"{self.prog}: {name}: {first}" if name else f"{self.prog}: {first}", *others):
            start, *rest = wrap_on_terminal(escape_control_characters(line), _ERROR_INDENT, self.stderr_is_tty)
            self._write_message(start)
            for part in rest:
                self._write_message(" " * _ERROR_INDENT + part)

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
            if not self.stdout_is_tty:
                columns = [name for name in columns if name not in TERMINAL_ONLY.get(invocation.command["name"], ())]
            if invocation.command["name"] == "storage pool list":
                columns = without_unused_pool_columns(columns, value["items"])
            if invocation.command["name"] == "vm list":
                columns = add_vm_columns(columns, value["items"])
            if invocation.command["name"] == "vm backup list" and any(b.get("excluded_disks") for b in value["items"]):
                columns.append("excluded_disks")
            if invocation.command["name"] == "vm backup list" and any(b.get("vm_deleted_at") for b in value["items"]):
                columns.append("vm_deleted_at")
            if not value["items"] and (not columns or self.stdout_is_tty):  # an empty output could mean an error
                self.print_message("No entries.")
        if invocation.is_table and invocation.command["name"] == "fw show":  # the table of all rules includes it
            value = {name: item for name, item in value.items() if name != "policy"}
        if invocation.is_table and invocation.command["name"] == "user totp enable":  # a terminal shows no image
            value = {name: item for name, item in value.items() if name != "qr_code"}
        form = invocation.options._format or "table"
        is_update = invocation.is_table and invocation.command["name"].startswith("update ") and "level" in value
        shown = _shorten_update(value) if is_update else value
        if invocation.is_table and invocation.command["name"] == "incident":
            from girginosvm.cli.display.incident_view import readable_incident  # other commands do not need it

            shown = readable_incident(value)
        if invocation.is_table and invocation.command["name"] in ("balance plan", "balance apply", "balance status"):
            from girginosvm.cli.display.balance_view import readable_balance  # other commands do not need it

            shown = readable_balance(invocation.command["name"], value)
        if invocation.is_table:
            shown = without_needless_fields(invocation.command["name"], shown)
        if form == "csv" and invocation.command["name"].endswith(" availability"):
            shown = {"items": value["interruptions"]}
        if self.has_reader(invocation):
            from girginosvm.cli.display.terminal_view import write_result  # for terminals only

            write_result(invocation.command["name"], shown, self.stdout, columns=columns, are_selected=are_selected)
        else:
            if invocation.is_table and invocation.command["name"] in ("storage pool show", "vm show"):
                shown = _without_empty_parts(shown)
            write(shown, form, self.stdout, columns=columns, terminal=self.stdout_is_tty)
        self.print_notes(value, invocation)

    def has_reader(self, invocation: Invocation) -> bool:
        """Return whether a person reads the result: it goes to a terminal, and no format for programs was chosen."""
        return self.stdout_is_tty and invocation.is_table

    def print_preview(self, value: Any) -> None:
        """Print on the terminal what a command would affect, before the question."""
        from girginosvm.cli.display.terminal_view import write_result  # for terminals only

        write_result("", value, self.stderr)

    def print_notes(self, value: Any, invocation: Invocation) -> None:
        """Print on stderr what a user has to know after this result."""
        name = invocation.command["name"]
        notes = [*result_notes(name, value), *request_notes(name, invocation.values)] if invocation.is_table else []
        self.print_paragraphs([*notes, *result_warnings(name, value)])

    def print_paragraphs(self, notes: Sequence[str]) -> None:
        """Print texts on stderr, below the result."""
        for note in notes:
            self.stdout.flush()
            for line in ("", *wrap_on_terminal(self.advise(note, False), 0, self.stderr_is_tty)):
                self._write_message(line)


def _without_empty_parts(value: dict[str, Any]) -> dict[str, Any]:
    """Leave out of a pool or a VM what only other kinds of pools have."""
    shown = dict(value)
    for name in ("shared",) if value.get("kind") == "lun" else ("encryption",):  # Ceph and NFS stay as released
        if isinstance(parts := value.get(name), dict):
            shown[name] = format_cell(name, {key: part for key, part in parts.items() if part != []})
    if nodes := value.get("nodes"):
        unused = [name for name in _OF_SOME_NODES if all(node.get(name) in (None, "") for node in nodes)]
        shown["nodes"] = [{name: item for name, item in node.items() if name not in unused} for node in nodes]
    return shown


def _shorten_update(status: dict[str, Any]) -> dict[str, Any]:
    """Leave out of the status of an update what only programs need."""
    nodes = [
        {name: node[name] for name in ("name", "release", "reachable", "state", "step")} for node in status["nodes"]
    ]
    hidden = ("id", "sha256", "can_roll_back")
    return {name: item for name, item in status.items() if name not in hidden and item is not False} | {"nodes": nodes}


def write(
    value: Any,
    form: str,
    out: IO[str],
    *,
    columns: Sequence[str] = (),
    terminal: bool = False,
    with_titles: bool = True,
) -> None:
    """Print a value: rows if it has ``items``, otherwise one line for each field. ``with_titles`` is for CSV."""
    rows = value.get("items") if isinstance(value, dict) and "items" in value else None
    if form == "json":
        out.write(_json(rows if rows is not None else value, terminal, ascii_only=not _is_unicode(out)) + "\n")
    elif form == "yaml":
        out.write("".join(line + "\n" for line in _yaml(rows if rows is not None else value)))
    elif form == "csv":
        _csv(rows if rows is not None else [value], columns, out, terminal, with_titles=with_titles)
    elif rows is not None:
        rows = [cells.mark_row(row) for row in rows]
        _table(rows, columns or cells.scalar_columns(rows), out)
    else:
        _write_fields(cells.mark_object(value), out)


def _is_unicode(out: IO[str]) -> bool:
    return (getattr(out, "encoding", None) or "utf-8").lower().startswith("utf")


def _json(value: Any, terminal: bool, *, ascii_only: bool) -> str:
    """Format JSON. ``ascii_only`` is for outputs that cannot encode every character."""
    import json  # tables do not need it

    text = json.dumps(value, indent=2, ensure_ascii=ascii_only)
    if not terminal:
        return text
    # Apart from the line breaks between values, only strings contain control characters, where \uXXXX means the same.
    return CONTROL_CHARACTER.sub(lambda match: match[0] if match[0] == "\n" else f"\\u{ord(match[0]):04x}", text)


def column_title(name: str) -> str:
    """Return the title of a column, without the unit, which each cell has."""
    name = _TITLES.get(name, name)
    for ending, _ in cells.UNITS:
        name = name.removesuffix(f"{ending}_s").removesuffix(ending)
    return name.replace("_", " ").upper()


def _table(rows: list[dict[str, Any]], columns: Sequence[str], out: IO[str]) -> None:
    if columns:
        lines = [[format_cell(name, row.get(name)) for name in columns] for row in rows]
        cells.write_aligned([[column_title(name) for name in columns], *lines], out)


def _write_fields(value: Any, out: IO[str]) -> None:
    if not isinstance(value, dict):
        if value is not None:
            out.write(format_cell("", value) + "\n")
        return
    value = dict(cells.flatten(value))
    nested = {name: item for name, item in value.items() if cells.is_row_list(item)}
    # Empty fields are left out. Programs use another format.
    flat = {name: item for name, item in value.items() if name not in nested and item not in (None, "", [], {})}
    width = max((len(column_title(name)) for name in flat), default=0)
    for name, item in flat.items():
        for n, line in enumerate(cells.field_lines(name, item)):
            out.write(f"{('' if n else column_title(name)).ljust(width)}  {line}".rstrip() + "\n")
    for name, rows in nested.items():
        out.write(f"\n{column_title(name)}\n")
        if name in TEXT_LISTS:
            cells.write_texts(rows, *TEXT_LISTS[name], out, False)
            continue
        rows = [cells.mark_stale(row) for row in rows]
        names = NESTED_COLUMNS.get(name) or tuple(rows[0])
        columns = [column for column in names if column in rows[0] and column != "heard"]
        _table(rows, columns, out)


def write_problem_page(page: ProblemPage, out: IO[str], *, terminal: bool) -> None:
    """Print the help page of an error code."""
    import shutil
    import textwrap  # other commands do not need it

    width = min(shutil.get_terminal_size().columns, 88) - 2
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
    if re.fullmatch(_YAML_PLAIN, text) and text.lower() not in _YAML_KEYWORDS:
        return text
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return '"' + CONTROL_CHARACTER.sub(lambda match: f"\\u{ord(match[0]):04x}", escaped) + '"'
