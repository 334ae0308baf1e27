"""The tables of channels, of their deliveries, and of the times at which they get the report on backups."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE alert_channel (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, kind TEXT NOT NULL,
  settings TEXT NOT NULL, secrets TEXT NOT NULL, revision INTEGER NOT NULL, created_at_ms INTEGER NOT NULL,
  notice_position INTEGER NOT NULL, event_index INTEGER NOT NULL, event_number INTEGER NOT NULL,
  delivered_at_ms INTEGER NOT NULL DEFAULT 0, failing_since_ms INTEGER NOT NULL DEFAULT 0,
  error TEXT NOT NULL DEFAULT '', error_at_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE alert_delivery (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, channel TEXT NOT NULL, topic TEXT NOT NULL,
  title TEXT NOT NULL, state TEXT NOT NULL, created_at_ms INTEGER NOT NULL, next_ms INTEGER NOT NULL,
  ended_at_ms INTEGER NOT NULL DEFAULT 0, attempts INTEGER NOT NULL DEFAULT 0, is_refused INTEGER NOT NULL DEFAULT 0,
  settled TEXT NOT NULL DEFAULT '', error TEXT NOT NULL DEFAULT ''
) STRICT, WITHOUT ROWID;
CREATE INDEX alert_delivery_channel ON alert_delivery (channel, topic, created_index);
CREATE TABLE alert_delivery_content (id TEXT PRIMARY KEY, content TEXT NOT NULL) STRICT;
""",
        level=3,
    ),
    SchemaChange(
        2,
        """
CREATE TABLE backup_report (
  channel TEXT PRIMARY KEY, minute INTEGER NOT NULL, next_ms INTEGER NOT NULL, reported_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
    SchemaChange(3, "ALTER TABLE backup_report ADD COLUMN zone TEXT NOT NULL DEFAULT '';", level=5),
)
