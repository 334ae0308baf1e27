"""Loads the help page of a problem code: a title, then paragraphs and the commands that belong to them.

There is one file for each code. The web page and ``girginosvm explain`` both show it. The command line imports this
module, so it uses the standard library only.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, NamedTuple

from girginosvm.core.system.package_data import ASSETS
from girginosvm.core.texts.problem_aliases import ALIASES

_CODE: Final = re.compile(r"[a-z0-9]+(-[a-z0-9]+)*")

# A word with a dash that was wrapped after the dash, such as `--dry-run`. It is joined without a space.
_WRAPPED_AT_DASH: Final = re.compile(r"(?<=\S)-\n\s*(?=\S)")


class ProblemPage(NamedTuple):
    """The meaning of a code. A block is a paragraph, or a tuple of shell commands that belong to the one before it."""

    code: str
    title: str
    blocks: tuple[str | tuple[str, ...], ...]

    @property
    def paragraphs(self) -> list[str]:
        return [block for block in self.blocks if isinstance(block, str)]

    @property
    def commands(self) -> list[str]:
        return [command for block in self.blocks if isinstance(block, tuple) for command in block]


def list_codes(directory: Path = ASSETS / "problems") -> list[str]:
    """Return all codes that have a page, sorted."""
    return sorted(path.stem for path in directory.glob("*.md"))


def load_page(code: str, directory: Path = ASSETS / "problems") -> ProblemPage | None:
    """Return the page of ``code`` or of an alias, or None. No file outside ``directory`` is ever read.

    Capitals do not matter, and ``vm-not-found`` means ``vm-missing``.
    """
    code = re.sub(r"-not-found\Z", "-missing", code.lower())
    code = ALIASES.get(code, code)
    if not _CODE.fullmatch(code) or len(code) > 64:
        return None
    try:
        text = (directory / f"{code}.md").read_text(encoding="utf-8")
    except FileNotFoundError:
        return None
    return parse_page(code, text)


def parse_page(code: str, text: str) -> ProblemPage:
    """Parse ``# Title``, then paragraphs and commands (indented by four spaces), separated by blank lines."""
    title = code
    blocks: list[str | tuple[str, ...]] = []
    for block in re.split(r"\n{2,}", text.strip()):
        if block.startswith("# "):
            title = block[2:]
        elif block.startswith("    "):
            blocks.append(tuple(line.strip() for line in block.splitlines()))
        else:
            blocks.append(" ".join(_WRAPPED_AT_DASH.sub("-", block).split()))
    return ProblemPage(code, title, tuple(blocks))
