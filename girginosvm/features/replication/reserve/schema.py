"""Tables of the memory that is reserved for failovers.

``node_reserve`` has the most memory that a node would take over from one node, and from one failure domain. Triggers
compute the row of a standby node again when one of its VMs changes, so that placement reads one row for each node.

A cluster that has used replicated disks before this level may have no memory to spare. It begins with the scope
``none``, and ``inherited`` says that nobody has chosen that.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

# The memory that each standby node would take over from each ``source`` node. ``unit`` is what fails together with the
# source while the standby node stays on. Huge pages are booked already, and so is a VM that migrates to that node.
SHARES_SQL: Final = """SELECT r.node, vm.node AS source,
    CASE WHEN d.domain IS NOT NULL AND d.domain IS NOT own.domain THEN 'domain ' || d.domain ELSE vm.node END AS unit,
    sum(vm.memory_bytes - ifnull(p.huge_bytes, 0)) AS bytes
  FROM replica r JOIN vm ON vm.id = r.vm LEFT JOIN vm_pinning p ON p.vm = r.vm AND p.node = r.node
  LEFT JOIN node_domain d ON d.node = vm.node LEFT JOIN node_domain own ON own.node = r.node
  WHERE {condition} AND r.removing = 0 AND r.node <> vm.node
    AND NOT EXISTS (SELECT 1 FROM vm_migration m WHERE m.vm = r.vm AND m.target = r.node)
  GROUP BY r.node, vm.node"""
RESERVES_SQL: Final = f"""SELECT node, max(largest) AS node_bytes, max(total) AS domain_bytes FROM (
  SELECT node, max(bytes) AS largest, sum(bytes) AS total FROM ({SHARES_SQL}) GROUP BY node, unit) GROUP BY node"""

_COPIES: Final = "SELECT node FROM replica WHERE vm = new.id"
_NEIGHBOURS: Final = (
    "SELECT {row}.node UNION SELECT replica.node FROM vm JOIN replica ON replica.vm = vm.id WHERE vm.node = {row}.node"
)
# By the name of a trigger: its event, and the standby nodes that it concerns.
_TRIGGERS: Final = {
    "copy_added": ("INSERT ON replica", "new.node"),
    "copy_changed": ("UPDATE OF node, removing ON replica", "old.node, new.node"),
    "copy_deleted": ("DELETE ON replica", "old.node"),
    "vm_changed": (
        "UPDATE OF node, memory_bytes ON vm WHEN new.node <> old.node OR new.memory_bytes <> old.memory_bytes",
        _COPIES,
    ),
    "migration_added": ("INSERT ON vm_migration", "new.target"),
    "migration_deleted": ("DELETE ON vm_migration", "old.target"),
    "pages_booked": ("INSERT ON vm_pinning WHEN new.huge_bytes > 0", "new.node"),
    "pages_released": ("DELETE ON vm_pinning WHEN old.huge_bytes > 0", "old.node"),
    "domain_added": ("INSERT ON node_domain", _NEIGHBOURS.format(row="new")),
    "domain_deleted": ("DELETE ON node_domain", _NEIGHBOURS.format(row="old")),
}


def _trigger(name: str, event: str, nodes: str) -> str:
    return f"""CREATE TRIGGER reserve_{name} AFTER {event} BEGIN
  DELETE FROM node_reserve WHERE node IN ({nodes});
  INSERT INTO node_reserve {RESERVES_SQL.format(condition=f"r.node IN ({nodes})")};
END;
"""


CHANGES: Final = (
    SchemaChange(
        1,
        f"""
CREATE TABLE reserve_policy (
  id INTEGER PRIMARY KEY CHECK (id = 1), scope TEXT NOT NULL, inherited INTEGER NOT NULL
) STRICT;
INSERT INTO reserve_policy SELECT 1, CASE WHEN used THEN 'none' ELSE 'node' END, used
  FROM (SELECT switched_at_ms > 0 OR EXISTS (SELECT 1 FROM replica) AS used FROM ha_policy);
CREATE TABLE node_reserve (
  node TEXT PRIMARY KEY, node_bytes INTEGER NOT NULL, domain_bytes INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO node_reserve {RESERVES_SQL.format(condition="true")};
{"".join(_trigger(name, *trigger) for name, trigger in _TRIGGERS.items())}""",
        level=3,
    ),
)
