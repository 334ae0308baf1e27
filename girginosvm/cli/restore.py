"""`restore` and `vm backup restore --all`: they show what would be restored, and ask."""

from __future__ import annotations

import contextlib
import os
import sys
import time
from collections.abc import Callable
from typing import Any

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import confirmation
from girginosvm.cli.display.output import Console
from girginosvm.cli.display.progress import ProgressPrinter, wait_for_operation
from girginosvm.cli.errors import CliError
from girginosvm.cli.running.new_vms import current_notes
from girginosvm.core.texts.command_names import shown_name

_PREVIEW_COLUMNS = ("name", "project", "action", "backup_at", "backup", "disks", "problem")
_RESULTS_INTERVAL_S = 2.0
_MAX_ASKED_VMS = 20  # each costs a request, to learn whether it waits for its start order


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
        if "rehearsal" in refused.partition("; ")[0]:  # the hint follows the reason
            raise CliError("Unsafe", "backup-other-line", refused)
        raise CliError("Unsafe", "cluster-running", refused)
    if not confirmation.can_ask(console):
        hint = "use --yes to confirm, or --dry-run to see the effect"
        raise CliError(
            "Unsafe", "confirm-missing", "restore needs confirmation, but stdin is not a terminal", hint=hint
        )
    console.print_preview(preview)
    console.stderr.write(
        "\nThese users, tenants and tokens will work again, with the passwords of that time.\n"
        "Replace the state of this node by the backup? [y/N] "
    )
    console.stderr.flush()
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise CliError("Conflict", "not-confirmed", "not confirmed; nothing was changed", hint="answer y, or use --yes")


def restore_all(invocation: Invocation, client: Client, console: Console, send: Callable[[], Any]) -> int:
    """Ask, wait for all VMs, and list what has become of each. Raises CliError ``batch-failed`` if one has failed."""
    options = invocation.options
    if options._dry_run:
        _print_plan(invocation, console, _preview_all(invocation, client))
        console.print_message("dry run: nothing was changed")
        return 0
    failure = None
    if not options._yes:
        _ask_for_all(invocation, client, console)
    else:
        try:
            _print_left_out(console, _preview_all(invocation, client))
        except CliError as error:  # as a rule, the command itself fails for the same reason
            failure = error
    started = send()
    if failure:
        console.print_message(f"Warning: the VMs that are left out could not be listed: {failure.detail}")
    return follow_batch(invocation, client, console, started, "restored")


class _BatchProgress(ProgressPrinter):
    """Prints the result of each VM of a batch when it is known, and for which VMs the others wait."""

    def __init__(self, invocation: Invocation, client: Client, console: Console, verb: str) -> None:
        super().__init__(console.stderr, console.stderr_is_tty)
        self._invocation, self._client, self._console, self._verb = invocation, client, console, verb
        self._printed: set[int] = set()
        self._waits: dict[str, str] = {}
        self._step: dict[str, str] = {}
        self._next_s = 0.0

    def update(self, operation: dict[str, Any]) -> None:
        """Show the batch under the name of its command, with the number of VMs that are left."""
        is_running = operation.get("state") == "running"
        if is_running and time.monotonic() >= self._next_s:
            with contextlib.suppress(CliError):  # the next poll reports what is wrong
                self._follow(self._client.get(f"/v1/operations/{operation['id']}/results").value["items"])
            self._next_s = time.monotonic() + _RESULTS_INTERVAL_S
        super().update(operation | {"kind": self._invocation.command["name"]} | (self._step if is_running else {}))

    def print_results(self, results: list[dict[str, Any]]) -> None:
        """Print the results that have become known, if the output is for people."""
        for number, result in enumerate(results if self._invocation.is_table else ()):
            if number in self._printed or result.get("state") == "running":
                continue
            self._printed.add(number)
            self.clear()
            problem = result["problem"]
            outcome = f"failed: {problem['detail']}" if problem else f"{self._verb} on {result['node']}"
            self._console.print_line(f"{result['name']}: {outcome}")
            for note in () if problem else current_notes(self._client, result["vm"]):
                self._console.print_message(f"  {self._console.advise(note, False)}")
            hint = (result.get("refusal") or problem or {}).get("hint")
            for remark in (*result["remarks"], *([f"hint: {hint}"] if hint else [])):
                self._console.print_line(f"  {remark}")

    def _follow(self, results: list[dict[str, Any]]) -> None:
        self.print_results(results)
        running = [result for result in results if result["state"] == "running"]
        self._step = {"step": f"running, {len(running)} left"}
        for result in [result for result in running if result["operation"]][:_MAX_ASKED_VMS]:
            wait = self._client.get(f"/v1/vms/{result['vm']}").value.get("start_wait")
            name, others = result["name"], ", ".join(wait["vms"]) if wait else ""
            if others and others != self._waits.get(result["vm"]):
                self._waits[result["vm"]] = others
                self.print_line(f"{name}: waits for {others}; to start it now: {self._console.prog} vm start {name}")


