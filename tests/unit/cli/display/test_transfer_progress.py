"""Rate and time left of a backup while the command waits."""

from __future__ import annotations

import io
import re
from typing import Any

import pytest

from girginosvm.cli.display.progress import ProgressPrinter
from tests.unit.cli.conftest import Terminal


def operation(percent: int, rate: int | None = 150 << 20, remaining_s: int | None = 4000) -> dict[str, Any]:
    transfer = {"done_bytes": percent, "total_bytes": 100, "rate_bytes_s": rate, "remaining_s": remaining_s}
    return {"subject_name": "web01", "step": "reading the disks", "progress": percent, "transfer": transfer}


@pytest.mark.parametrize(
    ("columns", "shown", "expected"),
    [
        (100, operation(25), "web01: reading the disks ━━━━━ 25 %, 150 MiB/s, 1 h 7 min left"),
        (60, operation(25, remaining_s=100), "web01: reading the disks 25 %, 150 MiB/s, 2 min left"),
        (36, operation(25, remaining_s=9), "web01:… 25 %, 150 MiB/s, 9 s left"),
        (100, operation(25, 0, None), "web01: reading the disks ━━━━━ 25 %, 0 B/s"),
        (100, operation(0, None, None), "web01: reading the disks 0 %"),
        (100, {"subject_name": "[red]a\x1b[2J", "step": "starting"}, "[red]a\\x1b[2J: starting"),
    ],
)
def test_a_terminal_gets_one_line_that_fits_and_is_erased(monkeypatch: pytest.MonkeyPatch, columns, shown, expected):
    for name, value in {"COLUMNS": str(columns), "TERM": "xterm", "NO_COLOR": "1"}.items():
        monkeypatch.setenv(name, value)
    printer = ProgressPrinter(out := Terminal(), True)
    printer.update(shown)
    printer.clear()
    first_line = re.split(r"\r|\x1b", out.getvalue())[0]
    assert " ".join(first_line.split()[1:]) == expected  # after the spinner
    assert len(first_line) <= columns
    assert out.getvalue().endswith("\n\r\x1b[1A\x1b[2K")
    assert "\x1b[?25l" not in out.getvalue()  # the cursor stays visible


def test_a_pipe_gets_a_line_for_each_tenth():
    printer = ProgressPrinter(out := io.StringIO(), False)
    for percent in (1, 5, 12, 19, 20, 100):
        printer.update(operation(percent))
    assert [line.split()[4] for line in out.getvalue().splitlines()] == ["1", "12", "20"]
