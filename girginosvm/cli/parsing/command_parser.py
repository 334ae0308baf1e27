"""Builds the argument parser of a command, with its help."""

from __future__ import annotations

import argparse
import itertools
import re
from collections.abc import Sequence
from typing import Any, Final, NoReturn

from girginosvm.cli.commands import HOST_RUNS, CliCommand, CommandField, can_confirm
from girginosvm.cli.display.output import FORMATS
from girginosvm.cli.errors import usage_error
from girginosvm.cli.parsing import aliases, option_names, selector_options
from girginosvm.cli.parsing.field_values import converter, is_secret, parse_seconds
from girginosvm.core.parsing.options import JoinWithCommas, OnOrOff, StoreLast, StoreOnce, StoreOnceNotEmpty
from girginosvm.core.parsing.text import fold_case
from girginosvm.core.texts.command_names import ANY_OPTION, shown, shown_name

# A value has to be a whole number of the unit.
_UNIT_EXAMPLES: Final = {"MiB": "512M, 2G", "GiB": "20G, 1T", "MiB/s": "100MiB/s, 1G", "seconds": "5m, 1h"}
# How argparse begins its errors: `argument --memory: ` or `argument -f/--format: `.
_ERROR_START: Final = re.compile(r"argument (\S+): ")
# Fields for which an empty value says "none" or "a new one". It selects no other object and removes no safeguard.
_MAY_BE_EMPTY: Final = frozenset(
    {"name", "note", "notes", "tags", "external_id", "plan", "anti_affinity", "cpu_model", "passphrase"}
    | {"address", "address6", "user_data", "dns", "gateway", "gateway6", "cidr6", "range_start", "range_end"}
    | {"path", "volume_group", "thin_pool", "source", "email", "directory", "eab_kid", "eab_hmac_key"}
)
# An empty value lets the cluster choose the place of something new, or keeps the present one.
_MAY_BE_CHOSEN: Final = frozenset(
    {("vm create", "node"), ("ha prepare", "node"), ("vm disk add", "pool"), ("vm migrate", "pool")}
    | {("vm create", "mac"), ("vm nic add", "mac"), ("vm create", "location"), ("ha what-if", "node")}
)
# Fields whose options work, but are not in the help: placement rules do their job.
HIDDEN_FIELDS: Final = ("anti_affinity", "anti_affinity_soft")
# Required options whose empty value removes the setting.
REMOVED_IF_EMPTY: Final = frozenset({("node domain", "domain"), ("node tags", "tag"), ("cpu-model ignore", "feature")})


class _Parser(argparse.ArgumentParser):
    _words: Sequence[str] = ()

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        self._words = args or ()
        return super().parse_known_args(args, namespace)

    def error(self, message: str) -> NoReturn:
        hint = f"{self.prog} --help"
        if match := _ERROR_START.match(message):
            option, reason = self._as_typed(match[1].split("/")), message[match.end() :]
            if reason.startswith("expected one argument"):
                message = f"{option} needs a value"
            elif reason.startswith("ignored "):
                message = f"{option} takes no value"
            else:
                message = f"invalid value for {option}: {reason.removeprefix('invalid choice: ')}"
            if option == "--cpu" and "--cpu-model" in self._option_string_actions:
                hint = "--cpu is the number of vCPUs; for the kind of processor, use --cpu-model"
            if option in FORMAT_FLAGS and (flag := self._other_format_option()):
                hint = f"{option} is the format of the answer; did you mean {flag}?"
        raise usage_error(message, hint)

    def _other_format_option(self) -> str:
        """Return the option that has the word behind ``--format`` among its choices, or else the one for a file."""
        words = [part for word in self._words for part in word.split("=", 1)]
        values = {value.lower() for flag, value in itertools.pairwise(words) if flag in FORMAT_FLAGS}
        for flag, action in self._option_string_actions.items():
            if flag not in FORMAT_FLAGS and values.intersection(action.choices or ()):
                return flag
        return "--file" if "-f" in words and "--file" in self._option_string_actions else ""

    def _as_typed(self, flags: list[str]) -> str:
        """Return the long name of an option, as the user has typed it if there are several."""
        typed = (word.partition("=")[0] for word in self._words if word.startswith("--"))
        return next((flag for flag in typed if flag in flags), flags[-1])


