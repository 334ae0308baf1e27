"""What single commands check before a change, and add to its answer. `steps` names these functions."""

from __future__ import annotations

import contextlib
from typing import Any

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError

Answer = dict[str, Any]


def check_size_of_plan(invocation: Invocation, client: Client, console: Console) -> bool:
    """Refuse a size that contradicts the plan, also the default one, which the API takes for no size at all.

    A script only gets a warning from here, so that it keeps its exit code.
    """
    values = invocation.values
    given = {name: values[name] for name in ("vcpu", "memory_mb") if name in values}
    for plan in client.get("/v1/plans").value["items"] if given and values.get("plan") else ():
        if plan["name"] == values["plan"] and any(plan[name] != value for name, value in given.items()):
            size = f"{plan['vcpu']} vCPUs and {plan['memory_mb']} MiB of memory"
            detail = f"plan {plan['name']} sets the size: {size}"
            if console.stdout_is_tty:
                raise CliError("Invalid", "body-invalid", detail, hint="leave out --vcpu and --memory, or --plan")
            console.print_message(f"Note: {detail}.")
    return True


def with_restore_test(invocation: Invocation, client: Client, console: Console, answer: Answer) -> Answer:
    """Add the result of the restore test to the answer of `vm backup verify --boot-test`."""
    if invocation.options._no_wait or not invocation.values.get("boot"):
        return answer
    backup = client.get(f"/v1/vm-backups/{answer['backup']}").value
    return answer | {"name": backup["vm_name"], "restore_test": backup["restore_test"]}


def with_scan_counts(invocation: Invocation, client: Client, console: Console, answer: Answer) -> Answer:
    """Add what a finished scan has changed. An older cluster does not report that."""
    started = invocation.first_answer
    if invocation.options._no_wait or not started.get("operation"):
        return answer
    with contextlib.suppress(CliError):
        result = client.get(f"/v1/backup-destinations/{started['destination']}/scan").value
        if result["operation"] == started["operation"]:
            return answer | {key: result[key] for key in ("added", "removed", "marked")}
    return answer


def with_target_name(invocation: Invocation, client: Client, console: Console, answer: Any) -> Any:
    """Name the node to which a VM is moved or cloned. The operation names the source."""
    has_target = invocation.command["name"] == "vm migrate" or invocation.values.get("node")
    if has_target and isinstance(answer, dict) and answer.get("node"):
        answer["node"] = invocation.first_answer["node"]
        with contextlib.suppress(CliError):
            answer["node"] = client.get(f"/v1/nodes/{answer['node']}").value["name"]
    return answer


def with_rule_settings(invocation: Invocation, client: Client, console: Console, answer: Answer) -> Answer:
    """Add the settings of an alert rule. The answer to a change lacks them: the log does not know the defaults."""
    with contextlib.suppress(CliError):
        found = (rule for rule in client.get("/v1/alert-rules").value["items"] if rule["name"] == answer["rule"])
        shown = ("enabled", "severity", "delay", "threshold_percent", "tag")
        return answer | {key: rule[key] for rule in found for key in shown if rule.get(key) not in (None, "")}
    return answer


def with_policy_settings(invocation: Invocation, client: Client, console: Console, answer: Answer) -> Answer:
    """Add the settings of a backup policy that the answer to a change lacks, with the whole retention in one place."""
    try:
        policy = client.get(f"/v1/backup-policies/{answer['name']}").value
    except CliError:
        return answer
    kept = ("last", "hourly", "daily", "weekly", "monthly", "yearly", "within")
    names = [*(f"keep_{name}" for name in kept), "time_zone", "verify", "copy_to", "copy_keep"]
    names += ["match", "selection", "selected_vms"]
    settings = {name: policy[name] for name in names if name in policy}
    return {name: value for name, value in answer.items() if name not in settings} | settings


def with_shown_join_command(invocation: Invocation, client: Client, console: Console, answer: Answer) -> Answer:
    """Give a person the join command under its shown name. Scripts get the released answer."""
    if console.has_reader(invocation) and "command" in answer:
        return answer | {"command": answer["command"].replace("membership join", "cluster join")}
    return answer


def note_default_match(invocation: Invocation, client: Client, console: Console, answer: Answer) -> None:
    """Say that a policy has combined its conditions with "or", since lists and rules combine them with "and"."""
    given = [name for name in ("tags", "projects", "plans") if invocation.values.get(name)]
    if len(given) > 1 and "match" not in invocation.values:
        console.print_message(
            "Note: without --match, a policy backs up each VM that meets any of the options. "
            "To back up only the VMs that meet all of them, as `vm list` selects them, add --match all."
        )


def with_new_name(invocation: Invocation, client: Client, console: Console, answer: Any) -> Any:
    """Add the new name of a renamed VM to its fields, where `vm` and `name` may have the former one."""
    is_renamed = isinstance(answer, dict) and invocation.values.get("name")
    if is_renamed and invocation.is_table and not console.has_reader(invocation):
        return answer | {"new_name": invocation.values["name"]}
    return answer


def note_absent_line(invocation: Invocation, client: Client, console: Console, answer: Answer) -> None:
    """Say so if the checklist lacks a line that was dismissed. Some lines are there only while they are open."""
    name = answer["line"]
    with contextlib.suppress(CliError):
        if all(line["name"] != name for line in client.get("/v1/checklist").value["checklist"]):
            console.print_message(f"Note: the checklist has no line {name} now. If it appears, it is dismissed.")


def note_kept_disks(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Say where the disks of deleted VMs are, if they were kept."""
    if not (invocation.options._no_wait or invocation.values.get("purge")):
        console.print_message(f"The disks were kept. To list them: {console.prog} storage disk list")
