"""Runs a parsed command on an agent: by its own steps, or else in the way of its kind."""

from __future__ import annotations

from girginosvm.cli import remote
from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import exit_code_of
from girginosvm.cli.parsing import backup_names, selector_options
from girginosvm.cli.running.steps import find_step


def run(invocation: Invocation, client: Client, console: Console) -> int:
    """Carry out a command, and return its exit code."""
    command = invocation.command
    if command["name"] in backup_names.COMMANDS:
        backup_names.choose_newest(invocation, client, console)
    if (prepare := find_step(command["name"], "prepare")) and not prepare(invocation, client, console):
        return 0
    own_run = find_step(command["name"], "run")
    if own_run and (exit_code := own_run(invocation, client, console)) is not None:
        return int(exit_code)
    if command["kind"] == "stream":
        return (remote.print_stream if command["method"] == "GET" else remote.upload)(invocation, client, console)
    return (_run_change if command["kind"] == "command" else _run_query)(invocation, client, console)


def _run_change(invocation: Invocation, client: Client, console: Console) -> int:
    invocations, selection = invocation.for_each_name(), selector_options.query_of(invocation.options)
    if len(invocations) == 1 and not selection:
        return remote.execute(invocation, client, console)
    from girginosvm.cli import batch, vm_selection  # rarely needed

    invocations = vm_selection.select_vms(invocation, client, console) if selection else invocations
    return batch.execute_all(invocations, client, console)


def _run_query(invocation: Invocation, client: Client, console: Console) -> int:
    name = invocation.command["name"]
    answer = remote.fetch(invocation, client, console)
    next_cursor = answer.pop("next", "") if invocation.command.get("paged") else ""
    if invocation.is_table and (show := find_step(name, "show")):
        show(invocation, client, console, answer)
        return exit_code_of(name, answer)
    if complete := find_step(name, "complete"):
        answer = complete(invocation, client, console, answer)
    console.print_result(answer, invocation)
    remote.print_notes(invocation, client, console, answer)
    if next_cursor:
        console.stdout.flush()  # the hint belongs below the table
        sort = remote.terminal_sort(invocation, console)
        options = f"{f'--sort {sort} ' if sort else ''}--cursor {next_cursor}"
        console.print_message(f"more rows follow; for the next page: {options}")
    return exit_code_of(name, answer)
