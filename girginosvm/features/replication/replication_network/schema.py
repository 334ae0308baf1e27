"""Tables of the replication network.

``replication_address`` has the address of each node that has one. ``replica_address`` has the one that each copy uses,
or an empty text. It follows the node's when the VM can bear a new connection. ``migration_network`` has the network
for migrations from each node for which one was chosen.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE replication_address (node TEXT PRIMARY KEY, address TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE replica_address (
  vm TEXT NOT NULL, node TEXT NOT NULL, address TEXT NOT NULL, PRIMARY KEY (vm, node)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER replica_address_added AFTER INSERT ON replica BEGIN
  INSERT INTO replica_address SELECT new.vm, node, address FROM replication_address WHERE node = new.node;
END;
CREATE TRIGGER replica_address_deleted AFTER DELETE ON replica BEGIN
  DELETE FROM replica_address WHERE vm = old.vm AND node = old.node;
END;
""",
        level=3,
    ),
    SchemaChange(
        2,
        "CREATE TABLE migration_network (node TEXT PRIMARY KEY, kind TEXT NOT NULL) STRICT, WITHOUT ROWID;\n",
        level=5,
    ),
)
