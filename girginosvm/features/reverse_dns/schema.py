"""The table of reverse DNS names. A row counts only while its VM has the address."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE reverse_name (
  vm TEXT NOT NULL, address TEXT NOT NULL, created_index INTEGER NOT NULL, lease TEXT NOT NULL, name TEXT NOT NULL,
  PRIMARY KEY (vm, address)
) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
)
