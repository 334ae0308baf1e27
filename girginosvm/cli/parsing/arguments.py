"""Parses the arguments of one command into an `Invocation`."""

from __future__ import annotations

import argparse
import contextlib
import re
import sys
from collections.abc import Sequence
from typing import Any, cast

from girginosvm.cli.commands import CliCommand, CommandField, Invocation
from girginosvm.cli.errors import usage_error
from girginosvm.cli.parsing import option_names, secret_input, selector_options
from girginosvm.cli.parsing.command_parser import (
    REMOVED_IF_EMPTY,
    accepts_several,
    build_parser,
    is_selector_parameter,
    may_be_empty,
    usage_of,
)
from girginosvm.cli.parsing.field_values import converter, is_secret
from girginosvm.core.parsing.durations import Scale, read_duration
from girginosvm.core.parsing.options import empty_message


def parse(
    command: CliCommand, words: list[str], prog: str, formatter: type[argparse.HelpFormatter], *, forms: str = ""
) -> Invocation:
    """Parse the arguments of a command. Only fields that were given have a value.

    Positional arguments may stand anywhere, and also be given as options: ``--name web01``.
    Raises CliError (exit code 2) for wrong arguments, and SystemExit after printing the help. ``forms`` is
    the part of the help that lists the forms of the command.
    """
    words, after_dashes = split_at_double_dash(words)
    if any(word in ("-h", "--help") for word in words):
        build_parser(command, prog, formatter, forms=forms).print_help()
        raise SystemExit(0)
    parser = build_parser(command, prog, formatter, only_options=True)
    if command["name"] == "storage pool add":
        words = _with_meaning_of_key(words)
    options, other_words = parser.parse_known_args(_join_dashed_values(words, parser))
    unknown_option = next((word for word in other_words if word.startswith("-") and word != "-"), "")
    values = {name: value for name, value in vars(options).items() if not name.startswith("_") and value is not None}
    _move_to_shadowed_option(command, values, has_positional=bool(other_words or after_dashes))
    names, unused_words = _assign_positionals(command, [*other_words, *after_dashes], values, parser.prog)
    if unknown_word := unknown_option or next(iter(unused_words), ""):
        from girginosvm.cli.parsing.suggestions import unknown_argument  # for mistakes only

        raise unknown_argument(unknown_word, parser, command, options)
    if selector_options.query_of(options):
        selector_options.check(options, parser.prog, has_names="vm" in values)
        values["vm"] = "*"  # until the VMs are known
    if (since := getattr(options, "_since", None)) is not None:
        from girginosvm.cli.parsing.event_times import with_since  # rarely needed

        values["filter"] = with_since(values.get("filter", ""), since, parser.prog)
    _check_required(command, values, options, parser.prog)
    for field in command["fields"]:
        if field["name"] in values and is_selector_parameter(command, field):
            selector_options.refuse_empty(field["flag"], values[field["name"]])
        if field["type"] == "list" and field["name"] in values and command["name"] != "vm exec":
            values[field["name"]] = _list_items(command, field, values[field["name"]], parser.prog)
    options._why = getattr(options, "_why", None) or ""
    for field in command["fields"]:  # only now, because it may prompt for a secret
        if field["type"] == "bool" and values.get(field["name"]) is False and field.get("default") is False:
            del values[field["name"]]
        if is_secret(field):
            _read_secret(field, values, options)
    return Invocation(command, values, options, names)


def _move_to_shadowed_option(command: CliCommand, values: dict[str, Any], *, has_positional: bool) -> None:
    """Read ``--node`` in `node recover h3 --node h1` as the option. Without `h3`, it is the positional argument."""
    option, positional = option_names.shadowed_option(command), next(iter(command["positionals"]), "")
    if option and has_positional and positional in values and option["name"] not in values:
        values[option["name"]] = values.pop(positional)


def _with_meaning_of_key(words: list[str]) -> list[str]:
    """Rename ``--key`` if a new pool is not on Ceph: it is then the idempotency key, as in releases up to 0.3.0."""
    if any(word.startswith(("--ceph-", "--key-file", "--idempotency-key")) for word in words):
        return words
    if not any(
        word.partition("=")[0] in ("--path", "--volume-group", "--thin-pool", "--disk", "--empty-disk", "--nfs")
        for word in words
    ):
        return words  # the monitors were forgotten, and Ceph's secret must not be stored as an idempotency key
    return [re.sub(r"^--key(?==|$)", "--idempotency-key", word) for word in words]


def _list_items(command: CliCommand, field: CommandField, given: list[Any], prog: str) -> list[Any]:
    """Return the items of a repeated option. Some options accept several of them in one value."""
    groups = [[value] for value in given]
    if field.get("ref") or field.get("separated"):
        separator = r"[,;\s]+" if field.get("separated") else ","  # node names may contain spaces
        # Recipients with names, such as `Ada Lovelace <ada@example.com>`, are separated by the node.
        groups = [[value] if "<" in value else list(filter(None, re.split(separator, value))) for value in given]
    if any(group in ([], [""]) for group in groups) and not may_be_empty(command, field):
        raise usage_error(empty_message(f"--{field['flag']}"), f"{prog} --help")
    return [item for group in groups for item in group]


def split_at_double_dash(words: list[str]) -> tuple[list[str], list[str]]:
    """Return the words before ``--``, and the words after it, which are never options."""
    n = words.index("--") if "--" in words else len(words)
    return words[:n], words[n + 1 :]


