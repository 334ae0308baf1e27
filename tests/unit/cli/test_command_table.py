"""The generated command table: it matches the features, and the command line starts without heavy imports."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Annotated, Literal

import pytest

from girginosvm.cli import command_table, generate_command_table
from girginosvm.cli import errors as cli_errors
from girginosvm.cli.display import output
from girginosvm.core import errors
from girginosvm.core.action import Command, ListQuery, action
from girginosvm.core.fields import field
from girginosvm.core.registry import Feature, Registry
from girginosvm.features.registry import REGISTRY

HEAVY = ("aiohttp", "asyncio", "libvirt", "rich", "rich_argparse", "msgspec", "apsw", "cryptography", "pyroute2")


@action("GET /v1/toys", cli="toy list", permission="toy.read", summary="List toys")
class ListToys(ListQuery, frozen=True, kw_only=True):
    """A page of toys."""


@action("DELETE /v1/toys/{toy}", cli="toy break", permission="toy.delete", summary="Break a toy", destructive=True)
class BreakToy(Command, frozen=True, kw_only=True):
    """Break it."""

    toy: Annotated[str, field("Toy.", resource="toy")]
    memory_mb: Annotated[int, field("Size.", flag="memory", unit="MiB")] = 1
    how: Annotated[Literal["softly", "hard"], field("How.")] = "softly"
    tags: Annotated[tuple[Annotated[str, field("Tag.")], ...], field("Tags.", flag="tag")] = ()


def test_golden_command_table_matches_features() -> None:
    if os.environ.get("GOLDEN") == "write":
        generate_command_table.main()
    source = Path(command_table.__file__).read_text(encoding="utf-8")
    assert source == generate_command_table.module_source(REGISTRY), "run `make golden`"


def test_action_becomes_command_with_fields() -> None:
    commands, list_paths = generate_command_table.command_table(
        Registry((Feature("toy", actions=(ListToys, BreakToy)),))
    )
    assert list_paths == {"toy": "/v1/toys"}
    command = commands[0]
    assert (command["name"], command["kind"], command["destructive"]) == ("toy break", "command", True)
    assert command["positionals"] == ["toy"]
    by_name = {field_info["name"]: field_info for field_info in command["fields"]}
    assert by_name["memory_mb"]["flag"] == "memory"
    assert by_name["memory_mb"]["unit"] == "MiB"
    assert set(by_name["how"]["choices"]) == {"softly", "hard"}
    assert (by_name["tags"]["type"], by_name["tags"]["item"]) == ("list", "str")
    assert commands[1]["paged"] is True


def test_exit_codes_match_error_families() -> None:
    assert {name: family.exit_code for name, family in errors.PROBLEM_TYPES.items()} == cli_errors.EXIT_CODES


def test_default_columns_belong_to_existing_commands() -> None:
    names = {command["name"] for command in command_table.COMMANDS}
    assert set(output.COLUMNS) <= names


@pytest.mark.parametrize("words", [["vm", "list"], ["--version"], ["completion", "bash"], ["__complete", "vm", ""], []])
def test_start_imports_no_heavy_module(words: list[str], tmp_path: Path) -> None:
    code = (
        "import sys, json; sys.argv = ['girginosvm', *json.loads(sys.argv[1])]\n"
        "from girginosvm.__main__ import main\n"
        "main(); sys.stderr.write('\\n' + json.dumps(sorted(m for m in sys.modules)))"
    )
    environment = {**os.environ, "GIRGINOSVM_SOCKET": str(tmp_path / "none.sock")}
    process = subprocess.run(
        [sys.executable, "-S", "-c", code, json.dumps(words)],
        capture_output=True,
        text=True,
        env=environment,
        timeout=30,
        check=False,
        cwd=Path(__file__).parents[3],
    )
    loaded = set(json.loads(process.stderr.splitlines()[-1]))
    assert "girginosvm.__main__" in loaded
    assert sorted(loaded & set(HEAVY)) == []