def may_be_empty(command: CliCommand, field: CommandField) -> bool:
    """Return whether an option accepts an empty value.

    In a script that is mostly an unset variable, and the server takes it for the default, such as all VMs.
    So a change accepts it only where it removes a value (`vm set --iso ""`) or is harmless.
    """
    option = (command["name"], field["flag"])
    if field["name"] in command["positionals"]:
        return option in _MAY_BE_CHOSEN or (not field.get("required") and not field.get("ref"))
    is_harmless = field["name"] in _MAY_BE_EMPTY or option in _MAY_BE_CHOSEN or option in REMOVED_IF_EMPTY
    return command.get("method") == "GET" or bool(field.get("optional")) or is_harmless


def _global_options() -> list[tuple[tuple[str, ...], dict[str, Any]]]:
    return [
        (
            ("-f", "--format"),
            {"choices": FORMATS, "type": fold_case, "metavar": "FORMAT", "help": f"{', '.join(FORMATS)} (also: -o)"},
        ),
        (("--url",), {"metavar": "URL", "help": "address of a node's API; default: the local agent (GIRGINOSVM_API)"}),
        (("--token-file",), {"metavar": "FILE", "help": "file with the token for --url (or GIRGINOSVM_API_TOKEN)"}),
        (("--token",), {"metavar": "TOKEN", "help": "the token itself; other users can read command lines"}),
        (("--ca",), {"metavar": "FILE", "help": "CA certificate to trust, and no other (GIRGINOSVM_API_CA)"}),
        (("--socket",), {"metavar": "PATH", "help": "socket of the local agent (GIRGINOSVM_SOCKET)"}),
        (("--root",), {"metavar": "DIR", "help": "root directory of the local node (GIRGINOSVM_ROOT)"}),
    ]


# Other names of `--format`, which the list of options does not show.
_FORMAT_ALIASES: Final = ("-o", "--output")
FORMAT_FLAGS: Final = ("-f", "--format", *_FORMAT_ALIASES)


def global_flags() -> dict[str, bool]:
    """Return the flags that every command accepts, and whether each one takes a value."""
    return {flag: True for flags, _ in _global_options() for flag in flags}


def split_global_options(words: list[str]) -> tuple[list[str], list[str]]:
    """Split off the global options before the name of the command."""
    flags = {*global_flags(), *_FORMAT_ALIASES}
    n = 0
    while n < len(words) and words[n].startswith("-"):
        word = words[n]
        if word in flags:
            n += 2
        elif word == "--json" or word.partition("=")[0] in flags or (word[1] != "-" and word[:2] in flags):
            n += 1
        else:
            break
    return words[:n], words[n:]


def build_parser(
    command: CliCommand,
    prog: str,
    formatter: type[argparse.HelpFormatter],
    *,
    only_options: bool = False,
    has_description: bool = True,
    forms: str = "",
) -> argparse.ArgumentParser:
    """Return the argument parser of one command, for its help.

    With ``only_options``, the positional arguments are options as well, and nothing is required: `parse` needs that.
    ``forms`` is the part of the help that lists the forms of the command.
    """
    examples = "\n".join(f"  {line}" for line in command["examples"])
    parser = _Parser(
        prog=f"{prog} {shown_name(command['name'])}",
        usage=f"{prog} {usage_of(command)} [OPTIONS]",
        description="" if only_options or not has_description else _description(command),
        epilog="\n\n".join(filter(None, [examples and f"Examples:\n{examples}", forms])) or None,
        formatter_class=formatter,
        add_help=False,
        allow_abbrev=False,
    )
    parser.register("action", None, StoreOnceNotEmpty)  # for all options that name no action
    positional_group = parser.add_argument_group("arguments")
    option_group = parser.add_argument_group("options")
    for field in command["fields"]:
        is_positional = field["name"] in command["positionals"]
        if is_positional and not only_options:
            _add_positional(positional_group, command, field)
        elif not is_positional or f"--{field['flag']}" not in global_flags():
            _add_option(option_group, command, field, only_options=only_options)
    _add_local_options(option_group, command)
    if accepts_filter(command):
        selector_options.add_options(parser, command)
    if command["kind"] == "stream" and command["method"] != "GET":
        option_group.add_argument(
            "--file", dest="_file", required=not only_options, metavar="FILE", help="file or URL; - is standard input"
        )
        _add_idempotency_options(parser.add_argument_group("request options"), command)
    if command["kind"] == "command" and command["name"] != "vm exec":  # it always waits, and is never repeated
        _add_request_options(parser.add_argument_group("request options"), command)
    _add_global_options(parser, command)
    _add_selector(parser, command)
    return parser


