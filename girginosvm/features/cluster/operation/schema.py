"""The table of operations, and the keys by which lists find them."""

from typing import Final

from girginosvm.core.registry import Backfill, SchemaChange

# The keys of the operation ROW in ``operation_key``: its object without a part, its user, and two marks.
_KEYS: Final = (
    "substr(ROW.subject_id, 1, 36)",
    "ROW.actor_id",
    "iif(ROW.state = 'running', 'running', '')",
    "iif(ROW.noun = 'batch', 'batch', '')",
)


def _keys_of(row: str, source: str = "") -> str:
    selects = (f"SELECT {key} AS key, ROW.created_index AS created_index, ROW.id AS id{source}" for key in _KEYS)
    return "\n    UNION ALL ".join(selects).replace("ROW", row)


def _add_keys(row: str, source: str = "") -> str:
    return f"""INSERT INTO operation_key SELECT * FROM (
    {_keys_of(row, source)}
  ) WHERE key <> '' ON CONFLICT DO NOTHING"""


_DELETE_KEYS: Final = f"""DELETE FROM operation_key WHERE created_index = old.created_index AND id = old.id
    AND key IN ({", ".join(_KEYS).replace("ROW", "old")})"""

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
    # An index in the order of the log (``timelines``). Without operations it is complete at once.
    SchemaChange(
        6,
        f"""
CREATE TABLE operation_key (
  key TEXT NOT NULL, created_index INTEGER NOT NULL, id TEXT NOT NULL, PRIMARY KEY (key, created_index, id)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER operation_key_added AFTER INSERT ON operation BEGIN
  {_add_keys("new")};
END;
CREATE TRIGGER operation_key_changed AFTER UPDATE OF subject_id, actor_id, state, noun, created_index ON operation BEGIN
  {_DELETE_KEYS};
  {_add_keys("new")};
END;
CREATE TRIGGER operation_key_deleted AFTER DELETE ON operation BEGIN
  {_DELETE_KEYS};
END;
INSERT INTO backfill SELECT 'operation.6', 'null', 1 WHERE NOT EXISTS (SELECT 1 FROM operation);
""",
        level=5,
        backfill=Backfill("operation", "id", _add_keys("o", " FROM operation o WHERE o.id BETWEEN ?1 AND ?2")),
    ),
)
