"""Tables of firewalls. A VM without a row has none. ``previous`` applies again from ``expires_at_ms`` on."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE firewall (
  vm TEXT PRIMARY KEY, revision INTEGER NOT NULL, policy TEXT NOT NULL, previous TEXT NOT NULL,
  expires_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE firewall_found (
  vm TEXT PRIMARY KEY, node TEXT NOT NULL, revision INTEGER NOT NULL, problem TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE security_group (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, rules TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE security_group_use (
  name TEXT NOT NULL, vm TEXT NOT NULL, is_member INTEGER NOT NULL, PRIMARY KEY (name, vm)
) STRICT, WITHOUT ROWID;
CREATE INDEX security_group_use_vm ON security_group_use (vm);
CREATE TRIGGER firewall_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM firewall WHERE vm = old.id;
  DELETE FROM firewall_found WHERE vm = old.id;
  DELETE FROM security_group_use WHERE vm = old.id;
END;
""",
        level=2,
    ),
    # The last revision of a firewall with which a user has asked to end the connections of its VM.
    SchemaChange(
        2,
        "CREATE TABLE connection_reset (vm TEXT PRIMARY KEY, revision INTEGER NOT NULL) STRICT, WITHOUT ROWID;\n",
        level=3,
    ),
    # The groups whose rules come first on the VMs of a customer. A customer's row overrides the one without a customer.
    SchemaChange(
        3,
        """
CREATE TABLE enforced_group (
  customer TEXT NOT NULL, name TEXT NOT NULL, applies INTEGER NOT NULL, PRIMARY KEY (customer, name)
) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
    # The VMs whose guests can connect to the API of the nodes.
    SchemaChange(4, "CREATE TABLE api_access (vm TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;\n", level=3),
)
