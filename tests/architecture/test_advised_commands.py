"""The commands that errors, help texts, problem pages, the panel and the manual name in their sentences exist.

So do their options. A sentence may leave arguments out, so these are not counted.
"""

from __future__ import annotations

import argparse
import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from girginosvm.cli import commands
from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.parsing import command_parser
from girginosvm.core.texts.command_names import shown_name

ROOT = Path(__file__).parents[2]
ALL_COMMANDS = (*COMMANDS, *commands.LOCAL_COMMANDS)
NAMES = [name for command in ALL_COMMANDS for name in (command["name"], shown_name(command["name"]))]
GROUPS = "|".join(sorted({name.split()[0] for name in NAMES}))
# These only look like commands.
OTHER_QUOTES = {"cluster of"}
# A command follows the name of the program, or stands in backquotes. It ends with its clause.
MENTION = re.compile(
    rf"(?:(?<![\w/.-])girginosvm(?:-center)? |(?<![^\s(\"])`)((?:{GROUPS}) .*?)"
    r"(?=[`;|()$\\]|[^ -~]|[,.:]\s|\.?$| girginosvm )"
)


def python_texts(source: str) -> Iterator[str]:
    """Yield the strings of a module, with a placeholder for each computed part."""
    pending: list[ast.AST] = [ast.parse(source)]
    while pending:
        match node := pending.pop():
            case ast.Constant(value=str(text)):
                yield text
            case ast.JoinedStr(values=parts):
                yield "".join(part.value if isinstance(part, ast.Constant) else ast.unparse(part) for part in parts)
            case _:
                pending.extend(ast.iter_child_nodes(node))


def texts_of(file: Path) -> Iterator[str]:
    source = file.read_text(encoding="utf-8")
    if file.suffix == ".py":
        yield from python_texts(source)
    elif file.suffix == ".js":
        yield from re.findall(r'"((?:[^"\\\n]|\\.)*)"', source)
        yield from re.findall(r"`(girginosvm [^`]*)`", source)
    else:
        yield source


@cache
def is_known(mention: str) -> bool:
    """Return whether these words name a command and only options that it has, or a group of commands."""
    words = mention.split()
    command, _ = commands.match_command(ALL_COMMANDS, words)
    if command is None:
        group = re.split(r" [^a-z]", mention)[0]
        return bool(commands.subcommands(ALL_COMMANDS, group.split()))
    parser = command_parser.build_parser(command, "girginosvm", argparse.HelpFormatter, only_options=True)
    options = {"--help", *command["name"].split(), *parser._option_string_actions}  # a name can end with --all
    return options.issuperset(re.findall(r" (--[a-z][a-z0-9-]*)", mention))


def wrong_commands(text: str) -> list[str]:
    text = re.sub(r"\$?\{[^{}]*\}", " VALUE", text.replace("{prog}", "girginosvm"))
    text = re.sub(r"(?<!`)`[^`]+`(?!`)", lambda quoted: " ".join(quoted[0].split()), text)
    return [mention for mention in MENTION.findall(text) if mention not in OTHER_QUOTES and not is_known(mention)]


@pytest.mark.parametrize(
    "pattern", ["girginosvm/**/*.py", "assets/problems/*.md", "assets/web/**/*.js", "docs/**/*.md"]
)
def test_named_commands_and_their_options_exist(pattern: str) -> None:
    files = sorted(ROOT.glob(pattern))
    assert files
    wrong = [
        f"{file.relative_to(ROOT)}: {mention}"
        for file in files
        for text in texts_of(file)
        for mention in wrong_commands(text)
    ]
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize(
    ("source", "wrong"),
    [
        ('f"girginosvm vm migrate {row.name} --pool {pool}"', False),
        ('f"girginosvm vm migrate {row.name} --storage {pool}"', True),
        ('"""Then `vm migrate\n    --storage` moves it."""', True),
        ('"see girginosvm vm list; then girginosvm vm wander {name}"', True),
        ('"girginosvm vm list shows it, or leave out --live"', False),
    ],
)
def test_search_finds_wrong_commands(source: str, wrong: bool) -> None:
    (text,) = python_texts(source)
    assert bool(wrong_commands(text)) == wrong
