"""The tables of port forwards. A row names an interface, so that it follows a change of its address or network."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE port_forward (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, protocol TEXT NOT NULL, port INTEGER NOT NULL, vm TEXT NOT NULL,
  nic INTEGER NOT NULL, vm_port INTEGER NOT NULL, UNIQUE (port, protocol)
) STRICT, WITHOUT ROWID;
CREATE INDEX port_forward_nic ON port_forward (vm, nic);
CREATE TRIGGER port_forward_nic_deleted AFTER DELETE ON vm_nic BEGIN
  DELETE FROM port_forward WHERE vm = old.vm AND nic = old.n;
END;
""",
        level=3,
    ),
    # The forwards that the first table has no columns for: those of several ports, and those that tenants have made.
    SchemaChange(
        2,
        """
CREATE TABLE port_forward_range (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, protocol TEXT NOT NULL, port INTEGER NOT NULL, vm TEXT NOT NULL,
  nic INTEGER NOT NULL, vm_port INTEGER NOT NULL, count INTEGER NOT NULL, by_tenant INTEGER NOT NULL,
  UNIQUE (port, protocol)
) STRICT, WITHOUT ROWID;
CREATE INDEX port_forward_range_nic ON port_forward_range (vm, nic);
CREATE TRIGGER port_forward_range_nic_deleted AFTER DELETE ON vm_nic BEGIN
  DELETE FROM port_forward_range WHERE vm = old.vm AND nic = old.n;
END;
""",
        level=4,
    ),
)
