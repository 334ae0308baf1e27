"""The tables of encrypted pools.

A ``name`` is that with which a pool was created. Its rows outlive the pool until the nodes have erased its disks.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE pool_key (
  name TEXT NOT NULL, id TEXT NOT NULL, created_index INTEGER NOT NULL, sealed_key TEXT NOT NULL,
  PRIMARY KEY (name, id)
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_encryption (
  name TEXT NOT NULL, node TEXT NOT NULL, host TEXT NOT NULL DEFAULT '', host_key TEXT NOT NULL DEFAULT '',
  problem TEXT NOT NULL DEFAULT '', PRIMARY KEY (name, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_unlock (
  id TEXT PRIMARY KEY, pool TEXT NOT NULL, node TEXT NOT NULL, UNIQUE (pool, node)
) STRICT, WITHOUT ROWID;
""",
        level=5,
    ),
)
