"""Prints tables on terminals. A table that is too wide loses its least important columns."""

from __future__ import annotations

import re
import shutil
from collections.abc import Sequence
from typing import IO, Final

from rich.cells import cell_len
from rich.console import Console
from rich.table import Table
from rich.text import Text

from girginosvm.cli.display.cells import write_aligned

_GAP: Final = 2
_MIN_TEXT_WIDTH: Final = 24
_MIN_ID_LENGTH: Final = 8
# rich needs about a millisecond for each row. Longer lists get no colors and no line breaks.
_MAX_STYLED_ROWS: Final = 500
# Columns that are wrapped between words: sentences, and values that can be long.
_SENTENCES: Final = frozenset(
    {"text", "title", "problem", "why", "cluster", "detail", "description", "last_error", "note", "reason"}
)
_TEXT_COLUMNS: Final = _SENTENCES | {"value", "addresses", "reached_by", "waiting_vms"}
# Columns that a narrow terminal does not show, the least important first. The other ones are always shown.
_DROP_ORDER: Final = (
    "id",
    "vm_id",
    "here",
    "actor_kind",
    "reserved_bytes",
    "path",
    "os",
    "steal_percent",
    "io_wait_percent",
    "acceleration",
    "signed",
    "image",
    "must_change_password",
    "heard_ms",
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
_STATE_STYLES: Final = {
    **dict.fromkeys(("running", "done", "ready", "protected", "active"), "green"),
    **dict.fromkeys(("failed", "crashed", "frozen", "unreachable"), "red"),
    **dict.fromkeys(("unknown", "paused", "hibernated", "unprotected"), "yellow"),
}


class _Column:
    def __init__(self, name: str, title: str, cells: list[str]) -> None:
        self.name = name
        self.title = title
        self.cells = cells
        self.is_text = name in _TEXT_COLUMNS
        self.width = max(map(cell_len, [title, *cells]))  # without line breaks
        self.is_last_text = False  # its long words may be broken

    @property
    def min_width(self) -> int:
        """The width in which the column is still readable."""
        if not self.is_text:
            return self.width
        if self.is_last_text:
            return min(self.width, _MIN_TEXT_WIDTH)
        longest_word = max(cell_len(word) for text in [self.title, *self.cells] for word in text.split() or [""])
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
    if len(rows) > _MAX_STYLED_ROWS:
        write_aligned(list(zip(*([column.title, *column.cells] for column in columns), strict=True)), out)
    else:
        _write_styled(columns, _divide_width(columns, terminal_width), out)


def _write_styled(columns: Sequence[_Column], widths: Sequence[int], out: IO[str]) -> None:
    """Print the columns with rich. Each cell is a `Text`, so that no value is read as markup."""
    table = Table(box=None, padding=(0, _GAP, 0, 0), pad_edge=False, header_style=None)
    for column, width in zip(columns, widths, strict=True):
        table.add_column(Text.assemble((column.title, "bold")), width=width, overflow="fold")
    for row in zip(*(column.cells for column in columns), strict=True):
        styles = (
            _STATE_STYLES.get(cell, "") if column.name == "state" else ""
            for column, cell in zip(columns, row, strict=True)
        )
        table.add_row(*map(Text.assemble, zip(row, styles, strict=True)))
    # With less width than the table has, rich would cut names and addresses.
    console = Console(file=out, width=_total(widths) + _GAP, height=25)
    with console.capture() as capture:
        console.print(table)
    out.writelines(f"{line.rstrip()}\n" for line in capture.get().splitlines())


def _total(widths: Sequence[int]) -> int:
    return sum(widths) + _GAP * (len(widths) - 1)


def _fit(columns: list[_Column], terminal_width: int, drop_first: Sequence[str]) -> list[_Column]:
    """Shorten ids, and then leave out columns, until the rest fits into the terminal."""
    if _total([column.width for column in columns]) <= terminal_width:
        return columns
    columns = [_Column(column.name, column.title, _shorten_ids(column.cells)) for column in columns]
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
