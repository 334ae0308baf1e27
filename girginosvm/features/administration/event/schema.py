"""The retention settings, the start of a pruned log, and owners of events. The state layer owns the event table."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    # Position and chain hash of the last deleted event, and the number of events ever deleted.
    SchemaChange(
        1,
        """
CREATE TABLE event_anchor (
  one INTEGER PRIMARY KEY CHECK (one = 1), log_index INTEGER NOT NULL, n INTEGER NOT NULL, chain BLOB NOT NULL,
  events INTEGER NOT NULL
) STRICT;
""",
    ),
    SchemaChange(
        2,
        """
CREATE TABLE retention (
  one INTEGER PRIMARY KEY CHECK (one = 1), event_days INTEGER NOT NULL, operation_days INTEGER NOT NULL
) STRICT;
""",
    ),
    # The VM or project that an event concerns although it has another subject: a backup, or the holder of a grant.
    # Users of projects see it with that object's history.
    SchemaChange(
        3,
        """
CREATE TABLE event_owner (
  log_index INTEGER NOT NULL, n INTEGER NOT NULL, object TEXT NOT NULL, PRIMARY KEY (log_index, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX event_owner_object ON event_owner (object, log_index);
CREATE TRIGGER event_owner_added AFTER INSERT ON event
WHEN new.noun = 'vm-backup' OR new.kind IN ('access.granted', 'access.revoked') BEGIN
  INSERT INTO event_owner SELECT new.log_index, new.n, object
    FROM (SELECT new.fields ->> iif(new.noun = 'vm-backup', 'vm', 'project') AS object) WHERE object <> '';
END;
CREATE TRIGGER event_owner_pruned AFTER DELETE ON event BEGIN
  DELETE FROM event_owner WHERE log_index = old.log_index AND n = old.n;
END;
""",
        level=5,
    ),
)
