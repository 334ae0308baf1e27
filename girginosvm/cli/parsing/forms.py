"""Forms of a command: other released commands that an option selects, such as `node show --cpu`.

Imported only for command lines with a form, and for the help.
"""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from typing import Final
from urllib.parse import quote

from girginosvm.cli.commands import CliCommand, Family, Invocation
from girginosvm.cli.errors import usage_error
from girginosvm.cli.parsing.command_parser import build_parser, usage_of
from girginosvm.core.texts.command_names import shown, shown_name

# The commands of which one line can have several forms, since these change different settings of one object.
_COMBINABLE: Final = frozenset(
    {"alert channel set", "customer set", "ha set", "node set", "plan set", "storage pool set", "user set"}
    | {"vm disk set", "vm set"}
)
_OPPOSITES: Final = {"--pause": "--resume"}
Options = dict[str, argparse.Action]


def split_line(family: Family, words: Sequence[str], prog: str) -> list[tuple[CliCommand, list[str]]]:
    """Return the commands that the arguments of a listed command stand for, each with its own arguments.

    Raises CliError if they cannot be combined. A change of the name comes last, so that the others find the object.
    """
    chosen = family.chosen_forms(words)
    options = {command["name"]: _options(command) for command in (*chosen, *filter(None, [family.base]))}
    flags = [word.partition("=")[0] for word in words[: words.index("--") if "--" in words else None]]
    taken = {flag for command in chosen for flag in _own_flags(options[command["name"]])}
    labels = [shown(command["name"]).selector for command in chosen]
    if family.base and (rest := [flag for flag in flags if flag in _own_flags(options[family.base["name"]]) - taken]):
        chosen.insert(len(chosen) if "--name" in rest else 0, family.base)
        labels.append(rest[0])
    if len(chosen) == 1:
        return [(chosen[0], list(words))]
    _refuse_combination(family.name, labels, prog)
    all_options = [options[command["name"]] for command in chosen]
    return [(command, _own_words(words, options[command["name"]], all_options)) for command in chosen]


def derive_keys(invocations: Sequence[Invocation]) -> None:
    """Give each request of one command line its own idempotency key, which is made from `--key`."""
    for invocation in invocations:
        if key := getattr(invocation.options, "_key", None):
            invocation.options._key = f"{key}/{quote(invocation.command['name'], safe='')}"


def describe(family: Family, prog: str) -> str:
    """Return the part of a command's help that lists its forms with their options."""
    import shutil
    import textwrap

    width, indent = shutil.get_terminal_size().columns - 2, " " * 6
    lines = ["Other forms:" if family.base else "Forms:"]
    for command in family.forms:
        usage = usage_of(command)
        flags = [flag for flag in own_flags(command) if flag not in usage.split()]
        text = f"{command['summary']}." + (f" Options: {', '.join(flags)}" if flags else "")
        lines.append(f"  {prog} {usage}")
        lines += textwrap.wrap(text, width, initial_indent=indent, subsequent_indent=indent, break_on_hyphens=False)
    example = next(name for command in family.forms if (name := shown_name(command["name"])) != family.name)
    combined = ["You can combine several of these forms in one command."] if family.name in _COMBINABLE else []
    return "\n".join([*lines, "", *combined, f"Details of a form: {prog} {example} --help"])


def own_flags(command: CliCommand) -> list[str]:
    """Return the options of a command that its help lists, without those that all commands have."""
    groups = build_parser(command, "", argparse.HelpFormatter, has_description=False)._action_groups
    actions = (action for group in groups if group.title == "options" for action in group._group_actions)
    return [action.option_strings[0] for action in actions if action.help != argparse.SUPPRESS]


def _options(command: CliCommand) -> Options:
    return build_parser(command, "", argparse.HelpFormatter, only_options=True)._option_string_actions


def _own_flags(options: Options) -> set[str]:
    """Return the flags that set a field of the request, or select the form."""
    return {flag for flag, action in options.items() if not action.dest.startswith(("_", "help")) or _is_own(action)}


def _is_own(action: argparse.Action) -> bool:
    return action.dest == "_form" or action.dest.startswith("_file_")


def _refuse_combination(name: str, flags: Sequence[str], prog: str) -> None:
    for flag in flags:
        if opposite := next((other for other in (_OPPOSITES.get(flag), f"--no-{flag[2:]}") if other in flags), ""):
            raise usage_error(f"{flag} and {opposite} contradict each other", f"{prog} {name} --help")
    if name not in _COMBINABLE:
        raise usage_error(f"{' and '.join(flags)} cannot be combined", "run the command once for each of these options")


def _own_words(words: Sequence[str], own: Options, all_options: Sequence[Options]) -> list[str]:
    """Return the arguments without the options of the other commands of the line, and without their values."""
    of_others = {flag: options[flag] for options in all_options for flag in _own_flags(options)}
    own_flags, result, remaining = _own_flags(own), [], list(words)
    while remaining and remaining[0] != "--":
        flag, has_value, _ = (word := remaining.pop(0)).partition("=")
        if flag in own_flags or flag not in of_others:
            result.append(word)
        elif of_others[flag].nargs != 0 and not has_value:
            del remaining[:1]
    return result + remaining
