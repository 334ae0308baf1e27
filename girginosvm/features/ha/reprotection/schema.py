"""The table of the VMs that need a new copy, but for which no node was found. ``reason`` is a message in JSON."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE reprotection_hold (vm TEXT PRIMARY KEY, code TEXT NOT NULL, reason TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER reprotection_set_deleted AFTER DELETE ON replica_set BEGIN
  DELETE FROM reprotection_hold WHERE vm = old.vm;
END;
CREATE TRIGGER reprotection_copy_replaced AFTER UPDATE OF port ON replica_set BEGIN
  DELETE FROM reprotection_hold WHERE vm = new.vm;
END;
CREATE TRIGGER reprotection_node_back AFTER DELETE ON node_away BEGIN
  DELETE FROM reprotection_hold WHERE vm IN (SELECT vm FROM replica WHERE node = old.node AND removing = 0);
END;
""",
        level=3,
    ),
)
