"""Texts that users read have one word for each concept (docs/reference/glossary.md)."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.cli.command_table import COMMANDS
from girginosvm.core.texts import messages
from girginosvm.features.cluster.node.messages import MESSAGES as PLACEMENT_MESSAGES
from girginosvm.features.monitoring.diagnostics import messages as diagnostics
from tests.architecture.test_message_catalogues import catalogue

ROOT = Path(__file__).parents[2]
# Former words for VM and for people, and what everybody calls a virtual machine anyway.
FORMER_WORDS = re.compile(
    r"(?<!virtual[ -])(?<!state )(?<!build )\bmachines?\b(?![ -](?:type|code))"
    r"|\b(?:nobody|somebody|anybody|whoever|makine(?:ler)?(?! tür))\b",
    re.I,
)
# An operator is "operatör", "küme" is only the cluster and never a group, and "-ler" is followed by a dotted i.
# Not case-insensitive: that would make both forms of i equal.
WRONG_TURKISH = re.compile(r"[İi]şletmen|(?:tutma|affinity) küme|ler\u0131")
ALLOWED = re.compile(r"sanal makine|node-has-machines|`?machines`?(?= \|)", re.I)


def texts() -> Iterator[tuple[str, str]]:
    for path in (
        *ROOT.glob("assets/problems/*.md"),
        *(page for page in ROOT.glob("docs/**/*.md") if page.parent.name not in ("adr", "development")),
        ROOT / "README.md",
        ROOT / "CHANGELOG.md",
    ):
        yield path.name, path.read_text(encoding="utf-8")
    for name in ("en", "tr", "tr_errors", "tr_messages", "tr_problems"):
        yield from ((f"{name}.js {key}", text) for key, text in catalogue(name).items())
    for source in (messages.MESSAGES, diagnostics.MESSAGES, diagnostics.ADVICE, PLACEMENT_MESSAGES):
        yield from source.items()
    for command in COMMANDS:
        described = {key: command[key] for key in ("summary", "doc")} | {
            "fields": [f["help"] for f in command["fields"]]
        }
        yield command["name"], json.dumps(described, ensure_ascii=False)


@pytest.mark.parametrize("word", ["machine", "Machines", "nobody", "makineler"])
def test_former_words_are_found(word: str) -> None:
    assert FORMER_WORDS.search(f"the {word} is off")
    assert not FORMER_WORDS.search("a virtual machine of the machine type q35")
    assert not FORMER_WORDS.search("--machine-type, makine türü")


def test_users_read_one_word_for_each_concept() -> None:
    found = [
        f"{name}: {text[max(0, match.start() - 40) : match.end() + 20]!r}"
        for name, text in texts()
        for match in FORMER_WORDS.finditer(ALLOWED.sub("", text))
    ]
    assert found == []


@pytest.mark.parametrize("name", ["tr", "tr_errors", "tr_messages", "tr_problems"])
def test_turkish_texts_have_no_known_wrong_words(name: str) -> None:
    assert {key: text for key, text in catalogue(name).items() if WRONG_TURKISH.search(text)} == {}
