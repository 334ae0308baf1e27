"""Other names of commands."""

from collections import defaultdict

import pytest

from girginosvm.cli import commands
from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.parsing import aliases, option_names

ALL = (*COMMANDS, *commands.LOCAL_COMMANDS)
NAMES = [command["name"] for command in ALL]


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("ls", "vm list"),
        ("vm ls", "vm list"),
        ("vms list", "vm list"),
        ("vm destroy web01", "vm delete"),
        ("vm rm web01", "vm delete"),
        ("vm info web01", "vm show"),
        ("vm get web01", "vm show"),
        ("vm shutdown web01", "vm stop"),
        ("vm launch web01", "vm create"),
        ("nodes list", "node list"),
        ("network list", "net list"),
        ("networks ls", "net list"),
        ("net create lan", "net pool add"),
        ("network delete lan", "net pool rm"),
        ("storage pool create fast", "storage pool add"),
        ("storage disk rm x", "storage disk delete"),
        ("image delete tiny", "image rm"),
        ("token rm ci", "token revoke"),
        ("cluster status", "membership status"),
        ("cluster join", "membership join"),
        ("cluster leave", "membership leave"),
        ("cluster add-token", "membership token create"),
        ("cluster recover", "cluster recover"),
        ("node rm h3", "membership remove"),
    ],
)
def test_alias_selects_command(line: str, name: str) -> None:
    command, length = commands.match_command(ALL, line.split())
    assert command is not None
    assert command["name"] == name
    assert len(line.split()) - length in (0, 1)


def test_no_alias_is_ambiguous() -> None:
    by_alias = defaultdict(set)
    for name in NAMES:
        for other in (name, *aliases.aliases_of(name)):
            for alias in (other, *aliases.aliases_of(other)):
                by_alias[alias].add(name)
    assert {alias: found for alias, found in by_alias.items() if len(found) > 1} == {}


def test_aliases_belong_to_existing_commands() -> None:
    assert set(aliases._COMMANDS) <= set(NAMES)
    assert set(aliases._GROUPS) <= {name.split()[0] for name in NAMES}
    assert set(aliases._VERBS) <= {name.split()[-1] for name in NAMES}
    assert set(option_names.OPTIONS) <= {field["flag"] for command in ALL for field in command["fields"]}
