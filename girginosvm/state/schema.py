"""Defines the tables that a new database has before its first log entry.

They hold the position in the log, the results of requests, the events, and the schema changes that have run (in the
table ``migration``). All later changes, of these and of all other tables, are schema changes in the log.
"""

from typing import Final

# These tables are never changed here: all releases must begin with the same ones. The newest hash of the event chain is
# stored with the index, so that missing events at the end are detected.
BOOTSTRAP: Final = """
CREATE TABLE machine_state (
  one INTEGER PRIMARY KEY CHECK (one = 1), applied_index INTEGER NOT NULL, applied_term INTEGER NOT NULL,
  at_ms INTEGER NOT NULL, incarnation TEXT NOT NULL, feature_level INTEGER NOT NULL, event_chain BLOB NOT NULL
) STRICT;
CREATE TABLE request (
  request_id TEXT PRIMARY KEY, actor TEXT NOT NULL, key TEXT, digest BLOB NOT NULL, outcome BLOB NOT NULL,
  at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX request_key ON request (actor, key) WHERE key IS NOT NULL;
CREATE INDEX request_age ON request (at_ms);
CREATE TABLE event (
  log_index INTEGER NOT NULL, n INTEGER NOT NULL, id TEXT NOT NULL UNIQUE, at_ms INTEGER NOT NULL,
  kind TEXT NOT NULL, noun TEXT NOT NULL, subject_id TEXT NOT NULL, text TEXT NOT NULL,
  actor TEXT NOT NULL, actor_name TEXT NOT NULL, address TEXT NOT NULL, why TEXT NOT NULL, node TEXT NOT NULL,
  fields TEXT NOT NULL, chain BLOB NOT NULL, PRIMARY KEY (log_index, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX event_subject ON event (noun, subject_id, log_index, n);
CREATE TABLE migration (
  room TEXT NOT NULL, number INTEGER NOT NULL, checksum TEXT NOT NULL, PRIMARY KEY (room, number)
) STRICT, WITHOUT ROWID;
"""
