"""Previews of destructive commands, and the question before they are carried out."""

from __future__ import annotations

import re
import sys
from collections.abc import Sequence
from typing import Any, Final

from girginosvm.cli.client import Client
from girginosvm.cli.command_table import COMMANDS, LIST_PATHS
from girginosvm.cli.commands import CommandField, Invocation, translate_error
from girginosvm.cli.display.cells import escape_control_characters
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError
from girginosvm.core.parsing.units import GIB, format_size

# Commands for which a question of one line is enough: what is done, and the word for one object and for several.
_QUESTIONS: Final = {
    "vm delete": ("Delete", "VM", "VMs"),
    "image rm": ("Delete", "image", "images"),
    "storage disk delete": ("Delete", "disk", "disks"),
    "storage disk forget": ("Remove from the list of retained disks:", "disk", "disks"),
}
# Commands that delete only what is empty: the fields of the preview that count the contents, and their words.
_CONTENTS: Final = {
    "customer rm": {"vms": "VMs"},
    "project rm": {"vms": "VMs", "networks": "networks", "retained_disks": "retained disks", "backups": "backups"},
    "dcim site rm": {"racks": "racks"},
    "dcim rack rm": {"devices": "devices"},
}
# A reason for refusal, followed by its error code.
_REFUSAL: Final = re.compile(r"(?P<detail>.*) \((?P<code>[a-z0-9-]+)\)", re.DOTALL)


def can_ask(console: Console) -> bool:
    """Return whether a user would see a question, and could answer it."""
    return sys.stdin.isatty() and console.stderr_is_tty


def confirm(invocations: Sequence[Invocation], client: Client, console: Console) -> dict[Invocation, CliError]:
    """Ask the user to confirm a destructive command for all its objects. Raises CliError if it is not confirmed.

    Returns the errors of the objects for which the server would refuse the command. A single one is raised.

    A script need not confirm a command that affects only what it names. If it affects more, as removing a node does,
    ``--yes`` or ``--confirm`` is required.
    """
    first, refused = invocations[0], {}
    only_creates = first.command["name"] == "vm backup restore" and not first.values.get("replace")
    if not (only_creates or first.options._yes or first.values.get("confirm")):
        if can_ask(console):
            refused = _ask(invocations, client, console)
        elif first.command.get("preview_path"):
            detail = f"{first.command['name']} needs confirmation, but stdin is not a terminal"
            hint = "use --yes to confirm, or --dry-run to see the effect"
            raise CliError("Unsafe", "confirm-missing", detail, hint=hint)
    if any(field["name"] == "confirm" for field in first.command["fields"]):
        for invocation in invocations:
            invocation.values["confirm"] = True
    return refused


def dry_run(invocations: Sequence[Invocation], client: Client, console: Console) -> int:
    """Show what a destructive command would affect, without changing anything."""
    first = invocations[0]
    for invocation in invocations:
        value = _fetch_preview(invocation, client)
        if first.command["name"] == "vm delete" and first.is_table and isinstance(value, dict):
            console.print_line(_describe_deletion(invocation, value))
        elif first.command["name"] == "vm convert" and first.is_table:
            for change in value["changes"]:
                console.print_line(change)
            _warn_of_refusal(invocation, value, console)
        elif value is not None:
            console.print_result(value, invocation)
            if note := _snapshot_note(invocation, value):
                console.print_message(note)
            _warn_of_refusal(invocation, value, console)
    names = [str(value) for invocation in invocations for value in invocation.positional_values.values()]
    console.print_message(f"dry run: {_command_line(first, console.prog, names)}: nothing was changed")
    return 0


def _snapshot_note(invocation: Invocation, vm: Any) -> str:
    """Return what `vm disk rm` does to the snapshots of a VM that has some, or else an empty string."""
    if invocation.command["name"] != "vm disk rm" or not vm.get("snapshots"):
        return ""
    return "The disk's part of each snapshot goes with it: no revert brings the disk or its earlier data back."


def _warn_of_refusal(invocation: Invocation, preview: Any, console: Console) -> None:
    """Say that the server would refuse the command. The dry run itself has worked, so its exit code stays 0."""
    try:
        _check_refusal(str(invocation.command["name"]), preview, invocation.values)
    except CliError as error:
        console.print_message(f"this would be refused: {error.detail}")


def _describe_deletion(invocation: Invocation, vm: dict[str, Any]) -> str:
    """Return a line with what `vm delete` would do to a VM and its disks."""
    count = len(vm.get("disks") or [None])
    disks = f"{count} {'disk' if count == 1 else 'disks'} of {format_size(int(vm.get('disk_gb') or 0) * GIB)}"
    verb = "deletes" if invocation.values.get("purge") else "keeps"
    text = f"would delete {_describe(vm, str(invocation.values.get('vm')))}; {verb} {disks}"
    try:
        _check_refusal("vm delete", vm, invocation.values)
    except CliError as error:
        return f"this would be refused: {error.detail}" if vm.get("delete_protection") else f"{text}; needs --force"
    return text


