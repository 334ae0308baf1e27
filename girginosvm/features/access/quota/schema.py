"""The table of quotas, with a row for each resource that a customer or a project uses or has a limit for."""

from typing import Final

from girginosvm.core.registry import SchemaChange

# A row has the ID of a customer or the name of a project; the other one is empty. ``used`` is the sum of the open usage
# intervals. It is stored so that a check takes the same time for any number of VMs.
CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE quota (
  customer TEXT NOT NULL, project TEXT NOT NULL, resource TEXT NOT NULL, used INTEGER NOT NULL, maximum INTEGER,
  PRIMARY KEY (customer, project, resource)
) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
    # The limits of new customers. A cluster that has users when it gets the table was upgraded, and gets none.
    # ``one`` finds all rows for If-Match.
    SchemaChange(
        2,
        """
CREATE TABLE default_quota (
  resource TEXT PRIMARY KEY, maximum INTEGER NOT NULL, one INTEGER NOT NULL DEFAULT 1
) STRICT, WITHOUT ROWID;
INSERT INTO default_quota SELECT column1, column2, 1 FROM (VALUES ('vms', 25), ('vcpu', 128), ('memory', 512 << 30),
  ('disk', 8 << 40), ('addresses', 32), ('snapshots', 100), ('backups', 100), ('vpcs', 5))
  WHERE NOT EXISTS (SELECT 1 FROM user);
""",
        level=4,
    ),
)
