"""Foresees in a dry run that the saved memory of a hibernated VM prevents a change."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import quote

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console

# The destructive commands that change the disks or the node of a VM. The preview of a recovery has its own refusals.
_CHANGING: Final = ("drbd promote", "ha promote", "vm disk rm", "vm rebuild", "vm snapshot revert")


def warn_of_saved_memory(invocation: Invocation, preview: Any, client: Client, console: Console) -> None:
    """Say in a dry run that the command would be refused, if it changes a hibernated VM."""
    name, values = invocation.command["name"], invocation.values
    if name == "vm backup restore" and values.get("replace") and not preview.get("refused"):
        given = client.get(f"/v1/vm-backups/{quote(str(values['backup']), safe='')}").value["vm"]
    elif name in _CHANGING:
        given = values["vm"]
    else:
        return
    is_fetched = invocation.command.get("preview_path") == "/v1/vms/{vm}"
    vm = preview if is_fetched else client.get(f"/v1/vms/{quote(str(given), safe='')}").value
    if vm.get("state") == "hibernated":
        console.print_message(
            f"this would be refused: VM {vm['name']} is hibernated; start it first, or discard its memory: "
            f"{console.prog} vm hibernate {given} --discard-memory"
        )
