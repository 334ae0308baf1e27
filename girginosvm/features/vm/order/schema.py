"""The tables for what a plan includes besides its size, and for what was ordered with a VM.

A number of ``plan_content`` is null if the plan does not state it. ``base_disk_gb`` is the size that the first disk had
before any space was added, so that an order that is reduced and raised again does not enlarge the disk twice.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE plan_content (
  plan TEXT PRIMARY KEY, snapshots INTEGER, backups INTEGER, addresses INTEGER NOT NULL, locations TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_extra (
  vm TEXT PRIMARY KEY, addresses INTEGER NOT NULL, disk_gb INTEGER NOT NULL, traffic_gb INTEGER NOT NULL,
  backups INTEGER NOT NULL, base_disk_gb INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_location (vm TEXT PRIMARY KEY, location TEXT NOT NULL) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
    SchemaChange(2, "ALTER TABLE plan_content ADD COLUMN devices TEXT NOT NULL DEFAULT '[]';", level=4),
)
