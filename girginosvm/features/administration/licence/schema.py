"""Tables of modules. A module without a row is enabled and has no licence."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    # ``since_ms``: when the cluster first got a key. Modules without a licence have their grace period from then on.
    SchemaChange(
        1,
        """
CREATE TABLE module (name TEXT PRIMARY KEY, enabled INTEGER NOT NULL, licence TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE module_key (
  one INTEGER PRIMARY KEY CHECK (one = 1), public_key TEXT NOT NULL, since_ms INTEGER NOT NULL
) STRICT;
""",
        level=3,
    ),
)
