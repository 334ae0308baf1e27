"""Carries out one command for several objects: `vm start a b c`. A failure of one does not stop the others."""

from __future__ import annotations

import time
from collections.abc import Container
from typing import Any

from girginosvm.cli import remote
from girginosvm.cli.client import Client
from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.commands import Invocation, translate_error
from girginosvm.cli.display import confirmation
from girginosvm.cli.display.notes import result_warnings, without_needless_fields
from girginosvm.cli.display.output import Console
from girginosvm.cli.display.progress import ProgressPrinter, check_operation, wait_for_operation
from girginosvm.cli.errors import STILL_RUNNING, CliError, StillRunning, error_from_response, usage_error

# These errors concern the connection or the user: every other request would fail, too.
_FATAL_CODES = frozenset({"agent-unreachable", "certificate-untrusted", "sign-in-needed", "url-invalid"})
# For a second word that was meant as something else than a VM: the option that it needs.
_SECOND_WORDS = {"vm migrate": "--node", "vm snapshot create": "--name"}
# The commands that the server carries out as one operation for many VMs.
_BATCH_PATHS = {
    "vm start": "/v1/batches/start",
    "vm stop": "/v1/batches/stop",
    "vm reboot": "/v1/batches/reboot",
    "vm delete": "/v1/batches/delete",
    "vm migrate": "/v1/batches/migrate",
    "vm snapshot create": "/v1/batches/snapshot",
}
_MAX_BATCH_VMS = 1000
# For more objects than this, a sentence is not worth a further request for each.
_MAX_LOOKUPS = 50
# After these errors of a batch nothing was changed: a name is wrong, or the server is older.
_REFUSED_FAMILIES = frozenset({"Invalid", "Missing", "Conflict", "Forbidden"})


class _Task:
    """The command for one object, and what has become of it."""

    def __init__(self, invocation: Invocation, name: str) -> None:
        self.invocation = invocation
        self.name = name
        self.answer: dict[str, Any] = {}
        self.state = "done"
        self.error: CliError | None = None
        self.exit_code = 0

    @property
    def operation(self) -> str:
        """The ID of the operation that does the work, or an empty string."""
        return str(self.answer.get("operation") or "")

    def fail(self, error: CliError) -> None:
        self.state, self.error, self.exit_code = "failed", error, error.exit_code

    def result(self) -> dict[str, Any]:
        """Return the answer with the name, the state and the error of this object, for programs."""
        problem = {"code": self.error.code, "detail": self.error.detail} if self.error else None
        return {"name": self.name, **self.answer, "state": self.state, "problem": problem}


def execute_all(invocations: list[Invocation], client: Client, console: Console) -> int:
    """Carry out a command for several objects, after one confirmation. Returns the exit code of the first failure."""
    tasks = [_Task(invocation, str(next(iter(invocation.positional_values.values())))) for invocation in invocations]
    first, refused = invocations[0], dict[Invocation, CliError]()
    if first.command["name"] == "vm set" and "name" in first.values and len(tasks) > 1:
        raise usage_error(f"--name renames one VM, not {len(tasks)}")
    if first.command.get("destructive"):
        if first.options._dry_run:
            return confirmation.dry_run(invocations, client, console)
        refused = confirmation.confirm(invocations, client, console)
        for task in tasks:
            if task.invocation in refused:
                task.fail(refused[task.invocation])
    elif first.command["name"] in _SECOND_WORDS:
        _require_vms(invocations, client, console)
    batches = _send_all([task for task in tasks if task.error is None], client)
    _wait(tasks, refused, client, console)
    if not first.is_table:
        console.print_result({"items": [task.result() for task in tasks]}, first)
    elif any(task.exit_code or task.state == "running" for task in tasks):
        for batch in batches:
            console.print_message(f"All results: {console.prog} operation show --results {batch}")
    if first.command["name"] == "vm delete" and any(task.error is None for task in tasks):
        remote.print_notes(first, client, console, None)
    return next((task.exit_code for task in tasks if task.exit_code), 0)


def _require_vms(invocations: list[Invocation], client: Client, console: Console) -> None:
    """Raise the error of a VM that does not exist before any of them is changed."""
    for invocation in invocations:
        try:
            client.get(invocation.fill_path("/v1/vms/{vm}"))
        except CliError as error:
            if error.code != "vm-missing":
                raise
            name = invocation.values["vm"]
            command = invocation.command["name"]
            hint = f"no VM was changed; did you mean: {console.prog} {command} VM {_SECOND_WORDS[command]} {name}"
            raise CliError(error.family, "vm-missing", error.detail, hint=hint) from error


