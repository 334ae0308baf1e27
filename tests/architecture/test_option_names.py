"""Each option of each command has the name, and the kind of value, that ``option_names.txt`` gives to its meaning."""

from __future__ import annotations

import argparse
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from girginosvm.cli import commands
from girginosvm.cli.commands import CliCommand, CommandField
from girginosvm.cli.errors import CliError
from girginosvm.cli.parsing import command_parser
from girginosvm.cli.parsing.arguments import parse
from girginosvm.core.texts.command_names import shown
from tests.architecture.test_advised_commands import ALL_COMMANDS, MENTION, ROOT, texts_of

UNITS = {"MiB": "size", "GiB": "size", "MiB/s": "rate", "seconds": "duration"}
NOT_TEXT = {"flag", "number", "size", "rate"}
SAME_RESOURCES = {"member": "node", "import": "vm"}
RENAMED = [(command, field) for command in ALL_COMMANDS for field in command["fields"] if "former_flag" in field]


class Entry(NamedTuple):
    name: str
    kind: str
    meaning: str
    synonyms: tuple[str, ...]
    only_in: str


def read_entries() -> Iterator[Entry]:
    for line in Path(__file__).with_name("option_names.txt").read_text(encoding="utf-8").splitlines():
        if line and not line.startswith("#"):
            names, kind, meaning, synonyms = (part.strip() for part in [*line.split(" | "), ""][:4])
            name, _, only_in = names.partition(" in ")
            yield Entry(name, kind, meaning, tuple(synonyms.removeprefix("not: ").split()), only_in)


ENTRIES = list(read_entries())


def options_of(command: CliCommand) -> Iterator[CommandField]:
    """Yield the options in the help of a command, with those that the command line handles itself."""
    fields = {field["name"]: field for field in command["fields"]}
    for action in command_parser.build_parser(command, "", argparse.HelpFormatter)._actions:
        if not action.option_strings or action.help == argparse.SUPPRESS or action.dest.startswith("_file_"):
            continue
        flag = next(flag for flag in action.option_strings if flag.startswith("--"))[2:]
        kind = "bool" if action.nargs == 0 else "str"
        yield {"name": action.dest, "help": "", "type": kind} | fields.get(action.dest, {}) | {"flag": flag}


def entry_for(command: CliCommand, flag: str) -> Entry | None:
    named = [entry for entry in ENTRIES if entry.name == flag and command["name"].startswith(entry.only_in)]
    return max(named, key=lambda entry: len(entry.only_in), default=None)


def has_kind(field: CommandField, kind: str) -> bool:
    value_type = field.get("item") or field["type"]
    if value_type == "bool":
        return kind == "flag"
    if value_type == "int":
        return kind == UNITS.get(field.get("unit", ""), "number")
    if resource := field.get("ref"):
        return kind == SAME_RESOURCES.get(resource, resource)
    return kind not in NOT_TEXT


def faults_of(command: CliCommand) -> Iterator[str]:
    for field in options_of(command):
        flag, entry = field["flag"], entry_for(command, field["flag"])
        if better := [each.name for each in ENTRIES if flag in each.synonyms]:
            yield f"{command['name']} --{flag}: the name for this is --{' or --'.join(better)}"
        elif entry is None:
            yield f"{command['name']} --{flag}: take a name from option_names.txt, or add a line for a new meaning"
        elif not has_kind(field, entry.kind):
            yield f"{command['name']} --{flag}: this name takes a {entry.kind}, and means: {entry.meaning}"


def test_every_option_is_in_the_list_with_its_kind_of_value() -> None:
    faults = [fault for command in ALL_COMMANDS for fault in faults_of(command)]
    assert not faults, "\n".join(faults)


def test_option_that_selects_a_form_of_a_change_is_not_a_synonym() -> None:
    """A form of a query is named after what it shows, such as `node show --cpu`, and so is not in the list."""
    synonyms = {f"--{word}" for entry in ENTRIES for word in entry.synonyms}
    forms = [shown(command["name"]) for command in ALL_COMMANDS if command["kind"] == "command"]
    assert [form for form in forms if form.selector in synonyms] == []


