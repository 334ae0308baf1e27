"""Prints tables on terminals. A table that is too wide loses its least important columns; no word is broken."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Sequence
from typing import IO, Final

_GAP: Final = 2
_MIN_TEXT_WIDTH: Final = 24
_MIN_ID_LENGTH: Final = 8
# Columns that are wrapped between words: sentences, and values that can be long.
_SENTENCES: Final = frozenset({"text", "title", "problem", "why", "cluster"})
_TEXT_COLUMNS: Final = _SENTENCES | {"value", "addresses"}
# Columns that a narrow terminal does not show, the least important first. The other ones are always shown.
_DROP_ORDER: Final = (
    "id",
    "vm_id",
    "here",
    "actor_kind",
    "reserved_bytes",
    "path",
    "os",
    "acceleration",
    "signed",
    "image",
    "must_change_password",
    "heard_ms",
    "heard",
    "order",
    "drained",
    "witness",
    "level",
    "release",
    "panel",
    "domain",
    "format",
    "version",
    "step",
    "lag",
    "pool",
    "vcpu",
    "gateway",
    "mac",
    "size_bytes",
    "created_by",
    "disk_gb",
    "sessions",
    "since",
    "bridge",
    "cpus",
    "memory_in_use_bytes",
    "memory_used_mb",
    "api",
    "memory_mb",
    "node",
    "created_at",
    "expires_at",
    "used_by",
    "kind",
    "seen_at",
    "why",
    "actor",
)
_UUID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\d)T(\d\d:\d\d:\d\d)(\.\d+)?Z")
_STATE_COLORS: Final = {"running": 32, "done": 32, "ready": 32, "failed": 31, "crashed": 31, "unknown": 33}


class _Column:
    def __init__(self, name: str, title: str, cells: list[str]) -> None:
        self.name = name
        self.title = title
        self.cells = cells
        self.is_text = name in _TEXT_COLUMNS
        self.is_last_text = False  # its long words may begin further left

    @property
    def width(self) -> int:
        """The width without line breaks."""
        return max(map(text_width, [self.title, *self.cells]))

    @property
    def min_width(self) -> int:
        """The width in which the column is still readable."""
        if not self.is_text:
            return self.width
        if self.is_last_text:
            return min(self.width, _MIN_TEXT_WIDTH)
        longest_word = max(text_width(word) for text in [self.title, *self.cells] for word in text.split() or [""])
        return min(self.width, max(longest_word, _MIN_TEXT_WIDTH))


def write_table(
    names: Sequence[str],
    titles: Sequence[str],
    rows: Sequence[Sequence[str]],
    out: IO[str],
    *,
    may_drop: bool = True,
    drop_first: Sequence[str] = (),
) -> None:
    """Print a table. With ``may_drop``, it fits into the terminal; ``drop_first`` are its least important columns."""
    columns = [
        _Column(name, title, [row[n] for row in rows])
        for n, (name, title) in enumerate(zip(names, titles, strict=True))
    ]
    terminal_width = shutil.get_terminal_size().columns
    if may_drop:
        columns = _fit(columns, terminal_width, drop_first)
    widths = _divide_width(columns, terminal_width)
    has_colors = not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
    for n in range(-1, len(rows)):
        cells = [
            wrap(column.title if n < 0 else column.cells[n], width)
            for column, width in zip(columns, widths, strict=True)
        ]
        for line_number in range(max(map(len, cells), default=0)):
            line = ""
            for column, lines, width in zip(columns, cells, widths, strict=True):
                text = lines[line_number] if line_number < len(lines) else ""
                padding = " " * (width - text_width(text) + _GAP)
                color = 1 if n < 0 else _STATE_COLORS.get(text, 0) if column.name == "state" else 0
                line += (f"\x1b[{color}m{text}\x1b[0m" if color and has_colors else text) + padding
            if line_number and text_width(line.rstrip()) > terminal_width:
                line = line.strip().rjust(terminal_width)  # a long word, which begins further left
            out.write(line.rstrip() + "\n")


def _total(widths: Sequence[int]) -> int:
    return sum(widths) + _GAP * (len(widths) - 1)


def _fit(columns: list[_Column], terminal_width: int, drop_first: Sequence[str]) -> list[_Column]:
    """Shorten ids and times, and then leave out columns, until the rest fits into the terminal."""
    if _total([column.width for column in columns]) <= terminal_width:
        return columns
    for column in columns:
        column.cells = _shorten_ids([_TIME.sub(r"\1 \2Z", cell) for cell in column.cells])
    columns = [column for column in columns if any(column.cells) or column is columns[0]]
    if sentences := [column for column in columns if column.name in _SENTENCES]:
        sentences[0].is_last_text = True
        columns = [*(column for column in columns if column is not sentences[0]), sentences[0]]
    # The id is needed where objects have no name.
    has_names = any(column.name in ("name", "email") for column in columns)
    order = [*drop_first, *(name for name in _DROP_ORDER if name != "id" or has_names)]
    for name in order:
        if _total([column.min_width for column in columns]) <= terminal_width:
            break
        columns = [column for column in columns if column.name != name or len(columns) == 1]
    return columns


def _shorten_ids(cells: list[str]) -> list[str]:
    """Cut ids to the beginnings that tell them apart. Commands accept these in place of the id."""
    ids = {cell for cell in cells if _UUID.fullmatch(cell)}
    length = next(n for n in range(_MIN_ID_LENGTH, 37) if len({text[:n] for text in ids}) == len(ids))
    return [cell[:length].rstrip("-") if cell in ids else cell for cell in cells]


def _divide_width(columns: Sequence[_Column], terminal_width: int) -> list[int]:
    """Return the width of each column. Columns with text share what the others leave."""
    widths = {column.name: column.width for column in columns if not column.is_text}
    texts = sorted((column for column in columns if column.is_text), key=lambda column: column.width)
    remaining = terminal_width - sum(widths.values()) - _GAP * (len(columns) - 1)
    for n, column in enumerate(texts):
        widths[column.name] = min(column.width, max(column.min_width, remaining // (len(texts) - n)))
        remaining -= widths[column.name]
    return [widths[column.name] for column in columns]


def wrap(text: str, width: int) -> list[str]:
    """Break a text between words. A word that is too long stays whole, and has a line of its own after the first."""
    if text_width(text) <= width:
        return [text]
    lines = [""]
    for word in text.split():
        if text_width(f"{lines[-1]} {word}".strip()) > width:
            lines.append(word)
        else:
            lines[-1] = f"{lines[-1]} {word}".strip()
    return lines


def text_width(text: str) -> int:
    """Return how many columns of a terminal a text takes: East Asian characters take two, combining ones none."""
    if text.isascii():
        return len(text)
    import unicodedata  # rarely needed

    return sum(
        0 if unicodedata.combining(letter) else 2 if unicodedata.east_asian_width(letter) in "WF" else 1
        for letter in text
    )
