"""Hints, help texts, the panel and the manual call each command by the name that the help shows."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.commands import LOCAL_COMMANDS
from girginosvm.core.texts.command_names import shown, shown_name
from tests.architecture.test_advised_commands import texts_of

ROOT = Path(__file__).parents[2]
RELEASED = {command["name"] for command in (*COMMANDS, *LOCAL_COMMANDS) if " --" not in command["name"]}
LISTED = {shown(name).listed for name in RELEASED}
NAMES = "|".join(sorted(RELEASED | LISTED, key=len, reverse=True))
# A single word in backquotes is mostly a field or a value.
MENTION = re.compile(rf"(?:(?:(?<![\w/.-])girginosvm|prog\}}) |(?<![^\s(])`(?=[a-z-]+ ))({NAMES})(?![\w-])")
# These files are about the released names.
ABOUT_NAMES = ("docs/adr/", "commands.md", "manual-differences.md", "command_names.py", "command_table.py")
# Released log commands store these texts, and scripts read the join command, so the texts never change.
RELEASED_TEXTS = (
    "to follow it: girginosvm node evacuation",
    "to have that again: girginosvm ha prepare",
    "girginosvm node log shows why; then run",
    "girginosvm ha pause {name}",
    "girginosvm vm unsuspend ends that",
    "was not restored: girginosvm vm order set",
    "were not restored: girginosvm vm device add",
    "the cluster has none: girginosvm center promote",
    "girginosvm backup scan DESTINATION",
    "a plan with a volume: girginosvm plan traffic set",
    "girginosvm membership join --center https://{addresses.api}",
)


def hidden_names(text: str) -> list[str]:
    return [name for name in MENTION.findall(" ".join(text.split())) if name not in LISTED]


@pytest.mark.parametrize(
    "pattern", ["girginosvm/**/*.py", "assets/problems/*.md", "assets/web/**/*.js", "docs/**/*.md", "README.md"]
)
def test_texts_use_the_shown_names(pattern: str) -> None:
    files = [file for file in sorted(ROOT.glob(pattern)) if not any(part in str(file) for part in ABOUT_NAMES)]
    assert files
    wrong = [
        f"{file.relative_to(ROOT)}: write `{shown_name(name)}` for `{name}`"
        for file in files
        for text in texts_of(file)
        if not any(released in text for released in RELEASED_TEXTS)
        for name in hidden_names(text)
    ]
    assert not wrong, "\n".join(wrong)


def test_search_finds_hidden_names() -> None:
    text = "see girginosvm quorum, `node\n cpu`, `quorum`, girginosvm vm backup list and `alert silence list`"
    assert hidden_names(text) == ["quorum", "node cpu"]
