"""Says how many backups a policy deletes after a change, and asks if the change lets it delete more."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import confirmation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError

# The change itself then fails with the same error, or the node is of a release that has no preview.
_REFUSALS: Final = ("Invalid", "Unauthenticated", "Forbidden", "Overreach", "Missing", "Conflict")


def prepare(invocation: Invocation, client: Client, console: Console) -> bool:
    """Return whether the command is to be sent. A script is only warned, so that it keeps working."""
    options, name = invocation.options, invocation.values["name"]
    asks = not options._yes and confirmation.can_ask(console)
    try:
        preview = client.send("POST", "/v1/backup-policy-previews", invocation.parameters, "").value
    except CliError as error:
        if options._dry_run or (asks and error.family not in _REFUSALS):
            raise
        if error.family not in _REFUSALS:
            console.print_message(f"Warning: cannot tell how many backups this change deletes: {error.detail}")
        return True
    if options._dry_run:
        if console.has_reader(invocation):
            console.print_line(describe_deletions(preview))
        else:
            console.print_result(preview, invocation)
            console.print_message(describe_deletions(preview))
    for place in preview["destinations"]:
        if place["inherited"]:
            console.print_message(
                f"Note: the backups that {place['destination']} already has from this policy stay "
                f"({place['inherited']}). To apply the retention to them: "
                f"{console.prog} backup policy set {name} --no-keep-inherited"
            )
    if options._dry_run:
        console.print_message("dry run: nothing was changed")
        return False
    if preview["caused_by_change"]:
        console.print_message(f"Warning: {describe_deletions(preview)}")
        if asks:
            confirmation.require_yes(f"Change the backup policy {name}?", console)
    return True


def describe_deletions(preview: dict[str, Any]) -> str:
    """Return the counts of a preview as sentences."""
    run = (
        f"The next run, at {preview['next_at']}," if preview["next_at"] else "Once the policy is enabled, its next run"
    )
    sentences = [f"{run} will delete {_count(preview, 'next_run')}."]
    if preview["later_runs"]:
        sentences.append(f"Later runs will delete another {_count(preview, 'later_runs')}.")
    if preview["next_run"] or preview["later_runs"]:
        sentences.append(f"Without this change, {preview['caused_by_change'] or 'none'} of them would stay.")
    return " ".join(sentences)


def _count(preview: dict[str, Any], key: str) -> str:
    places = [place for place in preview["destinations"] if place[key]]
    if not places:
        return "no backup"
    total = f"{preview[key]} {'backup' if preview[key] == 1 else 'backups'}"
    if len(places) == 1:
        return f"{total} at {places[0]['destination']}"
    each = ", ".join(f"{place[key]} at {place['destination']}" for place in places)
    return f"{total} ({each})"
