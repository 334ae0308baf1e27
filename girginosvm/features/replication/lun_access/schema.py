"""The tables of the access to LUNs. ``records.py`` explains them. The keys of the nodes are in ``disk_client``."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE lun_state (
  pool TEXT PRIMARY KEY, incarnation TEXT NOT NULL, revision INTEGER NOT NULL, claimer TEXT NOT NULL,
  claim_since_ms INTEGER NOT NULL, is_claim_done INTEGER NOT NULL, found_keys TEXT NOT NULL,
  forgotten_at_ms INTEGER NOT NULL DEFAULT 0, fencer TEXT NOT NULL DEFAULT '',
  fencer_since_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE lun_volume (
  pool TEXT NOT NULL, path TEXT NOT NULL, node TEXT NOT NULL, number INTEGER NOT NULL,
  asked_ms INTEGER NOT NULL DEFAULT 0, PRIMARY KEY (path, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX lun_volume_node ON lun_volume (node, pool);
CREATE TABLE lun_turn (
  pool TEXT PRIMARY KEY, node TEXT NOT NULL, number INTEGER NOT NULL, since_ms INTEGER NOT NULL,
  is_wanted INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
""",
        level=5,
    ),
)