def _assign_positionals(
    command: CliCommand, words: list[str], values: dict[str, Any], prog: str
) -> tuple[list[str], list[str]]:
    """Set the values of the positional arguments that were not given as options.

    Returns all names if the command accepts several, and the words that are left.
    """
    fields = {field["name"]: field for field in command["fields"]}
    missing = [name for name in command["positionals"] if name not in values]
    if command["name"] == "vm exec" and missing[-1:] == ["command"] and len(words) >= len(missing):
        values["command"] = words[len(missing) - 1 :]  # unchanged, and even empty ones
        words, missing = words[: len(missing) - 1], missing[:-1]
    count = len(words) if missing and accepts_several(command) else len(missing)
    if words and len(missing) == 1 and accepts_several(command) and fields[missing[0]]["type"] == "list":
        values[missing[0]] = [_parse_positional(fields[missing[0]], word, prog) for word in words]  # for one request
        return [], []
    names: list[str] = []
    for n, word in enumerate(words[:count]):
        name = missing[min(n, len(missing) - 1)]
        value = _parse_positional(fields[name], word, prog)
        values.setdefault(name, value)
        names.append(str(value))
    return (list(dict.fromkeys(names)) if accepts_several(command) else []), words[count:]


def _parse_positional(field: CommandField, word: str, prog: str) -> Any:
    title, hint = field["name"].upper(), f"{prog} --help"
    try:
        value = converter(field)(word)
    except argparse.ArgumentTypeError as error:
        raise usage_error(f"invalid {title}: {error}", hint) from error
    if value == "":
        raise usage_error(empty_message(title), hint)
    if field.get("choices") and value not in field["choices"]:
        raise usage_error(f"invalid {title}: {word!r} is none of {', '.join(map(str, field['choices']))}", hint)
    return value


def _check_required(command: CliCommand, values: dict[str, Any], options: argparse.Namespace, prog: str) -> None:
    missing = []
    for field in command["fields"]:
        is_positional = field["name"] in command["positionals"]
        no_values = (None,) if (command["name"], field["flag"]) in REMOVED_IF_EMPTY else (None, "")
        if field.get("required") and not is_secret(field) and values.get(field["name"]) in no_values:
            missing.append(field["name"].upper() if is_positional else f"--{field['flag']}")
    if command["kind"] == "stream" and command["method"] != "GET" and not options._file:
        missing.append("--file")
    if missing:
        detail = f"{' and '.join(missing)} {'is' if len(missing) == 1 else 'are'} missing"
        raise usage_error(detail, f"{prog.partition(' ')[0]} {usage_of(command)}")


def _read_secret(field: CommandField, values: dict[str, Any], options: argparse.Namespace) -> None:
    """Set the value of a secret field: from its option, from its file, or typed at a prompt."""
    name, option = field["name"], f"--{field['flag']}"
    file = getattr(options, f"_file_{name}", None)
    if name in values and file:
        raise usage_error(f"{option} and {option}-file cannot be combined")
    if option == "--token" and name not in values:  # otherwise --token-file has the token for --url
        file, options._token_file = options._token_file, None
    if file:
        has_lines = name in ("recovery_key", "key")  # comments, or the sections of a keyring of Ceph
        read = secret_input.read_lines if has_lines else secret_input.read_line
        values[name] = read(file, f"{option}-file")
    elif name not in values and field.get("required"):
        values[name] = _prompt_for_secret(option)
    if name in values:
        value = values[name]
        is_token = field.get("sensitive") and "password" not in name  # blanks and quotes are part of a password
        values[name] = secret_input.clean_token(value, option) if is_token else value.rstrip("\r\n")


def _prompt_for_secret(option: str) -> str:
    if not sys.stdin.isatty():
        raise usage_error(f"{option} is missing", f"use {option}-file FILE, or {option}-file - for standard input")
    import getpass  # rarely needed

    try:
        return getpass.getpass(f"{option[2:]}: ")
    except EOFError:
        raise usage_error(f"{option} is missing") from None


def _join_dashed_values(words: Sequence[str], parser: argparse.ArgumentParser) -> list[str]:
    """Turn ``--sort -name`` into ``--sort=-name``. argparse takes a value that begins with a dash for an option."""
    flags = parser._option_string_actions
    joined: list[str] = []
    for word in words:
        option = flags.get(joined[-1]) if joined and joined[-1].startswith("--") else None
        takes_value = option is not None and option.nargs is None and word not in flags
        if takes_value and len(word) > 1 and word[0] == "-" and word[1] != "-":
            joined[-1] += f"={word}"
        else:
            joined.append(word)
    return joined


def duration_warnings(invocation: Invocation) -> list[str]:
    """Return a warning for each duration that may be meant otherwise. It comes before any question for confirmation."""
    warnings = []
    for field in invocation.command["fields"]:
        if "duration" in field and (text := invocation.values.get(field["name"])):
            with contextlib.suppress(ValueError):  # the node refuses it, or it is a word such as off
                if warning := read_duration(text, cast(Scale, field["duration"])).warning:
                    warnings.append(f"warning: --{field['flag']}: {warning.text}")
    return warnings


def rule_warnings(invocation: Invocation) -> list[str]:
    """Return a warning for each empty text in a ``--rule``: it matches everything, and may be an unset variable."""
    return [
        f"rule {number}: {key} is empty, so it matches everything; if you mean that, leave the key out"
        for number, rule in enumerate(invocation.values.get("rules") or (), 1)
        for key in ("ports", "source", "destination")
        if rule.get(key) == ""
    ]
