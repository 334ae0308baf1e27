"""Lets a command that reads a backup take the name of a VM, which then means its newest backup."""

from __future__ import annotations

import re
from typing import Any, Final
from urllib.parse import quote

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError

# Commands that delete or protect a backup are not here: they must name exactly one.
COMMANDS: Final = tuple(f"vm backup {verb}" for verb in ("restore", "show", "files", "verify", "screenshot"))
_ID: Final = r"(?i)[0-9a-f-]{8,}"
_START_OF_ID: Final = r"(?i)[0-9a-f]{4,}"
_MAX_LISTED: Final = 1000


def choose_newest(invocation: Invocation, client: Client, console: Console) -> None:
    """Replace the name of a VM by the ID of its newest complete backup, and say so. Other texts stay as they are.

    The choice is made once, so that the question and the request are about the same backup.
    """
    name = str(invocation.values.get("backup", "")).strip()
    if not name or re.fullmatch(_ID, name) or len(invocation.for_each_name()) > 1:
        return
    try:
        listed = client.get("/v1/vm-backups", {"vm": name, "limit": _MAX_LISTED}).value["items"]
    except CliError as error:
        if error.family not in ("Missing", "Forbidden", "Invalid"):
            raise
        return  # the request itself then says what is wrong
    if not listed:
        if not re.fullmatch(_START_OF_ID, name) and _is_vm(name, client):
            hint = (
                "a destination may have backups that the cluster does not know: girginosvm vm backup scan DESTINATION"
            )
            raise CliError("Missing", "vm-backup-missing", f"VM {name} has no backup", hint=hint)
        return
    hint = f"choose one by its ID: girginosvm vm backup list {name}"
    if len({backup["vm"] for backup in listed}) > 1:
        raise CliError("Conflict", "id-ambiguous", f"several VMs with backups have or had the name {name}", hint=hint)
    complete = [backup for backup in listed if backup["state"] == "complete" and not backup.get("other_line")]
    if not complete:
        raise CliError("Missing", "vm-backup-missing", f"VM {name} has no complete backup", hint=hint)
    newest = max(complete, key=lambda backup: (backup["taken_at"], not backup.get("copy_of")))
    invocation.values["backup"] = newest["id"]
    console.print_message(f"The newest backup of {name} is {newest['id']}, of {newest['taken_at']}.")
    if invocation.command["name"] == "vm backup restore" and not (
        invocation.options._dry_run or "or_older" in invocation.values
    ):
        invocation.values["or_older"] = invocation.options._implies_older = True


def drop_implied_option(invocation: Invocation, error: CliError) -> bool:
    """Take back what ``choose_newest`` has added, if an older cluster has refused it. Returns whether that was so."""
    is_named = "or_older" in error.detail or any(pointer == "/or_older" for pointer, _ in error.field_errors)
    is_refused = is_named and getattr(invocation.options, "_implies_older", False)
    return bool(is_refused and invocation.values.pop("or_older", None))


def with_backup_taken(answer: dict[str, Any], operation: dict[str, Any]) -> dict[str, Any]:
    """Return the answer of a restore with the remarks of its operation, and with the backup that it has used."""
    remarks = list(answer.get("remarks", ()))
    for said in operation.get("remarks", ()):
        if said not in remarks:
            remarks.append(said)
        if "damaged" in said["values"]:
            answer = answer | {"backup": said["values"]["backup"], "backup_at": said["values"]["time"]}
    return answer | {"remarks": remarks} if remarks else answer


def _is_vm(name: str, client: Client) -> bool:
    """Return whether a VM is known to have this name, which may begin with its project."""
    try:
        vm = client.get(f"/v1/vms/{quote(name, safe='')}").value
    except CliError:
        return False
    return bool(vm["name"].lower() == name.rpartition("/")[2].lower())
