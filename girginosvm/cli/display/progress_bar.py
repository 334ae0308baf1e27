"""The progress bar of a terminal."""

from __future__ import annotations

from typing import IO, Final

from rich.console import Console
from rich.live import Live
from rich.progress_bar import ProgressBar as Bar
from rich.spinner import Spinner
from rich.table import Table
from rich.text import Text

from girginosvm.cli.display.cells import escape_control_characters

_BAR_WIDTH: Final = 20
# On a terminal that leaves less than this for the text, the figures stand without the bar.
_MIN_TEXT_WIDTH: Final = 20


class _Terminal(Console):
    def show_cursor(self, show: bool = True) -> bool:
        """Leave the cursor visible: it would stay hidden after Ctrl-Z or kill(1)."""
        return False


class ProgressBar:
    """One line with a spinner and a text, and with a bar once the work says how far it is."""

    def __init__(self, out: IO[str]) -> None:
        self._console = _Terminal(file=out)
        self._spinner = Spinner("line" if self._console.options.ascii_only else "dots")
        self._live: Live | None = None

    def show(self, text: str, percent: float | None, speed: str = "") -> None:
        """Draw the line, or change it. ``speed`` follows the percentage."""
        line = self._line(Text(escape_control_characters(text), no_wrap=True, overflow="ellipsis"), percent, speed)
        if self._live is not None:
            self._live.update(line)
        elif self._console.is_interactive:
            self._live = Live(
                line,
                console=self._console,
                transient=True,
                refresh_per_second=8,
                redirect_stdout=False,
                redirect_stderr=False,
            )
            self._live.start(refresh=True)

    def clear(self) -> None:
        """Remove the line."""
        if self._live is not None:
            self._live.stop()
            self._live = None

    def _line(self, text: Text, percent: float | None, speed: str) -> Table:
        figures = Text(speed.removeprefix(", ") if percent is None else f"{int(percent)} %{speed}")
        room = self._console.width - len(figures) - 4
        has_bar = percent is not None and room > _BAR_WIDTH + _MIN_TEXT_WIDTH
        text.truncate(max(1, room - has_bar * (_BAR_WIDTH + 1)), overflow="ellipsis")
        bar = [Bar(completed=percent or 0, width=_BAR_WIDTH)] if has_bar else []
        line = Table.grid(padding=(0, 1))
        line.add_row(self._spinner, text, *bar, figures)
        return line
