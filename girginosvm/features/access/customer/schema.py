"""The tables of customers and projects.

Other tables hold the name of a project, and the ID of a customer. Every name that a VM, network, retained disk or
backup holds has a row in ``project``, so that a new customer never gets old objects with its project.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

# The projects that exist already get their rows, without a customer. SQL of the log has no random numbers, so the ID is
# that of one of the project's objects with its first digits swapped.
CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE customer (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, email TEXT NOT NULL,
  external_id TEXT NOT NULL DEFAULT '', notes TEXT NOT NULL DEFAULT '', self_service INTEGER NOT NULL DEFAULT 0,
  require_second_factor INTEGER NOT NULL DEFAULT 0, suspended_at_ms INTEGER NOT NULL DEFAULT 0,
  suspension_reason TEXT NOT NULL DEFAULT '', created_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX customer_order ON customer (created_index, id);
CREATE UNIQUE INDEX customer_external_id ON customer (external_id) WHERE external_id <> '';
CREATE TABLE project (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, customer TEXT,
  customer_since_index INTEGER NOT NULL DEFAULT 0, notes TEXT NOT NULL DEFAULT '', created_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX project_order ON project (created_index, id);
CREATE INDEX project_customer ON project (customer, name);
INSERT INTO project (id, created_index, name, created_at_ms)
  SELECT substr(min(id), 29, 8) || substr(min(id), 9, 20) || substr(min(id), 1, 8), min(created_index), project,
    ifnull(min(created_at_ms), (SELECT at_ms FROM machine_state))
  FROM (SELECT id, created_index, project, created_at_ms FROM vm
    UNION ALL SELECT id, created_index, project, NULL FROM network)
  WHERE project <> '' GROUP BY project ORDER BY project;
""",
        level=3,
    ),
)
