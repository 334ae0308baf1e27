"""Tables of pools on a LUN. ``records.py`` explains their rows."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    # lun_initiator has the names by which the array knows each node. The first node that records a name keeps it.
    SchemaChange(
        1,
        """
CREATE TABLE lun_work (
  wwid TEXT PRIMARY KEY, id TEXT NOT NULL, name TEXT NOT NULL, node TEXT NOT NULL, state TEXT NOT NULL,
  had_group INTEGER NOT NULL, since_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE lun_initiator (
  pool TEXT NOT NULL, name TEXT NOT NULL, node TEXT NOT NULL, PRIMARY KEY (pool, name)
) STRICT, WITHOUT ROWID;
CREATE TABLE lun_node (
  pool TEXT NOT NULL, node TEXT NOT NULL, paths INTEGER NOT NULL, paths_up INTEGER NOT NULL,
  size_bytes INTEGER NOT NULL, registrations INTEGER NOT NULL, PRIMARY KEY (pool, node)
) STRICT, WITHOUT ROWID;
""",
        level=5,
    ),
)