def _send_all(tasks: list[_Task], client: Client) -> list[str]:
    """Send the requests, as batches where that is possible. Returns the operations of these."""
    batches = []
    for start in range(0, len(tasks), _MAX_BATCH_VMS):
        part = tasks[start : start + _MAX_BATCH_VMS]
        if batch := _send_batch(part, client):
            batches.append(batch)
        else:
            for task in part:
                _send(task, client)
    return batches


def _send_batch(tasks: list[_Task], client: Client) -> str:
    """Returns its operation, or nothing if each VM needs a request of its own. That is so with ``--key``, which
    applies to each VM: the command may be repeated with more of them."""
    first = tasks[0].invocation
    path = _BATCH_PATHS.get(first.command["name"])
    if path is None or len(tasks) == 1 or first.options._key:
        return ""
    body = {**first.parameters, "vms": [task.invocation.values["vm"] for task in tasks]}
    try:
        answer = client.send("POST", path, body, *remote.idempotency(first)).value
    except CliError as error:
        if error.family in _REFUSED_FAMILIES and error.code not in _FATAL_CODES:
            return ""
        if error.family == "Unknown":
            error.hint = "before you repeat the command, check whether it was accepted: girginosvm operation list"
        raise
    batch = str(answer["operation"])
    warnings = dict(zip(answer.get("warned_vms", ()), answer.get("warnings", ()), strict=True))
    results = client.get(f"/v1/operations/{batch}/results").value["items"]
    if len(results) < len(tasks):  # two names of one VM
        by_id = {result["vm"]: result for result in results}
        results = [by_id[client.get(task.invocation.fill_path("/v1/vms/{vm}")).value["id"]] for task in tasks]
    for task, result in zip(tasks, results, strict=True):
        if result["refusal"]:
            task.fail(error_from_response(0, result["refusal"]))
        else:
            task.answer, task.state = {name: result[name] for name in ("vm", "operation", "node")}, "running"
        if result["vm"] in warnings:
            task.answer["warnings"] = [warnings[result["vm"]]]
        task.answer["batch"] = batch
    return batch


def _send(task: _Task, client: Client) -> None:
    """Send the request of one object without waiting for its operation, so that all of them run at the same time."""
    try:
        response, _ = remote.send(task.invocation, client, can_server_wait=False)
    except CliError as error:
        if error.code in _FATAL_CODES:
            raise
        task.fail(error)
        return
    task.answer = response.value if isinstance(response.value, dict) else {}
    if task.operation and response.status == 202:
        task.state = "running"


def _wait(tasks: list[_Task], refused: Container[Invocation], client: Client, console: Console) -> None:
    """Wait for the operations, and print a line for each object as soon as its result and those before are known."""
    options = tasks[0].invocation.options
    deadline_s = None if options._timeout is None else time.monotonic() + options._timeout
    progress = ProgressPrinter(console.stderr, console.stderr_is_tty)
    for n, task in enumerate(tasks):
        if task.state == "running" and not options._no_wait:
            try:
                remaining_s = None if deadline_s is None else max(0.0, deadline_s - time.monotonic())
                ended = wait_for_operation(client, task.operation, progress, timeout_s=remaining_s)
                task.answer, task.state = remote.with_names(task.answer, check_operation(ended)), ended["state"]
            except StillRunning:
                task.exit_code = STILL_RUNNING
            except CliError as error:
                task.fail(error)
            except KeyboardInterrupt:
                for other in tasks[n:]:
                    if other.state == "running":
                        hint = f"{console.prog} operation show {other.operation}"
                        console.print_message(f"{other.name}: the operation continues: {hint}")
                raise
        if task.invocation not in refused:  # their errors were printed before the question
            _print_line(task, client if len(tasks) <= _MAX_LOOKUPS else None, console)


def _print_line(task: _Task, client: Client | None, console: Console) -> None:
    if task.error is not None:
        console.print_error(translate_error(task.invocation.command, task.error, COMMANDS, console.prog), task.name)
    elif console.has_reader(task.invocation):
        from girginosvm.cli.display.answers import print_sentence  # for terminals only

        answer = {name: item for name, item in task.answer.items() if name != "batch"}
        answer = without_needless_fields(task.invocation.command["name"], answer)
        print_sentence(answer | ({"state": task.state} if task.operation else {}), task.invocation, client, console)
    elif task.invocation.is_table:
        operation = f" ({console.prog} operation show {task.operation})" if task.state == "running" else ""
        console.print_line(f"{task.name}: {task.state}{operation}")
    if task.error is None:
        console.print_paragraphs(result_warnings(task.invocation.command["name"], task.answer))
