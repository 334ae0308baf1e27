"""Formats the answer of `node show --log` as the lines of a log."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from girginosvm.cli.display.cells import escape_control_characters


def log_lines(log: dict[str, Any]) -> Iterator[str]:
    """Yield the lines, the newest last. Further lines of an entry are indented, so they cannot pass for entries."""
    for line in reversed(log["items"]):
        text = f"{line['at']} {line['severity']:7} {line['unit'] or line['source']}: {line['text']}"
        yield "\n    ".join(map(escape_control_characters, text.rstrip("\n").split("\n"))) + "\n"


def older_lines_note(log: dict[str, Any]) -> str:
    """Say how to get older lines, or that nothing was found. The text is empty if the answer has all lines."""
    if log["next"]:
        return f"The log was searched back to {log['searched_to']}. For older lines, add: --cursor {log['next']}"
    return "" if log["items"] else "No line of the log matches."
