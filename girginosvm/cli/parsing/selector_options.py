"""The options that select the VMs of a batch. They are those of `vm list`, and go to the same selector."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Final

from girginosvm.cli.errors import usage_error
from girginosvm.core.parsing.options import JoinWithCommas, StoreOnce
from girginosvm.core.texts.command_names import shown

if TYPE_CHECKING:
    from girginosvm.cli.commands import CliCommand

TITLE: Final = "instead of names, select VMs"
# For each option, its parameter of `GET /v1/vms` and its help.
_CONDITIONS: Final = {
    "tag": ("tags", "VMs with one of these tags"),
    "project": ("projects", "VMs in one of these projects"),
    "plan": ("plans", "VMs with one of these plans"),
    "node": ("nodes", "VMs on one of these nodes"),
}
PARAMETERS: Final = tuple(parameter for parameter, _ in _CONDITIONS.values())


def flags_of(command: CliCommand) -> list[str]:
    """Return the conditions that a batch takes. `vm set` takes none, since there `--tag` is what the VMs get."""
    if shown(command["name"]).listed == "vm set":  # also its forms
        return []
    own = {field["flag"] for field in command["fields"]}
    return [flag for flag in _CONDITIONS if flag not in own] if own.isdisjoint(("tag", "project", "plan")) else []


def add_options(parser: argparse.ArgumentParser, command: CliCommand) -> None:
    """Add the options to the parser of a command that can change several VMs."""
    group = parser.add_argument_group(TITLE)
    for flag in (flags := flags_of(command)):
        name, text = _CONDITIONS[flag]
        group.add_argument(f"--{flag}", dest=f"_{name}", action=JoinWithCommas, metavar=flag.upper(), help=text)
    if flags:
        text = "whether a VM must meet all of these options (default), or any"
        group.add_argument("--match", dest="_match", action=StoreOnce, choices=("all", "any"), help=text)
    text = "only VMs that match this condition, as in `vm list --filter`"
    group.add_argument("--filter", dest="_filter", action=JoinWithCommas, metavar="FILTER", help=text)


def query_of(options: argparse.Namespace) -> dict[str, str]:
    """Return the parameters with which `GET /v1/vms` lists the VMs of a batch. Empty if the command names its VMs."""
    given = {name: getattr(options, f"_{name}", None) for name in (*PARAMETERS, "match", "filter")}
    return {name: value for name, value in given.items() if value is not None}


def check(options: argparse.Namespace, prog: str, *, has_names: bool) -> None:
    """Raise a usage error for a selection that could change more VMs than it seems to."""
    query, hint = query_of(options), f"{prog} --help"
    if "filter" in query and (has_names or not query["filter"].strip()):
        raise usage_error("--filter needs a condition, and cannot be combined with names", hint)
    given = {flag: query[name] for flag, (name, _) in _CONDITIONS.items() if name in query}
    if "match" in query and not given:
        raise usage_error("--match needs an option that selects VMs, such as --tag", hint)
    for flag, text in given.items():
        if has_names:
            hint = "to name a VM of a project, write PROJECT/NAME" if flag == "project" else hint
            raise usage_error(f"--{flag} selects VMs, and cannot be combined with names", hint)
        refuse_empty(flag, text)


def refuse_empty(flag: str, text: str) -> None:
    """Raise a usage error for an empty value, which the API would take for no condition at all."""
    if not all(value.strip() for value in text.split(",")):
        raise usage_error(f"--{flag} has an empty value", "in a script, check the variable that it comes from")
