"""Tables of pins, and of the senders that each node has blocked in the last hour."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE pin (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, network TEXT NOT NULL, address TEXT NOT NULL, macs TEXT NOT NULL,
  UNIQUE (network, address)
) STRICT, WITHOUT ROWID;
CREATE TABLE pin_violation (
  pin TEXT NOT NULL, node TEXT NOT NULL, port TEXT NOT NULL, mac TEXT NOT NULL, PRIMARY KEY (pin, node, port, mac)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER pin_network_deleted AFTER DELETE ON network BEGIN
  DELETE FROM pin WHERE network = old.id;
END;
CREATE TRIGGER pin_deleted AFTER DELETE ON pin BEGIN
  DELETE FROM pin_violation WHERE pin = old.id;
END;
""",
        level=2,
    ),
    # The table of networks is created anew at level 3, which removes its triggers.
    SchemaChange(
        2,
        """
DROP TRIGGER IF EXISTS pin_network_deleted;
CREATE TRIGGER pin_network_deleted AFTER DELETE ON network BEGIN
  DELETE FROM pin WHERE network = old.id;
END;
""",
        level=3,
    ),
)
