"""Says on a terminal what a command has changed, in a sentence."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping
from typing import Any, Final

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import cells, labels
from girginosvm.cli.display.columns import COLUMNS
from girginosvm.cli.display.notes import without_needless_fields
from girginosvm.cli.display.output import Console
from girginosvm.cli.display.sentences import ONLY_SHOWING, SENTENCES
from girginosvm.cli.display.ssh_fields import ssh_fields
from girginosvm.cli.display.terminal_view import write_fields, write_result
from girginosvm.cli.errors import CliError

PLACEHOLDER: Final = re.compile(r"\{(\w+)\}")
_PART: Final = re.compile(r"\[([^\]]*)\]|([^\[]+)")
_ID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
# Fields of answers that are not printed below the sentence: they repeat the request, or `show` has them.
# Every other field is printed, so a token, link or warning that a command gets later cannot be lost.
_NOT_REPEATED: Final = frozenset(
    """
    id name vm node state operation kind role email user project customer created_at created_by notes description
    acknowledged_at acknowledged_by advice cleared_at ended_at object repeats resource rule severity silenced_until
    since started_at object_name reason silence format target channel not_asked pin provider label server map users
    has_secret has_ca_cert client_id scopes groups_claim base_dn bind_dn user_filter group_base_dn group_filter
    domains primary_group
    destination location own_disk key_confirmed policy all_vms projects tags vms center cron window bandwidth_mib_s
    keep_deleted keep_inherited restore_test enabled ends_at last_at
    match schedule_zone
    last_result removed bind level best_common external_id self_service require_second_factor suspended_at
    suspension_reason second_factor last_sign_in_at api_access group enforced enforced_only enforced_except armed
    stale_after_s flap_threshold flap_cooldown_s max_nodes_per_min dead_after_ms lease_wait_ms reserve replace_after_s
    paused held priority failback probe watchdog image member cluster nodes lost done possible licensee forward network
    closed_by names cancelled dedicated disk_iops disk_mib_s network_mbit_s customer_id networks retained_disks backups
    schedule disk file pool backup protected restart_needed suspended vpc export public_url complete parts sha256
    public_key model size_bytes issuer counts throttled_mbit_s deletion deletion_problem
    """.split()  # noqa: SIM905 - a list would take a line for each word
)


def print_for_reader(value: Any, invocation: Invocation, client: Client | None, console: Console) -> None:
    """Print the answer of a change. Without a client, the sentence has only what request and answer say."""
    answer = value if isinstance(value, dict) else {}
    # Without its options, `cluster recover` only shows its plan.
    is_preview = invocation.values.get("dry_run") or invocation.values.get("rehearse") or answer.get("done") is False
    if is_preview or invocation.command["name"] in ONLY_SHOWING:
        console.print_result(answer, invocation)
    else:
        print_sentence(without_needless_fields(invocation.command["name"], answer), invocation, client, console)
        console.print_notes(answer, invocation)


def print_sentence(answer: dict[str, Any], invocation: Invocation, client: Client | None, console: Console) -> None:
    """Print the result in a sentence, and below it the fields of the answer that are found nowhere else."""
    name = invocation.command["name"]
    if answer.get("operation") and (answer.get("state") in ("running", "failed") or _is_unwatched(answer, invocation)):
        text, said = _unfinished(answer, invocation), {"waits_for"}
    else:
        text, said = finished_sentence(answer, invocation, client)
    # A command that follows the sentence gets a line of its own, so that it can be copied.
    text, colon, command = console.advise(text, False).partition(": girginosvm ")
    for line in cells.wrap_on_terminal(text + colon[:1], 0, True):
        console.print_line(line)
    if command:
        console.print_line(f"  {console.prog} {command}")
    if name == "vm create" and client is not None and answer.get("vm") and answer.get("state") != "failed":
        write_fields(ssh_fields(client, answer["vm"]), console.stdout)
    rest = {key: item for key, item in answer.items() if key not in said and _is_news(key, item)}
    rows = rest.pop("items", None)
    write_fields(cells.mark_object(rest), console.stdout)
    if rows:
        write_result(name, {"items": rows}, console.stdout, columns=COLUMNS.get(name, ()))


def _is_unwatched(answer: dict[str, Any], invocation: Invocation) -> bool:
    """Return whether the command has not waited for its operation, and could not read its state either."""
    has_started_it = "operation" not in invocation.values
    return has_started_it and getattr(invocation.options, "_no_wait", False) and answer.get("state") != "done"


def _is_news(key: str, item: Any) -> bool:
    if (key, item) == ("copy_keep", "same"):  # the default, which a policy has even if it makes no copies
        return False
    return cells.is_row_list(item) or key not in _NOT_REPEATED


def _unfinished(answer: dict[str, Any], invocation: Invocation) -> str:
    subject = answer.get("name") or next(iter(invocation.positional_values.values()), "")
    work = f"The work on {subject}" if subject else "The work"
    command = f"girginosvm operation show {answer['operation']}"
    if answer.get("state") == "failed":
        return f"{work} has failed. To see why: {command}"
    state = f"waits until the node {answer['waits_for']} is back" if answer.get("waits_for") else "has begun"
    text = f"{work} {state}. To follow it: {command}"
    if answer.get("waits_for") and invocation.command["name"] == "vm start":
        return f"{text}. If that host stays down: girginosvm vm recover {subject}"
    return text


def finished_sentence(answer: dict[str, Any], invocation: Invocation, client: Client | None) -> tuple[str, set[str]]:
    """Return the sentence of the command, and the fields that it has said."""
    sentences = SENTENCES.get(invocation.command["name"], {})
    by_field = {"": sentences} if isinstance(sentences, str) else sentences
    facts = _facts(answer, invocation)
    if client is not None and answer.get("vm"):
        with contextlib.suppress(CliError):  # the change is done, also if the user may not read the VM
            facts |= _look_up(set(PLACEHOLDER.findall(" ".join(by_field.values()))), answer["vm"], facts, client)
    template = next((text for condition, text in by_field.items() if _holds(condition, facts)), "")
    if text := fill(template, facts):
        return text, set(PLACEHOLDER.findall(template))
    return f"Done: {invocation.command['summary']}.", set()  # an agent of another release has answered


def _holds(condition: str, facts: Mapping[str, Any]) -> bool:
    field, _, value = condition.partition("=")
    return not field or (str(facts.get(field)) == value if value else bool(facts.get(field)))


def _facts(answer: dict[str, Any], invocation: Invocation) -> dict[str, Any]:
    """Return the values for a sentence: those of the answer, and those of the request where it has only an ID."""
    values = invocation.values
    facts = {field["name"]: field["default"] for field in invocation.command["fields"] if "default" in field} | values
    for key, item in answer.items():
        if item not in (None, "") and not (key in values and _ID.fullmatch(str(item))):
            facts[key] = item
    if values.get("name"):  # the operation has added the name of its VM to the answer
        facts["name"] = facts["new_name"] = facts["newest_snapshot"] = values["name"]
    is_renamed_or_new = invocation.command["name"] in ("vm set", "vm clone") and "name" in values
    if "operation" in answer and "vm" in answer and answer.get("name") and not is_renamed_or_new:
        facts["vm"] = values["vm"] if "/" in values.get("vm", "") else answer["name"]
    return facts


def _look_up(needed: set[str], vm_id: str, facts: Mapping[str, Any], client: Client) -> dict[str, str]:
    """Ask the agent for what a sentence says beyond the answer."""
    if "newest_snapshot" in needed and not facts.get("newest_snapshot"):
        snapshots = client.get(f"/v1/vms/{vm_id}/snapshots").value["items"]
        return {"newest_snapshot": max(snapshots, key=lambda row: row["created_at"])["name"]} if snapshots else {}
    if needed.isdisjoint(("status", "reboot")):
        return {}
    vm = client.get(f"/v1/vms/{vm_id}").value
    state = "runs" if vm["state"] == "running" else f"is {vm['state']}"
    status = ", ".join([f"{state} on {vm['node']}", *vm.get("addresses", ())])
    name = vm["name"] if vm.get("project", "default") == "default" else f"{vm['project']}/{vm['name']}"
    return {
        "status": status if vm.get("heard", True) else "",
        "reboot": f"The change takes effect at the next reboot: girginosvm vm reboot {name}"
        if vm.get("restart_needed")
        else "",
    }


def fill(template: str, facts: Mapping[str, Any]) -> str:
    """Put the values into a sentence. Returns an empty string if it needs a value that is missing."""
    text = ""
    for optional, required in _PART.findall(template):
        names = PLACEHOLDER.findall(optional or required)
        if required and any(facts.get(name) in (None, "", []) for name in names):
            return ""
        if required or all(facts.get(name) for name in names):
            text += PLACEHOLDER.sub(lambda match: labels.readable(match[1], facts[match[1]]), optional or required)
    return text
