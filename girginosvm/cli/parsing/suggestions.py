"""Explains unknown commands and options, and suggests the right ones. Imported for mistakes only."""

from __future__ import annotations

import argparse
import difflib
import itertools
from collections.abc import Sequence
from typing import Final

from girginosvm.cli.commands import CliCommand
from girginosvm.cli.display.output import FORMATS
from girginosvm.cli.errors import CliError, usage_error
from girginosvm.core.texts.command_names import shown_name

# Names that other platforms use, and that `aliases` does not accept: for whole commands, for their last word, and for
# resources.
_COMMAND_ALIASES: Final = {
    **dict.fromkeys(("net set", "net edit", "net update", "net pool edit", "net pool update"), "net pool set"),
    **{f"vm {verb}": "vm set" for verb in ("edit", "modify", "update", "resize", "rename", "config set")},
    **{f"vm {verb}": "vm console" for verb in ("vnc", "spice")},
    "vm billing unsuspend": "vm unsuspend",
    "vm ssh": "vm ssh-command",
    **dict.fromkeys(("top", "vm stat", "vm stats", "vm metrics", "vm monitor"), "vm top"),
    **dict.fromkeys(("snapshot", "snapshot create"), "vm snapshot create"),
    **dict.fromkeys(("vm rollback", "vm snapshot rollback", "vm snapshot restore"), "vm snapshot revert"),
    "snapshot list": "vm snapshot list",
    **dict.fromkeys(("backup create", "backup add", "vm backup create", "vm backup add"), "vm backup run"),
    "vm backup deleted": "backup deleted list",
    "vm copy": "vm clone",
    "vm attach": "vm disk add",
    "vm detach": "vm disk rm",
    "firewall": "fw show",
    "cluster list": "node list",
    "cluster info": "membership status",
    "node add": "membership token create",
    "cluster add": "membership token create",
    "node join": "membership join",
    "verify": "doctor",
    "cluster verify": "doctor",
    "login": "token create",
    "log": "event list",
    "logs": "event list",
    "vm log": "vm serial",
    "vm logs": "vm serial",
}
_VERB_ALIASES: Final = {
    "info": ("show",),
    "get": ("show",),
    "status": ("show",),
    "state": ("show",),
    "config": ("show",),
    "describe": ("show",),
    "ls": ("list",),
    "delete": ("rm", "remove", "revoke"),
    "rm": ("delete", "remove", "revoke"),
    "remove": ("delete", "rm", "revoke"),
    "destroy": ("delete", "rm"),
    "shutdown": ("stop",),
    "poweroff": ("stop",),
    "restart": ("reboot",),
    "reset": ("reboot",),
    "launch": ("create",),
    "add": ("create",),
    "new": ("create", "add"),
    "create": ("add",),
}
_RESOURCE_ALIASES: Final = {
    "machine": "vm",
    "instance": "vm",
    "domain": "vm",
    "guest": "vm",
    "host": "node",
    "server": "node",
    "task": "operation",
    "job": "operation",
    "network": "net",
    "pool": "storage pool",
    "disk": "storage disk",
    "template": "image",
    "member": "membership",
    "address": "ipam",
    "lease": "ipam",
    "people": "user",
    "person": "user",
}
_MIN_SIMILARITY: Final = 0.75
_OPTION_ALIASES: Final = {
    "output-format": "--format",
    "size": "--disk",
    "reason": "--why",
    "wait": "--timeout",
    "assume-yes": "--yes",
    "force-yes": "--yes",
}
# Columns for which other platforms have an option of their own.
_FILTER_COLUMNS: Final = frozenset({"state", "node", "name", "status", "image", "network", "kind"})


def _starts_with(words: Sequence[str], start: Sequence[str]) -> bool:
    return list(words[: len(start)]) == list(start)


def suggest_command(names: Sequence[str], words: Sequence[str]) -> str:
    """Return the shown name of the command that the user probably meant, or an empty string.

    ``names`` are the released names. The user may have meant one of those, or a shown name.
    """
    shown = [name for name in map(shown_name, names) if " --" not in name]
    suggestion = _suggest([*names, *shown], words)
    return shown_name(suggestion) if suggestion in names else suggestion


