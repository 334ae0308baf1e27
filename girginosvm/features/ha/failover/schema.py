"""Tables of high availability.

``ha_node_policy`` has the settings that each node had at its last start. In ``ha_vm``, failovers count towards a hold
from ``counted_from_ms`` on. The triggers complete the timeline of a failover.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE ha_policy (
  id INTEGER PRIMARY KEY CHECK (id = 1), policy TEXT NOT NULL, switched_by TEXT NOT NULL,
  switched_at_ms INTEGER NOT NULL
) STRICT;
INSERT INTO ha_policy VALUES (1, '{}', '', 0);
CREATE TABLE ha_node_policy (node TEXT PRIMARY KEY, policy TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE ha_vm (
  vm TEXT PRIMARY KEY, paused INTEGER NOT NULL DEFAULT 0, priority INTEGER NOT NULL DEFAULT 0,
  held_until_ms INTEGER NOT NULL DEFAULT 0, counted_from_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE ha_decision (
  number INTEGER PRIMARY KEY, created_index INTEGER NOT NULL, vm TEXT NOT NULL, name TEXT NOT NULL, node TEXT NOT NULL,
  standby TEXT NOT NULL, action TEXT NOT NULL, reason TEXT NOT NULL, facts TEXT NOT NULL,
  contact_at_ms INTEGER NOT NULL, unreachable_at_ms INTEGER NOT NULL, at_ms INTEGER NOT NULL,
  promoted_at_ms INTEGER NOT NULL DEFAULT 0, running_at_ms INTEGER NOT NULL DEFAULT 0
) STRICT;
CREATE INDEX ha_decision_vm ON ha_decision (vm, number);
CREATE INDEX ha_decision_time ON ha_decision (action, at_ms);
CREATE TRIGGER ha_vm_deleted AFTER DELETE ON replica_set BEGIN
  DELETE FROM ha_vm WHERE vm = old.vm;
END;
CREATE TRIGGER ha_promoted AFTER INSERT ON replica_found WHEN new.is_primary = 1 BEGIN
  UPDATE ha_decision SET promoted_at_ms = new.at_ms WHERE action = 'failover' AND promoted_at_ms = 0
    AND number = (SELECT max(number) FROM ha_decision WHERE vm = new.vm)
    AND new.node = (SELECT node FROM vm WHERE id = new.vm);
END;
CREATE TRIGGER ha_running AFTER INSERT ON vm_found WHEN new.state = 'running' BEGIN
  UPDATE ha_decision SET running_at_ms = new.at_ms WHERE action = 'failover' AND running_at_ms = 0
    AND number = (SELECT max(number) FROM ha_decision WHERE vm = new.vm);
END;
""",
        level=2,
    ),
    # ``start_moves``: how often the VM has moved because it did not start, since it last ran.
    SchemaChange(
        2,
        """
ALTER TABLE ha_vm ADD COLUMN start_moves INTEGER NOT NULL DEFAULT 0;
CREATE TRIGGER ha_started AFTER INSERT ON vm_found WHEN new.state = 'running' BEGIN
  UPDATE ha_vm SET start_moves = 0 WHERE vm = new.vm AND start_moves > 0;
END;
""",
        level=3,
    ),
    # ``opened_at_ms``: when the new node opened the VM's interfaces.
    SchemaChange(3, "ALTER TABLE ha_decision ADD COLUMN opened_at_ms INTEGER NOT NULL DEFAULT 0;", level=3),
    # A hold may be recorded between a failover and the promotion, if the new node fails too.
    SchemaChange(
        4,
        """
DROP TRIGGER ha_promoted;
CREATE TRIGGER ha_promoted AFTER INSERT ON replica_found WHEN new.is_primary = 1 BEGIN
  UPDATE ha_decision SET promoted_at_ms = new.at_ms WHERE promoted_at_ms = 0
    AND number = (SELECT max(number) FROM ha_decision WHERE vm = new.vm AND action = 'failover')
    AND new.node = (SELECT node FROM vm WHERE id = new.vm);
END;
""",
        level=3,
    ),
)
