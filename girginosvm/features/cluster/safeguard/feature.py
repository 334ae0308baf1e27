"""The manifest of the feature ``safeguard``, with its tables."""

from typing import Final

from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.features.cluster.safeguard import commands, queries

# `safeguard` has the choices of administrators. Without a choice, the default of the safeguard's level holds. A cluster
# reaches the level of its release before it has a user, so one with users was upgraded.
_TABLES: Final = """
CREATE TABLE safeguard (name TEXT PRIMARY KEY, is_on INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE safeguard_default (level INTEGER PRIMARY KEY, is_on INTEGER NOT NULL) STRICT;
INSERT INTO safeguard_default SELECT 5, NOT EXISTS (SELECT 1 FROM user);
"""

MANIFEST: Final = Feature(
    name="safeguard",
    actions=(queries.ListSafeguards, commands.SetSafeguard),
    schema=(SchemaChange(1, _TABLES, level=5),),
    admin_permissions=("safeguard.change",),
    event_messages={
        "safeguard.on": "the safeguard {name} was switched on",
        "safeguard.off": "the safeguard {name} was switched off",
    },
)
