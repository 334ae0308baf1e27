"""The table of schedules, and that of the time zones of those which do not run in UTC."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE schedule (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, vm TEXT NOT NULL, what TEXT NOT NULL, cron TEXT NOT NULL,
  keep INTEGER NOT NULL, next_ms INTEGER NOT NULL, last_ms INTEGER NOT NULL, result TEXT NOT NULL,
  operation TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX schedule_vm ON schedule (vm);
CREATE TRIGGER schedule_vm_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM schedule WHERE vm = old.id;
END;
""",
        level=2,
    ),
    SchemaChange(2, "ALTER TABLE schedule ADD COLUMN created_by TEXT NOT NULL DEFAULT '';", level=3),
    SchemaChange(
        3,
        """
CREATE TABLE schedule_zone (schedule TEXT PRIMARY KEY, vm TEXT NOT NULL, zone TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE INDEX schedule_zone_vm ON schedule_zone (vm);
""",
        level=5,
    ),
)
