"""What single queries print in place of their fields, or add to them. `steps` names these functions."""

from __future__ import annotations

import contextlib
from typing import Any

from girginosvm.cli import local, table_additions
from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.cells import escape_control_characters
from girginosvm.cli.display.notes import selection_line
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError


def screenshot(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Write the image to the standard output."""
    from girginosvm.cli.display.screenshot import write_screenshot

    write_screenshot(answer["png"], console, invocation.command["name"])


def user_data(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Print the user-data as a file, to be edited and set again."""
    lines = answer["user_data"].splitlines()
    shown = map(escape_control_characters, lines) if console.stdout_is_tty else lines
    console.stdout.writelines(f"{line}\n" for line in shown)


def host_log(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Print the lines of the log of a host."""
    from girginosvm.cli.display import node_log

    console.stdout.writelines(node_log.log_lines(answer))
    _print_notes(console, node_log.older_lines_note(answer))


def upgrade_output(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Print what dnf or apt has written."""
    console.stdout.writelines(f"{escape_control_characters(line)}\n" for line in answer["lines"])
    _print_notes(
        console, "" if answer["lines"] else "The package manager wrote no output when this host was last part of a run."
    )


def downtime(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Print whether a host may go down."""
    console.stdout.writelines(f"{escape_control_characters(line)}\n" for line in table_additions.downtime_lines(answer))


def zone_file(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Print the records as a file for a name server."""
    console.stdout.writelines(f"{record}\n" for record in answer["records"])
    _print_notes(console, answer.get("warning", ""))


def with_load(invocation: Invocation, client: Client, console: Console, answer: Any) -> Any:
    """Add the measured load to the table of nodes."""
    if invocation.is_table and not invocation.values.get("fields"):
        table_additions.add_memory_in_use(answer["items"], client)
    return answer


def with_safety(invocation: Invocation, client: Client, console: Console, answer: Any) -> Any:
    """Add to a VM its ssh command, and its failover, backups and firewall."""
    if console.has_reader(invocation):
        from girginosvm.cli.display.ssh_fields import ssh_fields

        answer |= ssh_fields(client, answer["id"])
    if client.is_outdated or not invocation.is_table:
        return answer
    protection = answer.pop("protection", None)
    if protection:  # for a user who may not ask `ha explain`
        answer["failover"] = "; ".join(filter(None, (protection["state"], protection["detail"])))
    lines = table_additions.safety_of(answer, client)
    if console.has_reader(invocation):
        lines.pop("destination_problem", None)  # the line about backups has it
    return answer | lines


def without_outdated_facts(invocation: Invocation, client: Client, console: Console, answer: Any) -> Any:
    """Leave outdated facts out of a table, where they would read as present ones."""
    if invocation.is_table and answer.get("outdated"):
        del answer["facts"], answer["outdated"]
    return answer


def waiting_changes(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Say which VMs were selected, and name the VMs whose changes wait for a reboot."""
    if invocation.is_table and "selection" in answer:
        text = invocation.values.get("filter", "")
        count = len(answer["items"]) if text else answer.get("selected_vms", 0)
        _print_notes(console, selection_line(answer["selection"], count, text))
    if invocation.is_table:
        _print_notes(console, table_additions.restart_note(answer["items"]))


def with_all_vms(invocation: Invocation, client: Client, console: Console) -> bool:
    """Let `ha status` on a terminal list every VM. Scripts keep the list of the VMs that have a standby node."""
    if console.has_reader(invocation):
        invocation.values.setdefault("all", True)
    return True


def plain_ha_summary(invocation: Invocation, client: Client, console: Console, answer: Any) -> Any:
    """Give a terminal one count of unprotected VMs, and one time in place of the settings from which it follows."""
    if not console.has_reader(invocation) or "unreplicated_vms" not in answer:
        return answer
    hidden = ("replicated_vms", "unreplicated_vms", "stale_after_s", "dead_after_ms", "lease_wait_ms")
    shown = {name: value for name, value in answer.items() if name not in hidden}
    return shown | {"unprotected_vms": answer["unprotected_vms"] + answer["unreplicated_vms"]}


def worst_outages(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Name the unprotected VMs that are not listed, and the node and the failure domain whose loss is the worst."""
    if invocation.is_table and not {"all", "filter"} & invocation.values.keys():
        _print_notes(console, table_additions.unprotected_note(client))
    elif console.has_reader(invocation) and any(
        row.get("prepared") is row.get("protect") is False for row in answer["items"]
    ):
        _print_notes(console, "To protect a VM: girginosvm vm set VM --protect")
    if invocation.is_table and answer["items"] and not client.is_outdated:
        _print_notes(console, *table_additions.worst_outage_notes(client))


def network_warnings(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Say where the bridge of a network has no card."""
    from girginosvm.cli.display.network_warnings import warnings_for

    if invocation.is_table or invocation.command["kind"] == "command":
        _print_notes(console, *warnings_for(invocation, answer, client))


def unreachable_nodes(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Name the nodes whose VMs are missing from the list."""
    if answer["unreachable"]:
        _print_notes(console, f"not shown: the VMs of unreachable nodes ({', '.join(answer['unreachable'])})")


def verified_events(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Say that the event log is intact."""
    if invocation.is_table:
        _print_notes(console, f"The event log is intact: {answer['events']:,} events verified.")


def evacuation(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Sum up the VMs that are still on a node, and say whether its host may go down."""
    from girginosvm.cli.display.progress import evacuation_summary

    if invocation.is_table:
        _print_notes(console, evacuation_summary(answer), *table_additions.downtime_notes(answer["node"], client))


def manual_start(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Say so below the checks of `doctor` if this node was started without systemd."""
    local.print_manual_start_note([check.get("next", "") for check in answer.get("checks", ())], invocation, console)


def incident_and_checklist(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Tell a person of an incident and of the open lines of the checklist. Scripts get the released output."""
    if not console.has_reader(invocation):
        return
    notes = []
    with contextlib.suppress(CliError):  # an older node lacks the route, or the user's role does not allow it
        if (incident := client.get("/v1/incident", {"limit": 1}).value)["state"] != "none":
            notes.append(f"Incident: {incident['says'].rstrip('.')}. Details: {console.prog} status --incident")
    with contextlib.suppress(CliError):
        lines = client.get("/v1/checklist").value["checklist"]
        if names := ", ".join(line["name"] for line in lines if line["state"] in ("open", "unknown")):
            notes.append(f"Open in the checklist: {names}. Details: {console.prog} status --checklist")
    console.print_paragraphs(notes)


def _print_notes(console: Console, *texts: str) -> None:
    console.stdout.flush()  # the notes belong below the table
    for text in filter(None, texts):
        console.print_message(text)