def _add_selector(parser: argparse.ArgumentParser, command: CliCommand) -> None:
    """Add the option that selects a form. If it takes the value of a released option, the help shows it instead."""
    _, selector, option = shown(command["name"])
    if action := parser._option_string_actions.get(f"--{option}") if option else None:
        parser._option_string_actions[selector] = action
        action.option_strings = list(dict.fromkeys([selector, *action.option_strings]))
    elif selector not in ("", ANY_OPTION) and not option:
        parser.add_argument(selector, dest="_form", action="store_true", help=argparse.SUPPRESS)


def _add_local_options(option_group: argparse._ArgumentGroup, command: CliCommand) -> None:
    """Add the options that the command line handles itself, so that the request has no field for them."""
    if writes_file(command):
        output_help = "download PATH to this new file, a directory as a tar file; - is standard output"
        if "export" in command["name"]:
            output_help = "download the export to this new file; - is standard output"
        option_group.add_argument("--output", dest="_output", metavar="FILE", help=output_help)
    if command["name"] == "update apply":
        file_help = "instead of the mirror: the bundle of a release, as a file or URL; - is standard input"
        option_group.add_argument("--file", dest="_file", action=StoreOnce, metavar="BUNDLE", help=file_help)
    if command["name"] == "vm import":
        dry_run_help = "read the source and show the VM, without creating it"
        option_group.add_argument("--dry-run", dest="_dry_run", action="store_true", help=dry_run_help)
    if command["name"] in ("vm create", "vm clone"):
        dry_run_help = "show what the VM would get, without creating it"
        option_group.add_argument("--dry-run", dest="_dry_run", action="store_true", help=dry_run_help)
    if command["name"] == "vm create":
        policy_help = "back the VM up with this existing policy"
        option_group.add_argument("--backup-policy", dest="_backup_policy", metavar="POLICY", help=policy_help)
    if command["name"] == "storage pool add":
        default_help = "make it the cluster's default pool for new VMs"
        option_group.add_argument("--default", dest="_default", action="store_true", help=default_help)
    if command["name"] in (*HOST_RUNS, "vm suspend"):
        option_group.add_argument("--yes", dest="_yes", action="store_true", help="do not ask on a terminal")
    if command["name"] == "event list":
        follow_help = "print the newest events, and then new ones as they come"
        option_group.add_argument("--follow", dest="_follow", action="store_true", help=follow_help)
        since_help = 'only events from this time on, such as "1h ago", yesterday or "2026-01-31 12:00"'
        option_group.add_argument("--since", dest="_since", action=StoreOnce, metavar="TIME", help=since_help)
    if command["name"] == "vm console":
        escape_help = "key that ends the console, such as ctrl-x; default: ctrl-] (GIRGINOSVM_CONSOLE_ESCAPE)"
        option_group.add_argument("--escape", dest="_escape", metavar="KEY", help=escape_help)


def _description(command: CliCommand) -> str:
    import shutil
    import textwrap  # for the help only

    other_names = ", ".join(aliases.other_names(command["name"]))
    paragraphs = [f"{command['summary']}.", command["doc"], f"Other names: {other_names}" if other_names else ""]
    width = shutil.get_terminal_size().columns - 2
    return "\n\n".join(textwrap.fill(text, width, break_on_hyphens=False) for text in paragraphs if text)


def usage_of(command: CliCommand) -> str:
    """Return the shown name of a command with the arguments that it needs, and the selector of a form among them."""
    listed, selector, option = shown(command["name"])
    words = required_arguments(command)
    if option:
        value = _metavar(next(field for field in command["fields"] if field["flag"] == option))
        words = [word for word in words if word != option.upper() and not word.startswith(f"--{option} ")]
        selector = f"{selector} {value}"
    count = sum(not word.startswith("--") for word in words)
    selectors = [] if selector in ("", ANY_OPTION) else [selector]
    return " ".join([listed, *words[:count], *selectors, *words[count:]])


