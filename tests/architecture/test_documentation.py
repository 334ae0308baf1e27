"""The documentation is complete, its links lead somewhere, and its commands and settings exist.

``tests/integration/test_documentation_examples.py`` runs the examples.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from girginosvm import __version__
from girginosvm.cli import commands
from girginosvm.cli.command_table import COMMANDS
from girginosvm.core.settings import Settings
from girginosvm.daemon import selftest
from girginosvm.http.pages.documentation import render_page
from tests.architecture.test_problem_pages import is_valid_command

ROOT = Path(__file__).parents[2]
DOCS = ROOT / "docs"
PAGES = [ROOT / "README.md", *sorted(DOCS.rglob("*.md"))]
# Node names that stand for `girginosvm` in the demo.
PROGRAMS = ("girginosvm", "h1", "h2", "h3")


def find_commands(text: str) -> Iterator[str]:
    """The girginosvm commands in the examples that no test runs."""
    for block in re.findall(r"^```sh\n(.*?)^```", text, re.MULTILINE | re.DOTALL):
        for line in re.sub(r"\\\n\s*", "", block).splitlines():
            command = re.split(r" <<|[|;)]|\s#", line.split("$(")[-1])[0].strip()
            if command.startswith(tuple(f"{program} " for program in PROGRAMS)):
                yield command


def is_valid_link(page: Path, file: str, anchor: str) -> bool:
    """Whether the file exists and has a heading with this anchor."""
    target = page.parent / file if file else page
    return target.exists() and (
        not anchor or f'id="{anchor}"' in render_page(target.read_text(encoding="utf-8"), target, {}).content
    )


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.relative_to(ROOT).as_posix())
def test_links_and_commands_are_valid(page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    links = re.findall(r"\]\(([^)#:]*)(?:#([^)]*))?\)", text)
    assert [link for link in links if not is_valid_link(page, *link)] == []
    for command in find_commands(text):
        words = shlex.split(command)[1:]
        words = commands.with_cluster_selftest(words)
        if words[0] == "selftest":  # it has a parser of its own, which raises SystemExit
            selftest.build_parser().parse_args(words[1:])
        else:
            assert is_valid_command(words), command
    for words in map(str.split, re.findall(r"`girginosvm ([a-z][a-z0-9 -]*)", text)):
        is_daemon = words[0] in dict(commands.DAEMONS)
        assert is_daemon or commands.match_command((*COMMANDS, *commands.LOCAL_COMMANDS), words)[0], words


def test_links_of_the_changelog_are_valid() -> None:
    page = ROOT / "CHANGELOG.md"
    links = re.findall(r"\]\(([^)#:]*)(?:#([^)]*))?\)", page.read_text(encoding="utf-8"))
    assert [link for link in links if not is_valid_link(page, *link)] == []


def test_index_lists_every_page() -> None:
    listed = set(re.findall(r"\]\(([a-z/-]+\.md)\)", (DOCS / "README.md").read_text("utf-8")))
    pages = {page.relative_to(DOCS).as_posix() for page in DOCS.rglob("*.md") if page.parent.name != "adr"}
    assert listed == pages - {"README.md"}


def test_changelog_begins_with_this_release() -> None:
    releases = re.findall(r"^## (.*)", (ROOT / "CHANGELOG.md").read_text(encoding="utf-8"), re.MULTILINE)
    assert releases[0] == __version__


def test_each_picture_is_used_described_and_small() -> None:
    """``make pictures`` renews them. Each version stays in the history of the repository, and is part of a release."""
    uses = [
        (description, (page.parent / file).resolve())
        for page in PAGES
        for description, file in re.findall(r"!\[([^]]*)\]\(([^)]*)\)", page.read_text(encoding="utf-8"))
    ]
    pictures = {file.resolve() for file in (DOCS / "images").iterdir()}
    assert {file for _, file in uses} == pictures
    assert [file.name for description, file in uses if len(description.split()) < 4] == []
    assert [file.name for file in pictures if file.suffix != ".png" or file.stat().st_size >= 150_000] == []


def test_panel_links_to_existing_pages() -> None:
    scripts = "".join(file.read_text(encoding="utf-8") for file in (ROOT / "assets/web").rglob("*.js"))
    names = re.findall(r'withDocumentation\(.*, "([^"]+)"\)', scripts)
    assert names
    assert [name for name in names if not (DOCS / f"{name}.md").exists()] == []


def test_configuration_page_lists_every_setting_with_its_default() -> None:
    rows = re.findall(
        r"^\| `([a-z_]+)` \| ([^|]+?) \|",
        (DOCS / "reference/configuration.md").read_text(encoding="utf-8"),
        re.MULTILINE,
    )
    documented = {name: default.strip("`") for name, default in rows}
    settings = {setting.name: setting.default for setting in msgspec.structs.fields(Settings) if setting.name != "root"}
    assert documented.keys() == settings.keys()
    # The page describes empty defaults in words.
    expected = {name: str(value).lower() if isinstance(value, bool) else str(value) for name, value in settings.items()}
    assert {name: documented[name] for name, value in expected.items() if value} == {
        name: value for name, value in expected.items() if value
    }


# Commands that destroy data or take something away, and those that may stand beside them.
DESTRUCTIVE = re.compile(r" (delete|destroy|rm|remove|revert|rebuild|release|demote|reset|recover)\b(?!-)")
HARMLESS = re.compile(r" (list|show|stop)\b")


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.relative_to(ROOT).as_posix())
def test_example_that_destroys_something_stands_alone_and_asks(page: Path) -> None:
    """Readers paste whole blocks. Clean-up for the test of the examples belongs in that test."""
    for block in re.findall(r"^```(?:sh|console)\n(.*?)^```", page.read_text(encoding="utf-8"), re.M | re.S):
        lines = [line.partition(" #")[0] for line in block.splitlines() if line.startswith(PROGRAMS)]
        assert [line for line in lines if "--yes" in line.split()] == []
        if any(DESTRUCTIVE.search(line) for line in lines):
            assert [line for line in lines if not DESTRUCTIVE.search(line) and not HARMLESS.search(line)] == []


def test_figures_of_the_readme_are_measured_ones() -> None:
    section = (ROOT / "README.md").read_text(encoding="utf-8").partition("## Figures")[2].partition("\n## ")[0]
    figures = re.findall(r"[0-9][0-9.,]* (?:ms|s|/s)\b", section)
    measured = (DOCS / "reference/performance.md").read_text(encoding="utf-8")
    assert figures
    assert [text for text in figures if not re.search(rf"(?<![0-9.,]){re.escape(text)}\b", measured)] == []


def test_time_until_a_failed_vm_starts_is_only_beside_its_measurement() -> None:
    pages = [page for page in PAGES if page.name != "performance.md" and page.parent.name != "adr"]
    files = [*pages, *(ROOT / "assets/problems").glob("*.md"), *(ROOT / "assets/web/i18n").glob("en*.js")]
    claim = re.compile(r"\b(?:start|restart|run)s?\b[^.|]{0,60}\b(?:about|after|within)\s+[0-9]\.[0-9]+\s+s\b")
    assert [(file.name, found) for file in files for found in claim.findall(file.read_text(encoding="utf-8"))] == []
