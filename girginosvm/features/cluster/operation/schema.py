"""The table of operations."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE operation (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, noun TEXT NOT NULL,
  subject_id TEXT NOT NULL, subject_name TEXT NOT NULL, node TEXT NOT NULL, generation INTEGER NOT NULL,
  state TEXT NOT NULL CHECK (state IN ('running', 'done', 'failed')), step TEXT NOT NULL,
  problem_code TEXT NOT NULL, problem TEXT NOT NULL, actor TEXT NOT NULL,
  created_at_ms INTEGER NOT NULL, finished_at_ms INTEGER
) STRICT, WITHOUT ROWID;
CREATE INDEX operation_order ON operation (created_index, id);
CREATE INDEX operation_subject ON operation (subject_id, state);
""",
    ),
    # For deleting old operations: those that have ended, oldest first.
    SchemaChange(
        2, "CREATE INDEX operation_ended ON operation (finished_at_ms, id) WHERE finished_at_ms IS NOT NULL;\n"
    ),
    # Version 1 of the commands that remove a node did not end its operations.
    SchemaChange(
        3,
        """
UPDATE operation SET state = 'failed', step = 'failed', problem_code = 'node-removed',
  problem = 'its node was removed from the cluster', finished_at_ms = (SELECT at_ms FROM machine_state)
  WHERE state = 'running' AND node NOT IN (SELECT id FROM node);
""",
        level=2,
    ),
    # Who requested the operation, from where and why. ``actor`` has the name.
    SchemaChange(
        4,
        """
ALTER TABLE operation ADD COLUMN actor_id TEXT NOT NULL DEFAULT '';
ALTER TABLE operation ADD COLUMN address TEXT NOT NULL DEFAULT '';
ALTER TABLE operation ADD COLUMN why TEXT NOT NULL DEFAULT '';
""",
        level=3,
    ),
    # Code and values of ``problem``, as JSON.
    SchemaChange(5, "ALTER TABLE operation ADD COLUMN problem_message TEXT NOT NULL DEFAULT '';\n", level=3),
)
