"""Rate and time left of a backup while the command waits."""

from __future__ import annotations

import io
from typing import Any

import pytest

from girginosvm.cli.display.progress import ProgressPrinter


def operation(percent: int, rate: int | None = 150 << 20, remaining_s: int | None = 4000) -> dict[str, Any]:
    transfer = {"done_bytes": percent, "total_bytes": 100, "rate_bytes_s": rate, "remaining_s": remaining_s}
    return {"subject_name": "web01", "step": "reading the disks", "progress": percent, "transfer": transfer}


@pytest.mark.parametrize(
    ("columns", "shown", "expected"),
    [
        (100, operation(25), "web01 reading the disks [#####...............] 25 %, 150 MiB/s, 1 h 7 min left"),
        (60, operation(25, remaining_s=100), "web01 reading the disks 25 %, 150 MiB/s, 2 min left"),
        (33, operation(25, remaining_s=9), "web01  25 %, 150 MiB/s, 9 s left"),
        (100, operation(25, 0, None), "web01 reading the disks [#####...............] 25 %, 0 B/s"),
        (100, operation(0, None, None), "web01 reading the disks [....................] 0 %"),
    ],
)
def test_a_terminal_gets_one_line_that_fits(monkeypatch: pytest.MonkeyPatch, columns, shown, expected):
    monkeypatch.setenv("COLUMNS", str(columns))
    ProgressPrinter(out := io.StringIO(), True).update(shown)
    assert out.getvalue() == f"\r\x1b[K{expected}"


def test_a_pipe_gets_a_line_for_each_tenth():
    printer = ProgressPrinter(out := io.StringIO(), False)
    for percent in (1, 5, 12, 19, 20, 100):
        printer.update(operation(percent))
    assert [line.split()[4] for line in out.getvalue().splitlines()] == ["1", "12", "20"]