@pytest.mark.parametrize(
    ("field", "expected"),
    [
        ({"flag": "target", "type": "str", "ref": "node"}, "the name for this is --node"),
        ({"flag": "flavour", "type": "str"}, "add a line for a new meaning"),
        ({"flag": "destination", "type": "str", "ref": "node"}, "this name takes a destination"),
        ({"flag": "disk", "type": "int"}, "this name takes a size"),
    ],
)
def test_new_command_cannot_bring_a_synonym_or_a_second_meaning(field: dict, expected: str) -> None:
    command = {"name": "vm fly", "kind": "query", "summary": "", "doc": "", "positionals": [], "examples": []}
    (fault,) = faults_of(command | {"fields": [{"name": "value", "help": "", **field}]})
    assert expected in fault


def test_list_is_sorted_and_has_each_name_and_each_meaning_once_and_in_use() -> None:
    keys = [(entry.name, entry.only_in) for entry in ENTRIES]
    assert keys == sorted(set(keys))
    assert [meaning for meaning, count in Counter(entry.meaning for entry in ENTRIES).items() if count > 1] == []
    used = {entry_for(command, field["flag"]) for command in ALL_COMMANDS for field in options_of(command)}
    assert [entry.name for entry in ENTRIES if entry not in used] == []


def example_words(field: CommandField, flag: str, file: Path) -> list[str]:
    if field["type"] == "bool":
        return [f"--{flag}"]
    return [f"--{flag}", str(file) if field.get("file") else str(field.get("choices", ["2"])[-1])]


def test_released_name_of_an_option_gives_the_same_request_and_is_not_in_the_help(tmp_path: Path) -> None:
    (file := tmp_path / "value").write_text("2")
    assert RENAMED
    for command, field in RENAMED:
        words = [
            word
            for other in command["fields"]
            if other.get("required") and other is not field
            for word in example_words(other, other["flag"], file)[other["name"] in command["positionals"] :]
        ]
        words += ["--file", str(file)] if command["kind"] == "stream" and command["method"] != "GET" else []
        new, old = (
            parse(command, [*words, *example_words(field, flag, file)], "", argparse.HelpFormatter).values
            for flag in (field["flag"], field["former_flag"])
        )
        assert field["name"] in new, command["name"]
        assert new == old, command["name"]
        assert field["former_flag"] not in [each["flag"] for each in options_of(command)], command["name"]


def test_node_option_of_node_recover_names_the_failed_node_unless_an_argument_does() -> None:
    def values(line: str) -> dict:
        command, _ = commands.match_command(ALL_COMMANDS, ["node", "recover"])
        return parse(command, line.split(), "", argparse.HelpFormatter).values

    assert values("--node h3") == {"node": "h3"}
    for line in ("h3 --node h1", "--node h1 h3", "h3 --target h1", "--node h3 --target h1"):
        assert values(line) == {"node": "h3", "target": "h1"}
    with pytest.raises(CliError):
        values("h3 --node h1 --target h2")


def former_flags_in(text: str) -> Iterator[str]:
    for mention in MENTION.findall(re.sub(r"\$?\{[^{}]*\}", " VALUE", text.replace("{prog}", "girginosvm"))):
        command, _ = commands.match_command(ALL_COMMANDS, mention.split())
        for field in command["fields"] if command else ():
            if f"--{field.get('former_flag')}" in mention.split():
                yield f"{mention}: write --{field['flag']}"


@pytest.mark.parametrize(
    "pattern", ["girginosvm/**/*.py", "assets/problems/*.md", "assets/web/**/*.js", "docs/**/*.md"]
)
def test_hints_and_manual_use_the_present_names(pattern: str) -> None:
    files = [file for file in sorted(ROOT.glob(pattern)) if file.parent.name != "adr" and file.name != "commands.md"]
    wrong = [f"{file.name}: {fault}" for file in files for text in texts_of(file) for fault in former_flags_in(text)]
    assert not wrong, "\n".join(wrong)
