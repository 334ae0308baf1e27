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
    # The VM may get the address again, also as a private one in a VPC.
    SchemaChange(
        2,
        """
CREATE TRIGGER reverse_name_released AFTER DELETE ON lease BEGIN
  DELETE FROM reverse_name WHERE vm = old.vm AND lease = old.text
    AND (SELECT kind FROM network WHERE id = old.network) <> 'vpc';
END;
CREATE TRIGGER reverse_name_released6 AFTER DELETE ON lease6 BEGIN
  DELETE FROM reverse_name WHERE vm = old.vm AND lease = old.text;
END;
""",
        level=3,
    ),
)