def _ask(invocations: Sequence[Invocation], client: Client, console: Console) -> dict[Invocation, CliError]:
    """Show the effect and ask, except for what the server would refuse. Returns or raises these errors."""
    refused: dict[Invocation, CliError] = {}
    previews: list[Any] = []
    for invocation in invocations:
        try:
            preview = _fetch_preview(invocation, client)
            if len(invocations) == 1 and _deletes_running_vm(invocation, preview):
                invocation.values["force"] = True  # the question says that it is powered off
            _check_refusal(str(invocation.command["name"]), preview, invocation.values)
        except CliError as error:
            if len(invocations) == 1:
                raise
            refused[invocation] = error
            error = translate_error(invocation.command, error, COMMANDS, console.prog)
            console.print_error(error, str(next(iter(invocation.positional_values.values()))))
        else:
            previews.append(_select_object(invocation, preview))
    if not previews:
        return refused
    question = _short_question(invocations[0], previews)
    if not question:
        for preview in previews:
            if invocations[0].command["name"] == "vm convert":
                console.stderr.writelines(f"{escape_control_characters(line)}\n" for line in preview["changes"])
            else:
                console.print_preview(preview)
            console.stderr.write("\n")
            if note := _snapshot_note(invocations[0], preview):
                console.stderr.write(f"{note}\n")
        names = [str(value) for invocation in invocations for value in invocation.positional_values.values()]
        command_line = _command_line(invocations[0], console.prog, names)
        question = f"{invocations[0].command['summary']}: {command_line}. Continue?"
    require_yes(question, console)
    return refused


def require_yes(question: str, console: Console) -> None:
    """Ask a question on the terminal. Raises CliError for any other answer than yes."""
    console.stderr.write(escape_control_characters(f"{question} [y/N] "))
    console.stderr.flush()
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise CliError("Conflict", "not-confirmed", "not confirmed; nothing was changed", hint="answer y, or use --yes")


def _is_on(vm: dict[str, Any]) -> bool:
    return vm.get("desired") == "on" or vm.get("state") == "running"


def _deletes_running_vm(invocation: Invocation, preview: Any) -> bool:
    """Whether the command deletes a VM that is on, and whose node is reachable."""
    is_deletion = invocation.command["name"] == "vm delete" and isinstance(preview, dict)
    return is_deletion and _is_on(preview) and preview.get("heard") is not False


def _select_object(invocation: Invocation, preview: Any) -> Any:
    """Return the object in a preview. If it was named by the beginning of its id, the request gets the whole id:
    the question shows its name, and exactly that object is meant."""
    if isinstance(preview, dict) and "items" in preview and len(preview["items"]) == 1 and invocation.positional_values:
        preview = preview["items"][0]
    object_id = str(preview.get("id") or "") if isinstance(preview, dict) else ""
    for name, value in invocation.positional_values.items():
        if object_id and object_id.startswith(str(value).strip().lower()) and preview.get("name") != value:
            invocation.values[name] = object_id
    return preview


def _fetch_preview(invocation: Invocation, client: Client) -> Any:
    """Return what the command would affect, or None if the server cannot show it."""
    command = invocation.command
    if command["name"] == "vm backup restore":  # its preview takes all its options
        lists = {name: ",".join(map(str, invocation.values.get(name) or ())) or None for name in ("networks", "disks")}
        return client.get(invocation.path, invocation.parameters | lists).value
    if command["name"] == "vm import-host cancel":
        from girginosvm.cli.transfer.host_imports import unfinished  # rarely needed

        return unfinished(invocation, client)
    if command.get("preview_path"):
        flags = {name: value for name, value in invocation.parameters.items() if value is True and name != "confirm"}
        shows_vm = command["preview_path"] == "/v1/vms/{vm}"  # it is the same with all flags
        return client.get(invocation.fill_path(command["preview_path"]), {} if shows_vm else flags).value
    if "{snapshot}" in command["path"]:
        return client.get(invocation.path.removesuffix("/revert" if command["method"] == "POST" else "")).value
    object_path = str(command["path"]).removesuffix("/file")  # the preview of a file is the object that has it
    list_path, _, last_part = object_path.rpartition("/")
    if not last_part.startswith("{"):
        return None
    if any(candidate["path"] == command["path"] and candidate["method"] == "GET" for candidate in COMMANDS):
        return client.get(invocation.path).value
    if list_path in LIST_PATHS.values():
        name = str(next(iter(invocation.values.values())))
        if "/" in name:
            return client.get(list_path, {"filter": f"path={name}"}).value
        value = client.get(list_path, {"filter": f"id~{name}"}).value  # a part of the id is enough
        value["items"] = [item for item in value["items"] if str(item["id"]).startswith(name.lower())]
        return value
    return None