def required_arguments(command: CliCommand) -> list[str]:
    """Return the positional arguments and the required options, as the usage line shows them."""
    by_name = {field["name"]: field for field in command["fields"]}
    words = []
    for name in command["positionals"]:
        word = name.upper() + ("..." if accepts_several(command) else "")
        word = "-- COMMAND..." if (command["name"], name) == ("vm exec", "command") else word
        words.append(word if by_name[name].get("required") else f"[{word}]")
    for field in command["fields"]:
        if field.get("required") and not is_secret(field) and field["name"] not in command["positionals"]:
            flag = field["flag"]
            words.append(f"--{flag}|--no-{flag}" if field["type"] == "bool" else f"--{flag} {_metavar(field)}")
    return [*words, "--file FILE"] if command["kind"] == "stream" and command["method"] != "GET" else words


def accepts_several(command: CliCommand) -> bool:
    """Return whether the command can be given several names: it changes one object, which its path names."""
    if command["name"] in ("vm import", "node upgrade"):  # the files of one VM, the nodes of one run
        return True
    if command["name"] == "vm rebuild":  # it took several VMs before it had an option with a secret
        return True
    if command["kind"] != "command" or len(command["positionals"]) != 1:
        return False
    name = command["positionals"][0]
    return f"{{{name}}}" in command["path"] and not any(is_secret(field) for field in command["fields"])


def writes_file(command: CliCommand) -> bool:
    """Return whether `--output` names a file for this command, instead of a format."""
    return command["name"] in ("vm backup files", "vm export", "export download")


def accepts_filter(command: CliCommand) -> bool:
    """Return whether the command can be given a selection of VMs instead of their names."""
    return accepts_several(command) and command["positionals"] == ["vm"] and bool(command["fields"][0].get("ref"))


def _add_global_options(parser: argparse.ArgumentParser, command: CliCommand) -> None:
    group = parser.add_argument_group("global options")
    own_flags = {f"--{field['flag']}" for field in command["fields"] if field["name"] not in command["positionals"]}
    takes_token = any(field["name"] == "token" and field.get("sensitive") for field in command["fields"])
    for flags, settings in _global_options():
        if takes_token and flags == ("--token-file",):
            settings["help"] = "file with the token, - is standard input; together with --token: the token for --url"
        dest = "_" + flags[-1][2:].replace("-", "_")
        if own_flags & set(flags):  # the flag sets the command's own field, so the global option has no value
            parser.set_defaults(**{dest: None})
        else:
            group.add_argument(*flags, dest=dest, **settings)
    group.add_argument("-h", "--help", action="help", help="show this help")
    hidden: dict[str, Any] = {"dest": "_format", "help": argparse.SUPPRESS}
    format_aliases = ("-o",) if writes_file(command) else _FORMAT_ALIASES
    group.add_argument(*format_aliases, choices=FORMATS, type=fold_case, **hidden)
    group.add_argument("--json", action=StoreOnce, nargs=0, const="json", **hidden)


def _add_request_options(group: argparse._ArgumentGroup, command: CliCommand) -> None:
    group.add_argument("--no-wait", dest="_no_wait", action="store_true", help="return immediately")
    timeout_help = "stop waiting after this time (exit code 11; the operation continues)"
    group.add_argument("--timeout", dest="_timeout", type=parse_seconds, metavar="SECONDS", help=timeout_help)
    _add_idempotency_options(group, command)
    if can_confirm(command):
        has_confirm_field = any(field["name"] == "confirm" for field in command["fields"])
        flags = ("--yes",) if has_confirm_field else ("--yes", "--confirm")
        scripts = " (required in scripts)" if command.get("preview_path") else ""
        group.add_argument(*flags, dest="_yes", action="store_true", help=f"do not ask for confirmation{scripts}")
        group.add_argument("--dry-run", dest="_dry_run", action="store_true", help="show the effect, change nothing")


def _add_idempotency_options(group: argparse._ArgumentGroup, command: CliCommand) -> None:
    if command.get("idempotent"):
        key_help = "idempotency key: repeating a command with the same key applies it once"
        group.add_argument("--idempotency-key", dest="_key", metavar="KEY", help=key_help)
        if not any(field["flag"] == "key" for field in command["fields"]):
            group.add_argument("--key", dest="_key", help=argparse.SUPPRESS)
        why_help = "reason, shown in the event log"
        group.add_argument("--why", dest="_why", action=StoreOnce, metavar="TEXT", help=why_help)