def follow_batch(invocation: Invocation, client: Client, console: Console, started: Any, verb: str) -> int:
    """Wait for a batch of restores, and list what has become of each VM. ``verb`` is the word for a success."""
    options = invocation.options
    operation, failure = started.get("operation"), None
    if options._no_wait or not operation:
        console.print_result(started, invocation)
        return 0
    progress = _BatchProgress(invocation, client, console, verb)
    try:
        wait_for_operation(client, operation, progress, timeout_s=options._timeout)
    except KeyboardInterrupt:
        console.print_message(f"the restores continue: {console.prog} operation show --results {operation}")
        raise
    except CliError as error:
        if error.code != "batch-failed":
            raise
        failure = error
    results = client.get(f"/v1/operations/{operation}/results").value
    if not invocation.is_table:
        console.print_result(results, invocation)
    progress.print_results(results["items"])
    if failure:
        failure.hint = (
            f"follow the advice for each VM that has failed, then repeat the command; VMs that are already {verb} are "
            "kept"
        )
        raise failure
    return 0


def _preview_all(invocation: Invocation, client: Client) -> dict[str, Any]:
    given = {name: value for name, value in invocation.parameters.items() if name != "start"}
    query = {name: ",".join(value) if isinstance(value, list | tuple) else value for name, value in given.items()}
    preview: dict[str, Any] = client.get(invocation.command["preview_path"], query).value
    return preview


def _describe(item: dict[str, Any], outcome: str) -> list[str]:
    """Return the lines for one VM of the plan."""
    remarks = [f"  {remark['says']}" for remark in item.get("remarks", ())]
    hint = [f"  hint: {item['hint']}"] if item.get("hint") else []
    return [f"{item['project']}/{item['name']} ({item['id']}): {outcome}", *remarks, *hint]


def _print_left_out(console: Console, preview: dict[str, Any]) -> None:
    for item in preview.get("left_out", ()):
        for line in _describe(item, "left out"):
            console.print_message(line)


def _print_plan(invocation: Invocation, console: Console, preview: dict[str, Any]) -> None:
    """Print the VMs, and below them each one that is left out, replaced or changed, with the reasons."""
    left_out = preview.get("left_out", [])
    if not invocation.is_table:
        console.print_result(preview, invocation)
        _print_left_out(console, preview)
        return
    items = [item | {"disks": " ".join(item.get("disks", ()))} for item in (*preview["items"], *left_out)]
    items = [item | {"action": "refuse"} if item.get("problem") else item for item in items]
    columns = [name for name in _PREVIEW_COLUMNS if name != "disks" or any(item["disks"] for item in items)]
    console.print_result({"items": [{name: item.get(name) for name in columns} for item in items]}, invocation)
    for item in (item for item in items if item.get("remarks") or item.get("hint")):
        for line in _describe(item, item["action"]):
            console.print_line(line)
    summaries = ((item["name"], item["summary"]["says"]) for item in preview["items"] if item.get("summary"))
    console.stdout.flush()
    for name, sentence in summaries:
        console.print_message(f"{name}: {sentence}")


def _ask_for_all(invocation: Invocation, client: Client, console: Console) -> None:
    if not confirmation.can_ask(console):
        detail = f"{shown_name(invocation.command['name'])} needs confirmation, but stdin is not a terminal"
        raise CliError("Unsafe", "confirm-missing", detail, hint="use --yes to confirm, or --dry-run to see the effect")
    confirmed = None
    while (preview := _preview_all(invocation, client)) != confirmed:  # a scan may end while the question is open
        if confirmed:
            console.print_message("\nThe plan has changed meanwhile:")
        _ask_for_plan(console, preview)
        confirmed = preview


def _ask_for_plan(console: Console, preview: dict[str, Any]) -> None:
    _print_left_out(console, preview)
    for item in preview["items"]:
        source = "its intact disks, with all its writes" if item.get("disks") else f"backup of {item['backup_at']}"
        outcome = f"will be refused: {item['problem']}" if item["problem"] else source
        for line in _describe(item, outcome):
            console.print_message(line)
    console.stderr.write("\nIf their originals still run, these VMs will run twice. Restore them? [y/N] ")
    console.stderr.flush()
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise CliError("Conflict", "not-confirmed", "not confirmed; nothing was changed", hint="answer y, or use --yes")
