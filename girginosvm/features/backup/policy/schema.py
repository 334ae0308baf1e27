"""Tables of backup policies.

``backup_policy`` has the settings and the present window. ``backup_attempt`` has the last backup that a policy has
requested for a VM, or for the center, until it has succeeded and the retention was applied.
``backup_roster_vm`` has the VMs that a policy selected when its last window began, each with the first such window.
``backup_roster`` says since which window a policy has these rows.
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
    SchemaChange(
        3,
        """
CREATE TABLE backup_roster (policy TEXT PRIMARY KEY, since_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE backup_roster_vm (
  policy TEXT NOT NULL, vm TEXT NOT NULL, since_ms INTEGER NOT NULL, PRIMARY KEY (policy, vm)
) STRICT, WITHOUT ROWID;
CREATE INDEX backup_roster_of_vm ON backup_roster_vm (vm);
CREATE TRIGGER backup_roster_deleted AFTER DELETE ON backup_policy BEGIN
  DELETE FROM backup_roster WHERE policy = old.name;
  DELETE FROM backup_roster_vm WHERE policy = old.name;
END;
""",
        level=5,
    ),
)
