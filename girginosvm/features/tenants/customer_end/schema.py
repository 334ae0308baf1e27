"""The table of the customers that are being ended.

Whatever such a customer has is deleted. So triggers put it into ``customer_end_check`` when a command gives it
something, or ends its suspension; ``commands.refuse_additions`` empties that table at the end of the same command.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

_OF_PROJECT: Final = "(SELECT customer FROM project WHERE name = new.project)"


def _watch(name: str, event: str, customer: str, condition: str = "true") -> str:
    return f"""CREATE TRIGGER customer_end_{name} AFTER {event} WHEN {condition} BEGIN
  INSERT INTO customer_end_check SELECT customer FROM customer_end WHERE customer = {customer} ON CONFLICT DO NOTHING;
END;
"""


def _remeasure(name: str, event: str, row: str) -> str:
    """Nothing is billed to a customer that is being ended."""
    return f"""CREATE TRIGGER customer_end_{name} AFTER {event} ON customer_end BEGIN
  INSERT INTO usage_change SELECT kind, object FROM usage_interval
    WHERE customer = {row}.customer AND until_ms = 253402300800000 ON CONFLICT DO NOTHING;
END;
"""


_TABLES: Final = """
CREATE TABLE customer_end (
  customer TEXT PRIMARY KEY, created_index INTEGER NOT NULL, includes_protected INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE customer_end_check (id TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
"""
_TRIGGERS: Final = (
    _remeasure("begun", "INSERT", "new"),
    _remeasure("withdrawn", "DELETE", "old"),
    _watch("vm_added", "INSERT ON vm", _OF_PROJECT),
    _watch("vm_moved", "UPDATE OF project ON vm", _OF_PROJECT, "new.project <> old.project"),
    _watch("backup_added", "INSERT ON vm_backup", _OF_PROJECT),
    _watch("network_added", "INSERT ON network", _OF_PROJECT),
    _watch("network_moved", "UPDATE OF project ON network", _OF_PROJECT, "new.project <> old.project"),
    _watch("project_added", "INSERT ON project", "new.customer"),
    _watch("project_moved", "UPDATE OF customer ON project", "new.customer", "new.customer IS NOT old.customer"),
    _watch("image_reserved", "UPDATE OF customer ON image", "new.customer", "new.customer <> old.customer"),
    _watch("user_added", "INSERT ON tenant_user", "new.customer"),
    _watch("unsuspended", "UPDATE OF suspended_at_ms ON customer", "new.id", "new.suspended_at_ms = 0"),
)

CHANGES: Final = (SchemaChange(1, _TABLES + "".join(_TRIGGERS), level=4),)
