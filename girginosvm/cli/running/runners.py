"""Short runners of single commands. Each imports what only its command needs, and `steps` names them."""

from __future__ import annotations

from typing import Final

from girginosvm.cli import remote
from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import STILL_RUNNING

_MAX_RESTORED_VMS: Final = 10_000


def install_node(invocation: Invocation, client: Client, console: Console) -> int:
    """Install a node over SSH. Returns exit code 11 if that still runs after the timeout."""
    from girginosvm.cli import node_installation

    node_installation.ask(invocation, client, console)
    value = remote.send(invocation, client, can_server_wait=False)[0].value
    options, hint = invocation.options, f"{console.prog} cluster installation show {value['id']}"
    if not options._no_wait:
        try:
            value = node_installation.follow(client, value, console, timeout_s=options._timeout)
        except KeyboardInterrupt:
            console.print_message(f"the installation continues: {hint}")
            raise
    shown = ("id", "address", "node", "state")
    remote.print_answer(
        {name: value[name] for name in shown} if invocation.is_table else value, invocation, client, console
    )
    if value["state"] == "running" and not options._no_wait:
        console.print_message(f"{console.prog}: still running; the installation continues: {hint}")
        return STILL_RUNNING
    return 0


def open_console(invocation: Invocation, client: Client, console: Console) -> int:
    """Connect the terminal to the console of a VM."""
    from girginosvm.cli import serial_console

    return serial_console.run(invocation, client, console, invocation.options._environment)


def export_if_asked(invocation: Invocation, client: Client, console: Console) -> int | None:
    """Export a VM and download the export, if `--output` names a file."""
    if not invocation.options._output:
        return None
    from girginosvm.cli.transfer import exports

    return exports.export_to_file(invocation, client, console)


def follow_if_asked(invocation: Invocation, client: Client, console: Console) -> int | None:
    """Print new events as they come, if `--follow` is given."""
    if not invocation.options._follow:
        return None
    from girginosvm.cli.follow_events import follow_events

    return follow_events(invocation, client, console)


def list_restored(invocation: Invocation, client: Client, console: Console) -> int | None:
    """Show what has returned since the database was restored, unless `--confirm` is given."""
    if invocation.values.get("confirm"):
        return None
    console.print_result(client.get(invocation.path, {"limit": _MAX_RESTORED_VMS}).value, invocation)
    return 0


def restore_all(invocation: Invocation, client: Client, console: Console) -> int:
    """Show the plan for restoring many VMs, ask, and follow the restores."""
    from girginosvm.cli import restore

    return restore.restore_all(
        invocation, client, console, lambda: remote.send(invocation, client, can_server_wait=False)[0].value
    )
