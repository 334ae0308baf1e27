"""The table of complete exports. Their files stay on ``node``, also when the VM moves."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE vm_export (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, vm TEXT NOT NULL, node TEXT NOT NULL, type TEXT NOT NULL,
  file TEXT NOT NULL, size_bytes INTEGER NOT NULL, consistency TEXT NOT NULL, created_at_ms INTEGER NOT NULL,
  expires_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_export_vm ON vm_export (vm);
""",
        level=3,
    ),
)
