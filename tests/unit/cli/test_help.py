"""The help of a terminal, the uniform verbs, and the reference of all commands."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from girginosvm.cli import commands
from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.help import reference, topics
from girginosvm.cli.parsing import completion
from girginosvm.core.texts.command_names import shown_name

ALL = (*COMMANDS, *commands.LOCAL_COMMANDS)
PAGE = Path(__file__).parents[3] / "docs/automate/commands.md"


def offered(line: str) -> list[str]:
    return [word for word, _ in completion.candidates(line.split(" "), lambda _: [])]


def test_golden_reference_matches_commands() -> None:
    page = reference.reference(ALL)
    if os.environ.get("GOLDEN") == "write":
        PAGE.write_text(page, encoding="utf-8")
    assert [name for name in commands.families(ALL) if f"\n### {name}\n" not in page] == []
    renamed = [command["name"] for command in ALL if command["name"] != shown_name(command["name"])]
    assert [name for name in renamed if f"Other names: `{name}`" not in page] == []
    assert PAGE.read_text(encoding="utf-8") == page, "run `make golden`"


def test_every_first_word_belongs_to_one_task() -> None:
    listed = [word for words in topics.TOPICS.values() for word in words]
    assert sorted(listed) == sorted({name.split()[0] for name in commands.families(ALL)}), "change cli/help/topics.py"


@pytest.mark.parametrize(
    ("line", "first", "max_lines"),
    [
        ("--help", "vm list", 24),
        ("vm --help", "vm list", 26),
        ("net -h", "net list", 30),
        ("node -h", "node list", 30),
        ("cluster -h", "cluster join", 34),
    ],
)
def test_help_fits_one_screen(
    run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, line: str, first: str, max_lines: int
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    lines = run_cli(line, terminal=True).stdout.splitlines()
    assert len(lines) <= max_lines
    assert max(map(len, lines)) <= 80
    assert lines[3].startswith(f"  {first} ")


def test_help_all_has_few_commands_with_uniform_verbs(run_cli: Callable[..., Any]) -> None:
    lines = run_cli("help all").stdout.splitlines()
    names = {line.split("  ")[1] for line in lines if line.startswith("  ")} - set(dict(commands.DAEMONS))
    assert names == set(commands.families(ALL))
    assert len(names) <= 363, "make the new command a form of another one, in core/texts/command_names.py"
    old_verbs = {name for name in names if name.split()[-1] in ("add", "rm", "remove", "revoke", "get")}
    assert old_verbs == {"access revoke", "backup key add", "cluster remove"}


def test_help_of_a_command_has_the_uniform_verb(
    run_cli: Callable[..., Any], capsys: pytest.CaptureFixture[str]
) -> None:
    run_cli("plan add --help", terminal=True)
    shown = capsys.readouterr().out
    assert "girginosvm plan create NAME" in shown
    assert "Other names: plan add" in shown
    assert "girginosvm plan add" not in shown


def test_completion_offers_uniform_verbs_and_knows_the_old_ones() -> None:
    assert offered("image d") == ["delete"]
    assert offered("image di") == ["distribution"]
    assert "rm" not in offered("image ")
    assert offered("image rm") == ["rm"]
    assert offered("net po") == ["pool"]
    assert offered("net pool ad") == ["add"]
    assert offered("alert silence ") == ["create", "delete", "list"]
    assert offered("net create --brid") == offered("net pool add --brid") == ["--bridge"]


def test_file_makes_an_import_of_net_create() -> None:
    command, length = commands.match_command(ALL, ["net", "create", "--file", "networks.yaml"])
    assert (command and command["name"], length) == ("net pool import", 2)
