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
from girginosvm.cli.running.saved_memory import warn_of_saved_memory
from girginosvm.cli.running.steps import Step, find_step
from girginosvm.core.texts.command_names import shown_name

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
    if not (first.options._yes or first.values.get("confirm")):
        if can_ask(console):
            refused = _ask(invocations, client, console)
        elif first.command.get("preview_path"):
            detail = f"{shown_name(first.command['name'])} needs confirmation, but stdin is not a terminal"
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
        if first.is_table and (lines := _own_step(invocation, "describe", value)) is not None:
            for line in lines:
                console.print_line(line)
            if not find_step(first.command["name"], "refuse"):  # otherwise the lines name the refusal
                _warn_of_refusal(invocation, value, console)
        elif value is not None:
            console.print_result(value, invocation)
            if note := _own_step(invocation, "warn", value):
                console.print_message(note)
            _warn_of_refusal(invocation, value, console)
        if isinstance(value, dict):
            warn_of_saved_memory(invocation, value, client, console)
    names = [str(value) for invocation in invocations for value in invocation.positional_values.values()]
    console.print_message(f"dry run: {_command_line(first, console.prog, names)}: nothing was changed")
    return 0


def _warn_of_refusal(invocation: Invocation, preview: Any, console: Console) -> None:
    """Say that the server would refuse the command. The dry run itself has worked, so its exit code stays 0."""
    try:
        _check_refusal(invocation, preview)
    except CliError as error:
        console.print_message(f"this would be refused: {error.detail}")


def _ask(invocations: Sequence[Invocation], client: Client, console: Console) -> dict[Invocation, CliError]:
    """Show the effect and ask, except for what the server would refuse. Returns or raises these errors."""
    refused: dict[Invocation, CliError] = {}
    previews: list[Any] = []
    for invocation in invocations:
        try:
            preview = _fetch_preview(invocation, client)
            _check_refusal(invocation, preview, is_asked_alone=len(invocations) == 1)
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
    ask = find_step(invocations[0].command["name"], "question")
    question = ask(invocations[0], previews) if ask and all(isinstance(each, dict) for each in previews) else ""
    if not question:
        for preview in previews:
            if (lines := _own_step(invocations[0], "describe", preview)) is not None:
                console.stderr.writelines(f"{escape_control_characters(line)}\n" for line in lines)
            else:
                console.print_preview(preview)
            console.stderr.write("\n")
            if note := _own_step(invocations[0], "warn", preview):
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
    if own_preview := find_step(command["name"], "preview"):
        return own_preview(invocation, client)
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
    words = [prog, shown_name(command["name"]), *(names or map(str, invocation.positional_values.values()))]
    options = [field for field in command["fields"] if field["name"] not in command["positionals"]]
    options = [field for field in options if field["name"] in values]
    words += [f"--{field['flag']}" for field in options if values[field["name"]] is True]
    words += [f"--{field['flag']} {values[field['name']]}" for field in options if _names_object(field)]
    return " ".join(words)


def _names_object(field: CommandField) -> bool:
    return bool(field.get("ref")) or field["name"] == "number"


def _own_step(invocation: Invocation, step: Step, preview: Any) -> Any:
    """Return the result of a command's own step for a preview, or None if there is no such step."""
    function = find_step(invocation.command["name"], step)
    return function(invocation, preview) if function and isinstance(preview, dict) else None


def _check_refusal(invocation: Invocation, preview: Any, *, is_asked_alone: bool = False) -> None:
    """Raise the error with which the server would refuse the command in the present state."""
    if isinstance(preview, dict) and (reason := str(preview.get("refused") or "")):
        match = _REFUSAL.fullmatch(reason)
        raise CliError("Conflict", match["code"], match["detail"]) if match else CliError("Conflict", "", reason)
    if is_asked_alone:
        _own_step(invocation, "include", preview)
    _own_step(invocation, "refuse", preview)
