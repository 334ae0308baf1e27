"""Tables of the fast rule.

``dead_after_ms`` is 0 for off, and NULL for the default. A cluster that was armed before these tables
existed begins with off: its network may have gaps that never mattered. ``liveness_node_setting`` has the setting that
each node had at its last start. ``network_gap`` has the gaps of the last 24 hours.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE liveness_policy (
  id INTEGER PRIMARY KEY CHECK (id = 1), dead_after_ms INTEGER, is_inherited INTEGER NOT NULL
) STRICT;
INSERT INTO liveness_policy SELECT 1, iif(switched_at_ms > 0, 0, NULL), switched_at_ms > 0 FROM ha_policy;
CREATE TABLE liveness_node_setting (node TEXT PRIMARY KEY, dead_after_ms INTEGER) STRICT, WITHOUT ROWID;
CREATE TABLE network_gap (gap_ms INTEGER PRIMARY KEY, node TEXT NOT NULL, at_ms INTEGER NOT NULL) STRICT;
""",
        level=3,
    ),
)
