"""Formats the values of results as text, for terminals and pipes alike. Control characters are always escaped."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import IO, Any, Final

from girginosvm.core.parsing.units import GIB, MIB, format_size

# C0, DEL, C1, and characters that reorder or hide text (bidi controls, zero-width characters, separators).
CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]")
_EXACT_OR_UNKNOWN: Final = ("largest_bytes", "needed_bytes", "speed_mbit_s")  # sizes of packets, and speeds of cards
UNITS: Final = (("_mb", MIB), ("_gb", GIB), ("_bytes", 1))
# Kinds of operations whose released names differ from the command.
KIND_TITLES: Final = {"vm.destroy": "vm.delete"}
# Times whose 0 means never, and not at once. Their options call that `off`.
OFF_AT_ZERO: Final = ("dead_after_ms", "replace_after_s")
# A command that a text proposes: from a colon to the end of the clause.
_COMMAND: Final = r"(?<=: )girginosvm(?:-center)? (?:[^;.,]|[.,](?=\S))+"
_JOINER: Final = "\N{WORD JOINER}"  # no escaped text has it


def escape_control_characters(text: str) -> str:
    """Replace control characters by their escape sequences (``\\x1b``, ``\\u202e``)."""
    return CONTROL_CHARACTER.sub(lambda match: ascii(match[0])[1:-1], text)


def mark_row(row: Any) -> Any:
    """Return a row of a list with what a reader has to know beside its values, such as that a state is past."""
    return _format_quota(_mark_later_size(mark_stale(_mark_stale_copy(row))))


def mark_object(value: Any) -> Any:
    """Return a single object as `mark_row` returns a row, without the parts of messages that only programs need."""
    return _drop_message_parts(_mark_later_size(mark_stale(value)))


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


def mark_stale(value: Any) -> Any:
    """Mark the state of a VM as past if its node is unreachable, and show "now" for a node that is reachable.

    A VM that will be deleted when its node is back is shown as such, and so is one that waits for other VMs or storage.
    """
    if not isinstance(value, dict) or "heard" not in value:
        return value
    pending = value.get("pending") or {}
    if value.get("state") == "destroying" or pending.get("request") == "destroy":
        node = pending.get("waits_for")
        return {**value, "state": f"deleting when {node} is back" if node else "deleting"}
    if (wait := value.get("start_wait")) and "state" in value:
        state = f"{wait['request']} waits for {', '.join(wait['vms'])} until {wait['until'][11:19]}Z"
        return {key: item for key, item in value.items() if key != "start_wait"} | {"state": state}
    if value.get("waits_for_storage") and value.get("state") == "running":
        return {key: item for key, item in value.items() if key != "waits_for_storage"} | {"state": "waits for storage"}
    if value["heard"]:
        return {**value, "seen_at": "now"} if "seen_at" in value else value
    if "seen_at" in value:  # a node; programs get the released name of the state
        return {**value, "state": "unreachable"} if value.get("state") == "silent" else value
    if "state" not in value:
        return value
    return {**value, "state": f"was {value['state']}"} | ({"agent": None} if "agent" in value else {})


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


def format_cell(name: str, value: Any) -> str:
    """Format a value for a table: sizes with units, lists joined by commas, null as nothing."""
    if value is None:
        return "not checked" if name == "reached" else ""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, int):
        if name in _EXACT_OR_UNKNOWN:
            return str(value or "")
        if name.endswith("_bytes_s"):
            return f"{format_size(value)}/s"
        for ending, unit in UNITS:
            if name.endswith(ending):
                return format_size(value * unit)
        return "off" if value == 0 and name in OFF_AT_ZERO else str(value)
    if isinstance(value, (list, tuple)):
        return ", ".join(format_cell("", item) for item in value)
    if isinstance(value, dict):
        value = _drop_message_parts(value)
        if {"code", "detail"} <= value.keys() <= {"family", "code", "detail", "hint"}:  # an error
            return escape_control_characters("; ".join(filter(None, (value["detail"], value.get("hint")))))
        if name.endswith("_bytes"):  # sizes by the name of a node
            return escape_control_characters(", ".join(f"{key}={format_cell(name, n)}" for key, n in value.items()))
        return escape_control_characters(
            ", ".join(
                format_cell(key, item) if key == "layout" else f"{key}={format_cell(key, item)}"
                for key, item in value.items()
                if item not in (None, "")
            )
        )
    return escape_control_characters(KIND_TITLES.get(str(value), str(value)) if name == "kind" else str(value))


def scalar_columns(rows: list[dict[str, Any]]) -> list[str]:
    names = list(rows[0]) if rows else []
    return [name for name in names if not any(isinstance(row.get(name), (dict, list)) for row in rows)]


def flatten(value: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """Replace each nested object that has a list of rows by these rows."""
    for name, item in value.items():
        lists = [part for part in item.values() if isinstance(part, list)] if isinstance(item, dict) else []
        yield name, lists[0] if lists and is_row_list(lists[0]) else item


def is_row_list(value: Any) -> bool:
    return isinstance(value, list) and bool(value) and isinstance(value[0], dict)


def field_lines(name: str, value: Any) -> list[str]:
    """Format a field: the output of a program, and a list of texts with commas, have a line for each text."""
    if isinstance(value, list) and (
        name in ("output", "vms_say") or any(isinstance(item, str) and ", " in item for item in value)
    ):
        return [format_cell(name, item) for item in value]
    return [format_cell(name, value)]


def wrap_on_terminal(text: str, indent: int, terminal: bool) -> list[str]:
    """Break a text between words so that it fits beside an indent on a terminal.

    A long word stays whole, and so does a command after a colon, since it is copied as one line.
    """
    if not terminal:
        return [text]
    import shutil
    import textwrap  # for terminals only

    width = max(shutil.get_terminal_size().columns - indent, 40)
    joined = re.sub(_COMMAND, lambda match: match[0].replace(" ", _JOINER), text)
    lines = textwrap.wrap(joined, width, break_long_words=False, break_on_hyphens=False)
    return [line.replace(_JOINER, " ") for line in lines] or [""]


def write_texts(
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


def write_aligned(lines: Sequence[Sequence[str]], out: IO[str]) -> None:
    """Print lines of cells in columns, however wide that is."""
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    for line in lines:
        out.write("  ".join(text.ljust(width) for text, width in zip(line, widths, strict=True)).rstrip() + "\n")
