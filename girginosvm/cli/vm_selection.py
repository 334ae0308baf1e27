"""Finds the VMs that ``--tag``, ``--filter`` and the like select for a command that changes them.

A list shows whatever a filter matches. Here a condition is refused if it selects more than it seems to, which is what
an unset variable or a typing error makes of it.
"""

from __future__ import annotations

import re
from typing import Any, Final

from girginosvm.cli.client import Client
from girginosvm.cli.command_table import LIST_PATHS
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import confirmation
from girginosvm.cli.display.notes import selection_line
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError, usage_error
from girginosvm.cli.parsing import selector_options
from girginosvm.core.parsing.conditions import Condition, parse_condition
from girginosvm.core.texts.command_names import shown_name

_BOOLEANS: Final = ("true", "false", "yes", "no", "1", "0")
_CHOICES: Final = {
    "state": (
        *("running", "stopped", "paused", "hibernated", "crashed", "failed"),
        *("building", "starting", "stopping", "destroying", "unknown"),
    ),
    "desired": ("on", "off"),
    "firmware": ("bios", "uefi"),
    "acceleration": ("kvm", "tcg"),
    "agent": _BOOLEANS,
    "ours": _BOOLEANS,
    "restart_needed": _BOOLEANS,
}
# The fields that are numbers, with the lowest value that a VM can have.
_LOWEST: Final = {"vcpu": 1, "memory_mb": 64, "disk_gb": 0}
_TIME_FIELD: Final = "created_at"
_CHECK_VARIABLE: Final = "in a script, check the variable that it comes from"


def select_vms(invocation: Invocation, client: Client, console: Console) -> list[Invocation]:
    """Return an invocation for each selected VM. A destructive command in a script needs ``--yes``."""
    command, options = invocation.command, invocation.options
    query = selector_options.query_of(options)
    conditions = _parse(query["filter"]) if "filter" in query else []
    for condition in conditions:
        _check_condition(condition)
    names = _find_names(query, conditions, client, console)
    for condition in conditions:
        if condition.operator == "!=" and not _is_known(condition.field, condition.value, client):
            detail = (
                f"the condition {str(condition)!r} excludes no VM: no VM has the value {condition.value!r} in that "
                "field"
            )
            hint = f"write the value as in: {console.prog} vm list --fields name,{condition.field}"
            raise usage_error(detail, f"{hint}; or leave the condition out")
    is_confirmed = getattr(options, "_yes", False) or invocation.values.get("confirm")
    if command.get("destructive") and not (is_confirmed or options._dry_run or confirmation.can_ask(console)):
        selected = f"{len(names)} VMs" if len(names) > 1 else "1 VM"
        detail = f"{shown_name(command['name'])} needs confirmation for {selected}, but there is no terminal to ask on"
        raise CliError("Unsafe", "confirm-missing", detail, hint="use --yes to confirm, or --dry-run to see the effect")
    return Invocation(command, invocation.values | {"vm": names[0]}, options, names).for_each_name()


def _parse(text: str) -> list[Condition]:
    """Return the conditions of a filter. Parts that are not conditions are left to the server, which refuses them."""
    parts = text.split(",")
    if not all(part.strip() for part in parts):
        raise usage_error(f"the filter {text!r} has an empty condition", _CHECK_VARIABLE)
    return [condition for part in parts if (condition := parse_condition(part))]


def _check_condition(condition: Condition) -> None:
    field, operator, value = condition
    if not value or (operator == "~" and not any(character.isalnum() for character in value)):
        raise usage_error(f"the condition {str(condition)!r} has no letter or digit to compare with", _CHECK_VARIABLE)
    if operator in ("=", "!=") and field in _CHOICES and value.lower() not in _CHOICES[field]:
        raise usage_error(f"{field} is never {value!r}", f"its values are {', '.join(_CHOICES[field])}")
    if operator[0] in "<>":
        _check_bound(condition)


def _check_bound(condition: Condition) -> None:
    field, operator, value = condition
    if field == _TIME_FIELD:
        if re.fullmatch(r"[0-9]{1,11}", value):
            detail = f"the condition {str(condition)!r} compares with milliseconds since 1970"
            raise usage_error(detail, "write a time such as 2026-01-31 or 2026-01-31T12:00:00Z")
    elif field not in _LOWEST:  # in the order of texts, web2 comes after web10
        detail = f"the condition {str(condition)!r} needs a number or a time: {', '.join([*_LOWEST, _TIME_FIELD])}"
        raise usage_error(detail, "compare other fields with =, != or ~")
    elif operator[0] == ">" and _is_met_by(_LOWEST[field], condition):
        raise usage_error(f"the condition {str(condition)!r} excludes no VM", "for all VMs: --filter ours=true")


def _is_met_by(number: int, lower_bound: Condition) -> bool:
    if not re.fullmatch(r"-?[0-9]+(\.[0-9]+)?", lower_bound.value):
        return False  # the server refuses it
    return number >= float(lower_bound.value) if lower_bound.operator == ">=" else number > float(lower_bound.value)


def _is_known(field: str, value: str, client: Client) -> bool:
    """Return whether a VM has this value, or could have it: it is one of the choices, or the name of an object."""
    if field in _CHOICES or _has_rows(client, "/v1/vms", f"{field}={value}"):
        return True
    return field in LIST_PATHS and _has_rows(client, LIST_PATHS[field], f"name={value}")


def _has_rows(client: Client, path: str, condition: str) -> bool:
    return bool(client.get(path, {"filter": condition, "limit": 1}).value["items"])


def _find_names(query: dict[str, str], conditions: list[Condition], client: Client, console: Console) -> list[str]:
    page = client.get("/v1/vms", {**query, "limit": 1000, "cursor": ""}).value
    vms = list(page["items"])
    while page["next"]:
        page = client.get("/v1/vms", {**query, "limit": 1000, "cursor": page["next"]}).value
        vms += page["items"]
    if others := [vm["name"] for vm in vms if not _has_tags_as_typed(vm, conditions)]:
        text = f"Note: these VMs are left out, since their tag has another letter case: {', '.join(others)}."
        console.print_message(f"{text} To include them, use --tag.")
    names = [f"{vm['project']}/{vm['name']}" for vm in vms if _has_tags_as_typed(vm, conditions)]
    if "selection" not in page:
        if not names:
            raise CliError("Missing", "vm-missing", f"no VM matches the filter {query['filter']!r}")
    elif names:
        console.print_message(selection_line(page["selection"], len(names), query.get("filter", "")))
    else:
        filtered = f" that match the filter {query['filter']!r}" if "filter" in query else ""
        detail = f"there are no {page['selection']}{filtered}"
        raise CliError(
            "Missing", "vm-missing", detail, hint=f"{console.prog} vm list --fields name,project,node,plan,tags"
        )
    return names


def _has_tags_as_typed(vm: dict[str, Any], conditions: list[Condition]) -> bool:
    """Return whether release 0.4.0 would have selected a VM, too. A script must not begin to delete further VMs."""
    return all(value in vm["tags"] for field, operator, value in conditions if (field, operator) == ("tags", "="))
