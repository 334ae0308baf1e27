"""The table of roles in docs/security/security.md is made from the registry. `make golden` writes it."""

import os
import re
from collections import defaultdict
from pathlib import Path

from girginosvm.core.access import Role, is_allowed
from girginosvm.core.texts.command_names import shown_name
from girginosvm.features.registry import REGISTRY

PAGE = Path(__file__).parents[2] / "docs/security/security.md"
HEAD = "| commands | viewer | operator, also | administrator, also |\n| --- | --- | --- | --- |\n"
ROLES = (Role.VIEWER, Role.OPERATOR, Role.ADMIN)


def role_table() -> str:
    """Return a row for each first word of a command, with each command below the lowest role that may run it."""
    groups: dict[str, dict[Role, list[str]]] = defaultdict(lambda: {role: [] for role in ROLES})
    actions = [kind.action for kind in REGISTRY.actions if kind.action.cli]
    for action in sorted(actions, key=lambda action: shown_name(action.cli)):
        group, _, rest = shown_name(action.cli).partition(" ")
        groups[group][next(role for role in ROLES if is_allowed(role, action.permission))].append(rest or group)
    rows = ([f"`{group}`", *map(", ".join, by_role.values())] for group, by_role in groups.items())
    return HEAD + "".join("|" + "".join(f" {cell} |" if cell else " |" for cell in row) + "\n" for row in rows)


def test_golden_table_has_each_command_below_the_lowest_role_that_may_run_it() -> None:
    text = PAGE.read_text(encoding="utf-8")
    (table,) = re.findall(re.escape(HEAD) + r"(?:\|.*\n)*", text)
    if os.environ.get("GOLDEN") == "write":
        PAGE.write_text(text.replace(table, role_table()), encoding="utf-8")
    else:
        assert table == role_table(), "run make golden"
