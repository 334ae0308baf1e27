"""Actions for argparse that refuse what is mostly an accident: an option with two values, or with an empty one.

Imported by the command line: the standard library only.
"""

from __future__ import annotations

import argparse
from typing import Any


def empty_message(name: str) -> str:
    """Return the error message for an argument that is empty."""
    return f"{name} is empty; in a script, check the variable that it comes from"


class StoreOnce(argparse.Action):
    """Stores the value of an option, and refuses a second, different one. argparse itself keeps the last one.

    The option must have no default. Messages never contain a value, because it may be a secret.
    """

    def __call__(
        self, parser: argparse.ArgumentParser, options: argparse.Namespace, value: Any, flag: str | None = None
    ) -> None:
        value = self.const if self.nargs == 0 else value
        if getattr(options, self.dest, None) not in (None, value):
            parser.error(f"{flag} is given twice, with different values; it takes only one")
        setattr(options, self.dest, value)


class StoreOnceNotEmpty(StoreOnce):
    """Also refuses an empty value, which would have the same effect as no option at all."""

    def __call__(
        self, parser: argparse.ArgumentParser, options: argparse.Namespace, value: Any, flag: str | None = None
    ) -> None:
        if isinstance(value, str) and not value.strip():
            parser.error(empty_message(str(flag)))
        super().__call__(parser, options, value, flag)


class StoreLast(argparse.Action):
    """Stores the last value of an option. If that replaces another one, it adds a line to ``_warnings``."""

    def __call__(
        self, parser: argparse.ArgumentParser, options: argparse.Namespace, value: Any, flag: str | None = None
    ) -> None:
        if getattr(options, self.dest, None) not in (None, value):
            options._warnings = [*getattr(options, "_warnings", ()), f"{flag} is given twice; the last value counts"]
        setattr(options, self.dest, value)


class OnOrOff(argparse.BooleanOptionalAction):
    """Provides ``--name`` and ``--no-name``, and refuses the two together."""

    def __call__(
        self, parser: argparse.ArgumentParser, options: argparse.Namespace, value: Any, flag: str | None = None
    ) -> None:
        before = getattr(options, self.dest, None)
        super().__call__(parser, options, value, flag)
        if before not in (None, getattr(options, self.dest)):
            parser.error(f"{' and '.join(self.option_strings)} contradict each other")


class JoinWithCommas(argparse.Action):
    """Joins the values of a repeated option: ``--filter a --filter b`` is ``--filter a,b``."""

    def __call__(
        self, parser: argparse.ArgumentParser, options: argparse.Namespace, value: Any, flag: str | None = None
    ) -> None:
        before = getattr(options, self.dest, None)
        setattr(options, self.dest, value if before is None else f"{before},{value}")