def _add_positional(group: argparse._ArgumentGroup, command: CliCommand, field: CommandField) -> None:
    settings: dict[str, Any] = {"help": _help(command, field), "choices": field.get("choices")}
    several, one = ("+", None) if field.get("required") else ("*", "?")
    nargs = several if accepts_several(command) else one
    group.add_argument(field["name"], metavar=field["name"].upper(), nargs=nargs, **settings)


def _add_option(
    group: argparse._ArgumentGroup, command: CliCommand, field: CommandField, *, only_options: bool
) -> None:
    settings: dict[str, Any] = {"help": _help(command, field), "default": None}
    if field["type"] == "bool":
        if field.get("default") is False and not field.get("optional"):
            settings["action"] = "store_true"
        else:
            settings["action"] = OnOrOff
    else:
        settings["type"] = converter(field)
        settings["choices"] = field.get("choices")
        if not field.get("choices"):
            settings["metavar"] = _metavar(field)
    if field["type"] == "list":
        settings["action"] = "append"
    elif field["name"] == "memory_mb":  # scripts override a default in this way; it selects nothing, and can be undone
        settings["action"] = StoreLast
    elif field["name"] == "filter" or is_selector_parameter(command, field):
        settings["action"] = JoinWithCommas
    elif field["type"] != "bool" and may_be_empty(command, field):
        settings["action"] = StoreOnce
    if field["name"] in HIDDEN_FIELDS:
        settings["help"] = argparse.SUPPRESS
    other_flags = [f"--{flag}" for flag in option_names.other_flags(field)]
    if field.get("required") and not is_secret(field):
        if other_flags:  # one of its names is enough
            group = group.add_mutually_exclusive_group(required=not only_options)
        else:
            settings["required"] = not only_options
    if is_secret(field):
        settings["help"] += " Other users can read command lines."
    if not (only_options and field is option_names.shadowed_option(command)):
        group.add_argument(f"--{field['flag']}", dest=field["name"], **settings)
    for flag in other_flags:
        group.add_argument(flag, dest=field["name"], **{**settings, "help": argparse.SUPPRESS})
    if flags := secret_file_flags(field):
        group.add_argument(
            *flags,
            dest=f"_file_{field['name']}",
            metavar="FILE",
            help="read that value from a file; - is standard input",
        )


def is_selector_parameter(command: CliCommand, field: CommandField) -> bool:
    """Return whether an option of `vm list` selects VMs. Its values are one text, separated by commas."""
    return command["name"] == "vm list" and field["name"] in (*selector_options.PARAMETERS, "vms")


def secret_file_flags(field: CommandField) -> list[str]:
    """Return the flags that read a secret field from a file. A token has none: it uses the global ``--token-file``."""
    if not is_secret(field) or field["flag"] == "token":
        return []
    return [f"--{field['flag']}-file", *([f"--{field['file']}"] if field.get("file") else [])]


def _help(command: CliCommand, field: CommandField) -> str:
    text = str(field["help"]) or field["name"]
    if not may_be_empty(command, field):  # the text is that of the REST API
        text = text.replace("; empty: ", "; default: ")
    if field.get("unit") in _UNIT_EXAMPLES:
        text += f" In {field['unit']}, or with a unit: {_UNIT_EXAMPLES[field['unit']]}."
    if field["type"] == "list" and field["name"] not in command["positionals"]:
        text += " Can be repeated."
    if (default := field.get("default")) not in (None, "", False):
        text += f" Default: {'yes' if default is True else default}"
        text += f" {field['unit']}." if field.get("unit") else "."
    return text.replace("%", "%%")


def _metavar(field: CommandField) -> str:
    if field.get("file") == field["flag"]:
        return "FILE"
    if field.get("unit"):
        return "TIME" if field["unit"] == "seconds" else "RATE" if field["unit"].endswith("/s") else "SIZE"
    return {"int": "N", "json": "JSON"}.get(field["type"], str(field["flag"]).upper().replace("-", "_"))
