"""The table of plans, with a few to begin with. A plan is never renamed, so its name is its id."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE plan (
  name TEXT PRIMARY KEY, created_index INTEGER NOT NULL, vcpu INTEGER NOT NULL, memory_mb INTEGER NOT NULL,
  disk_gb INTEGER NOT NULL, disk_iops INTEGER NOT NULL, disk_mib_s INTEGER NOT NULL, network_mbit_s INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO plan SELECT 'vds-' || value, key, value, 2048 * value, 0, 0, 0, 0 FROM json_each('[1, 2, 4, 8, 16, 32]');
""",
        level=2,
    ),
    # It is null if the plan makes no choice about nested virtualization.
    SchemaChange(2, "ALTER TABLE plan ADD COLUMN nested INTEGER;", level=5),
)