def _suggest(names: Sequence[str], words: Sequence[str]) -> str:
    """Return the name that the user probably meant, or an empty string.

    Suggests only commands for the same resource: a wrong guess could do something else than the user wanted.
    """
    words = [word.lower() for word in words[:3]]
    spellings = (words, [_RESOURCE_ALIASES.get(word, word) for word in words[:1]] + words[1:])
    for spelling, count in itertools.product(spellings, (3, 2, 1)):
        if (alias := _COMMAND_ALIASES.get(" ".join(spelling[:count]), "")) in names:
            return alias
    resource = _find_resource(names, words[0]) if words else ""
    if not resource:
        return _suggest_for_verb(names, words)
    candidates = [name for name in names if _starts_with(name.split(), resource.split())]
    remaining = [word for word in words[1:] if word not in resource.split()]
    if not remaining:
        return f"{resource} list" if f"{resource} list" in names else resource
    return _find_command(candidates, remaining)


def _suggest_for_verb(names: Sequence[str], words: Sequence[str]) -> str:
    """Return the command for `describe vm web01` or `start web01`, where the verb comes first."""
    if len(words) > 1 and _find_resource(names, words[1]):
        verb = "list" if words[0] == "get" and len(words) == 2 else words[0]
        return _suggest(names, [words[1], verb])
    return _find_command([name for name in names if name.startswith("vm ")], words[:1])


def _find_resource(names: Sequence[str], word: str) -> str:
    resources = sorted({name.split()[0] for name in names})
    singular = word.removesuffix("s")
    if word in resources or singular in resources:
        return word if word in resources else singular
    return _RESOURCE_ALIASES.get(word, "") or _RESOURCE_ALIASES.get(singular, "") or _closest(word, resources)


def _find_command(candidates: Sequence[str], words: Sequence[str]) -> str:
    """Return the candidate whose last word is one of the words, an alias of it, or similar to the first one."""
    for word in reversed(words[:2]):
        for verb in (word, *_VERB_ALIASES.get(word, ())):
            if matches := [name for name in candidates if name.split()[-1] == verb]:
                return min(matches, key=len)
    for word in words[:1]:
        if verb := _closest(word, [name.split()[-1] for name in candidates]):
            return min((name for name in candidates if name.split()[-1] == verb), key=len)
    return ""


def _closest(word: str, others: Sequence[str]) -> str:
    return next(iter(difflib.get_close_matches(word, others, n=1, cutoff=_MIN_SIMILARITY)), "")


def unknown_argument(
    word: str, parser: argparse.ArgumentParser, command: CliCommand, options: argparse.Namespace
) -> CliError:
    """Return the usage error for an argument that the command does not have, with a hint at the right one."""
    help_command = f"{parser.prog} --help"
    if not word.startswith("-"):
        unused = [
            field
            for field in command["fields"]
            if field.get("ref") and field["name"] not in command["positionals"] and not getattr(options, field["name"])
        ]
        hint = f"did you mean --{unused[0]['flag']} {word}?" if len(unused) == 1 else help_command
        if command["name"] in ("backup run", "backup list"):
            hint = f"this command is about the center. For a VM: girginosvm vm {command['name']} {word}; "
            hint += f"for a destination: --destination {word}"
        return usage_error(f"unknown argument {word!r}", hint)
    return usage_error(f"unknown option {word!r}", _suggest_option(word, parser, command) or help_command)


def _suggest_option(word: str, parser: argparse.ArgumentParser, command: CliCommand) -> str:
    name = word.partition("=")[0].lstrip("-")
    flags = [flag for action in parser._actions for flag in action.option_strings]
    if (command["name"], name) == ("vm set", "disk"):
        return "to enlarge a disk: girginosvm vm disk set VM --size SIZE"
    if name in FORMATS:
        return f"did you mean --format {name}?"
    if (flag := _OPTION_ALIASES.get(name, "")) in flags:
        return f"did you mean {flag}?"
    if name in _FILTER_COLUMNS and command.get("paged"):
        return f"did you mean --filter {name}=VALUE?"
    # Compared without the dashes, which would make short names look similar.
    by_name = {flag.lstrip("-"): flag for flag in flags if flag.startswith("--")}
    matches = difflib.get_close_matches(name, by_name, n=1, cutoff=0.6)
    return f"did you mean {by_name[matches[0]]}?" if matches and len(name) > 1 else ""
