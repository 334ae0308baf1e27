"""Turns `event list --since` into a condition of the filter."""

from __future__ import annotations

import time

from girginosvm.cli.diagnostics.logs.since import parse_since
from girginosvm.cli.errors import usage_error


def with_since(conditions: str, since: str, prog: str) -> str:
    """Add the earliest time of an event to a filter. Raises CliError (exit code 2) if ``since`` is not a time."""
    try:
        since_s = parse_since(since, time.time())
    except ValueError as error:
        raise usage_error(f"invalid value for --since: {error}", f"{prog} --help") from error
    return ",".join(filter(None, [conditions, f"at>={round(since_s * 1000)}"]))
