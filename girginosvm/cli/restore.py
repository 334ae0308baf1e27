"""`restore`: shows what an archive has, asks, and waits until the node has restarted with it."""

from __future__ import annotations

import os
import sys
from typing import Any

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import confirmation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError


def prepare(invocation: Invocation, client: Client, console: Console) -> bool:
    """Return whether the restore is confirmed, which is then in the invocation. It is not after a dry run."""
    values, options = invocation.values, invocation.options
    values["file"] = os.path.abspath(os.path.expanduser(values["file"]))  # the agent has another directory
    if options._dry_run:
        console.print_result(_preview(invocation, client), invocation)
        console.print_message("dry run: nothing was changed")
        return False
    if not (options._yes or values.get("confirm")):
        _ask(invocation, client, console)
    values["confirm"] = True
    return True


def _preview(invocation: Invocation, client: Client) -> dict[str, Any]:
    body = {**invocation.parameters, "confirm": False}
    preview = client.send("POST", invocation.path, body, "").value
    return {name: value for name, value in preview.items() if name not in ("done", "member", "old_state")}


def _ask(invocation: Invocation, client: Client, console: Console) -> None:
    preview = _preview(invocation, client)
    if refused := preview.pop("refused"):
        raise CliError("Unsafe", "cluster-running", refused)
    if not confirmation.can_ask(console):
        hint = "use --yes to confirm, or --dry-run to see the effect"
        raise CliError(
            "Unsafe", "confirm-missing", "restore needs confirmation, but stdin is not a terminal", hint=hint
        )
    console.print_preview(preview)
    console.stderr.write(
        "\nThese users and tokens will work again, with the passwords of that time.\n"
        "Replace the state of this node by the backup? [y/N] "
    )
    console.stderr.flush()
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise CliError("Conflict", "not-confirmed", "not confirmed; nothing was changed", hint="answer y, or use --yes")
