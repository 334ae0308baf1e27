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
)
