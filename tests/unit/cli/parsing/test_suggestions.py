"""Suggestions for unknown commands and options."""

from collections.abc import Callable

import pytest

from girginosvm.cli import commands
from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.errors import CliError
from girginosvm.cli.parsing import suggestions
from tests.unit.cli.conftest import Result
from tests.unit.cli.parsing.test_arguments import parse_line

NAMES = [command["name"] for command in (*COMMANDS, *commands.LOCAL_COMMANDS)]


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("vm list --formt json", "did you mean --format?"),
        ("image upload a --file f --odd x", "girginosvm image upload"),
    ],
)
def test_unknown_option_suggests_only_similar_option(line: str, hint: str) -> None:
    with pytest.raises(CliError) as caught:
        parse_line(line)
    assert caught.value.hint.startswith(hint)


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("membership drain --node h1 h2", "girginosvm node maintenance on --drain --help"),
        ("vm serial web01 web02", "girginosvm vm console --log --help"),
        ("vm list --output-format=json", "did you mean --format?"),
        ("vm list --yaml", "did you mean --format yaml?"),
        ("vm list --state x", "did you mean --filter state=VALUE?"),
        ("vm create a --size 1G --image b", "did you mean --disk?"),
    ],
)
def test_option_of_another_tool_gets_hint(line: str, hint: str) -> None:
    with pytest.raises(CliError) as caught:
        parse_line(line)
    assert caught.value.hint == hint


@pytest.mark.parametrize(
    ("words", "suggestion"),
    [
        ("tasks", "operation list"),
        ("get vms", "vm list"),
        ("describe vm web01", "vm show"),
        ("start web01", "vm start"),
        ("launch tiny web9", "vm create"),
        ("vm logs web01", "vm console --log"),
        ("vm resize web01", "vm set"),
        ("snapshot create web01", "vm snapshot create"),
        ("vm shwo web01", "vm show"),
        ("node drain h1", ""),
        ("cluster verify", "doctor"),
        ("vm creat", "vm create"),
        ("net create", "net create"),
        ("vms", "vm list"),
        ("task list", "operation list"),
        ("disk list", "storage disk list"),
        ("storage create", "storage pool create"),
        ("VM LIST", "vm list"),
        ("vm crate --name", "vm create"),
        ("imagee", "image list"),
        ("vm mgrte", "vm migrate"),
        ("network edit lan", "net set"),
        ("vm sat", ""),
        ("nothing like it", ""),
        ("membership x", ""),
    ],
)
def test_command_of_another_tool_gets_suggestion(words: str, suggestion: str) -> None:
    assert suggestions.suggest_command(NAMES, words.split()) == suggestion


def test_every_command_alias_leads_to_existing_command() -> None:
    assert set(suggestions._COMMAND_ALIASES.values()) <= set(NAMES)


def test_mistyped_option_gets_suggestion() -> None:
    with pytest.raises(CliError) as caught:
        parse_line("vm create --name a --image b --netwrk x")
    assert caught.value.hint == "did you mean --network?"


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("user creat --password hunter2", "unknown command 'user creat'"),
        ("export --token hunter2", "vm exports download"),
        ("vm backup --help --token hunter2", "vm backup restore"),
        ("--yes vm --help snapshot", "vm snapshot create"),
    ],
)
def test_value_of_option_is_not_taken_for_word_of_command(
    run_cli: Callable[..., Result], line: str, shown: str
) -> None:
    result = run_cli(line)
    assert shown in result.stdout + result.stderr
    assert "hunter2" not in result.stdout + result.stderr
