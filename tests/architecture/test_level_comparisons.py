"""Code is written for the newest feature level, so it rarely asks for the level or for the version of a command.

``docs/development/feature-levels.md`` shows what to write in place of such a comparison.
"""

import ast
from pathlib import Path

PACKAGE = Path(__file__).parents[2] / "girginosvm"
# The count is simple, and so includes the code that implements levels, and some versions of IP and of UUIDs.
LIMIT = 60


def comparisons(source: str) -> list[int]:
    """Return the line of each comparison that has ``.level`` or ``.version`` on one of its sides."""
    return [
        node.lineno
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Compare)
        and any(
            isinstance(side, ast.Attribute) and side.attr in ("level", "version")
            for side in (node.left, *node.comparators)
        )
    ]


def test_few_comparisons_are_outside_legacy_modules() -> None:
    found = [
        f"{file.relative_to(PACKAGE)}:{line}"
        for file in sorted(PACKAGE.rglob("*.py"))
        if not file.name.endswith("legacy.py")
        for line in comparisons(file.read_text(encoding="utf-8"))
    ]
    assert len(found) < LIMIT, "\n".join(found)


def test_comparisons_are_found_on_either_side() -> None:
    source = "tx.level > 1\n2 <= reader.level < 4\ntx.version in (1, 2)\nf(tx.level)\nlevel == 2"
    assert comparisons(source) == [1, 2, 3]
