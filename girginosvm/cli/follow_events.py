"""`event list --follow`: prints the newest events, and then each new one as it comes, until it is interrupted."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator
from typing import Any, Final

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import output
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import RESTARTING_FAMILIES, CliError

_PAGE_SIZE: Final = 500
_FIRST_ROWS: Final = 50
_INTERVAL_S: Final = 1.0


def follow_events(
    invocation: Invocation, client: Client, console: Console, *, sleep: Callable[[float], None] = time.sleep
) -> int:
    """Print events in the requested format: JSON has one event on each line."""
    batches = new_events(client, invocation.path, invocation.parameters, console.print_message, sleep)
    for n, rows in enumerate(batches):
        form = invocation.options._format or "table"
        if form == "json":
            for row in rows:
                console.print_line(json.dumps(row))
        elif form == "table":
            for row in rows:
                _print_event(row, console)
        elif rows:
            output.write({"items": rows}, form, console.stdout, with_titles=n == 0)
        console.stdout.flush()
    return 0


def new_events(
    client: Client,
    path: str,
    query: dict[str, Any],
    print_message: Callable[[str], None],
    sleep: Callable[[float], None],
) -> Iterator[list[dict[str, Any]]]:
    """Yield the newest events, and then those that are added. Survives a restart of the agent."""
    first_query = {"limit": _FIRST_ROWS, **query, "sort": "-index"}
    rows = client.get(path, first_query).value["items"][::-1]
    if not rows and query.get("filter"):  # begin behind the newest event of all
        last_index = max(
            (row["index"] for row in client.get(path, {"limit": 1, "sort": "-index"}).value["items"]), default=0
        )
    else:
        last_index = max((row["index"] for row in rows), default=0)
    is_connected = True
    while True:
        yield rows
        sleep(_INTERVAL_S)
        condition = ",".join(filter(None, [query.get("filter"), f"index>{last_index}"]))
        try:
            rows = _fetch_all(client, path, {"filter": condition, "sort": "index", "limit": _PAGE_SIZE})
        except CliError as error:
            if error.family not in RESTARTING_FAMILIES:
                raise
            if is_connected:
                print_message("connection lost; reconnecting")
            rows, is_connected = [], False
        else:
            if not is_connected:
                print_message("reconnected")
            is_connected = True
        last_index = max([last_index, *(row["index"] for row in rows)])


def _fetch_all(client: Client, path: str, query: dict[str, Any]) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = []
    while True:
        page = client.get(path, query).value
        rows += page["items"]
        if not page.get("next"):
            return rows
        query = {**query, "cursor": page["next"]}


def _print_event(row: dict[str, Any], console: Console) -> None:
    at = str(row["at"]).partition(".")[0].replace("T", " ").removesuffix("Z")
    reason = f" ({row['why']})" if row.get("why") else ""
    console.print_line(f"{at}Z  {row['actor']}  {row['text']}{reason}")