def _command_line(invocation: Invocation, prog: str, names: Sequence[str] = ()) -> str:
    """Return the command line with the arguments that say what it affects."""
    command, values = invocation.command, invocation.values
    words = [prog, str(command["name"]), *(names or map(str, invocation.positional_values.values()))]
    options = [field for field in command["fields"] if field["name"] not in command["positionals"]]
    options = [field for field in options if field["name"] in values]
    words += [f"--{field['flag']}" for field in options if values[field["name"]] is True]
    words += [f"--{field['flag']} {values[field['name']]}" for field in options if _names_object(field)]
    return " ".join(words)


def _names_object(field: CommandField) -> bool:
    return bool(field.get("ref")) or field["name"] == "number"


def _check_refusal(command: str, preview: Any, values: dict[str, Any]) -> None:
    """Raise the error with which the server would refuse the command in the present state."""
    if not isinstance(preview, dict):
        return
    if reason := str(preview.get("refused") or ""):
        match = _REFUSAL.fullmatch(reason)
        raise CliError("Conflict", match["code"], match["detail"]) if match else CliError("Conflict", "", reason)
    if command == "vm snapshot revert" and preview.get("other_customer") and not values.get("other_customer"):
        detail = f"snapshot {preview['name']} is from before the VM came to its customer"
        raise CliError("Unsafe", "disk-of-other-customer", detail, hint="--other-customer")
    if command == "image rm" and (clones := preview.get("vms", 0) + preview.get("retained_disks", 0)):
        detail = f"cannot delete image {preview['name']}: linked clones need it (VMs and retained disks: {clones})"
        hint = "girginosvm vm list and girginosvm storage disk list show them"
        raise CliError("InUse", "image-in-use", detail, hint=hint)
    if found := [f"{word} ({preview[key]})" for key, word in _CONTENTS.get(command, {}).items() if preview.get(key)]:
        noun = command.split()[-2]
        raise CliError("InUse", f"{noun}-in-use", f"cannot delete {noun} {preview['name']}: it has {', '.join(found)}")
    if command == "vm delete" and preview.get("delete_protection"):
        detail = f"cannot delete VM {preview['name']}: it is protected against deletion"
        hint = f"end that first: girginosvm vm set {preview['name']} --no-delete-protection"
        raise CliError("Conflict", "vm-delete-protected", detail, hint=hint)
    if command == "vm delete" and _is_on(preview) and not values.get("force"):
        name = preview.get("name") or values.get("vm")
        if preview.get("heard") is False:
            node, state = preview.get("node"), preview.get("state")
            detail = f"cannot delete VM {name}: its node {node} is unreachable, last known state: {state}"
            hint = (
                f"use --force to delete it when {node} is back; to run it on another node: girginosvm vm recover "
                f"{name}; if that host is lost for good, remove the node with its VMs: "
                f"girginosvm membership remove {node} --lost"
            )
            raise CliError("Conflict", "vm-running", detail, hint=hint)
        hint = f"girginosvm vm stop {name}, or delete it with --force"
        raise CliError("Conflict", "vm-running", f"VM {name} is running", hint=hint)


def _short_question(invocation: Invocation, previews: Sequence[Any]) -> str:
    """Return a question that names the objects and the effect, or an empty string if it needs the whole preview."""
    command, count = str(invocation.command["name"]), len(previews)
    if command not in _QUESTIONS or not all(isinstance(preview, dict) for preview in previews):
        return ""
    verb, singular, plural = _QUESTIONS[command]
    given = next(iter(invocation.positional_values.values()), "")
    names = ", ".join(_describe(preview, str(given)) for preview in previews)
    return f"{verb} {singular if count == 1 else f'{count} {plural}:'} {names}?{_effect(command, previews, invocation)}"


def _describe(preview: dict[str, Any], given: str) -> str:
    name = preview.get("name") or preview.get("path") or given
    parts = [str(preview["state"])] if preview.get("state") not in (None, "", "retained", "ready") else []
    if parts and preview.get("heard") is False:  # the last known state
        parts.insert(0, "was")
    parts += [f"on {preview['node']}"] if preview.get("node") else []
    return f"{name} ({' '.join(parts)})" if parts else str(name)


def _effect(command: str, previews: Sequence[dict[str, Any]], invocation: Invocation) -> str:
    match command:
        case "vm delete":
            disks = sum(len(preview.get("disks") or [None]) for preview in previews)
            owner = "Its" if len(previews) == 1 else "Their"
            verb = "deleted, too" if invocation.values.get("purge") else "kept"
            power = " It will be powered off." if len(previews) == 1 and _is_on(previews[0]) else ""
            return f"{power} {owner} {'disk is' if disks == 1 else 'disks are'} {verb}."
        case "storage disk delete":
            return " Their data is lost." if len(previews) > 1 else " Its data is lost."
        case "storage disk forget":
            return " The files stay." if len(previews) > 1 else " The file stays."
        case _:
            return ""
