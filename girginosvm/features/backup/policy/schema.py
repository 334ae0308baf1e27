"""Tables of backup policies.

``backup_policy`` has the settings and the present window. ``backup_attempt`` has the last backup that a policy has
requested for a VM, or for the center, until it has succeeded and the retention was applied.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE backup_policy (
  name TEXT PRIMARY KEY, created_index INTEGER NOT NULL, destination TEXT NOT NULL, settings TEXT NOT NULL,
  next_ms INTEGER NOT NULL, opened_ms INTEGER NOT NULL DEFAULT 0, ends_ms INTEGER NOT NULL DEFAULT 0,
  expected_ms INTEGER NOT NULL DEFAULT 0, result TEXT NOT NULL DEFAULT ''
) STRICT;
CREATE TABLE backup_attempt (
  policy TEXT NOT NULL, vm TEXT NOT NULL, node TEXT NOT NULL, at_ms INTEGER NOT NULL, count INTEGER NOT NULL,
  operation TEXT NOT NULL, PRIMARY KEY (policy, vm)
) STRICT, WITHOUT ROWID;
CREATE INDEX backup_attempt_node ON backup_attempt (node);
CREATE INDEX backup_attempt_vm ON backup_attempt (vm);
""",
        level=3,
    ),
    SchemaChange(
        2,
        """
ALTER TABLE backup_policy ADD COLUMN deleted_before_ms INTEGER NOT NULL DEFAULT 0;
ALTER TABLE backup_policy ADD COLUMN inherited_index INTEGER NOT NULL DEFAULT 0;
""",
        level=3,
    ),
)
