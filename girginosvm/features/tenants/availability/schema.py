"""The tables of availability, and the triggers that note which VMs and nodes a command has changed."""

from typing import Final

from girginosvm.core.registry import Backfill, SchemaChange

# ``availability_change`` is empty between two commands. An open interval or gap ends in the year 10000 (``OPEN_MS``).
# A gap without a node concerns all VMs.
_TABLES: Final = """
CREATE TABLE availability_change (kind TEXT NOT NULL, id TEXT NOT NULL, PRIMARY KEY (kind, id)) STRICT, WITHOUT ROWID;
CREATE TABLE availability_interval (
  vm TEXT NOT NULL, until_ms INTEGER NOT NULL, from_ms INTEGER NOT NULL, customer TEXT NOT NULL, node TEXT NOT NULL,
  reason TEXT NOT NULL, is_starting INTEGER NOT NULL, stop_reason TEXT NOT NULL, PRIMARY KEY (vm, until_ms)
) STRICT, WITHOUT ROWID;
CREATE INDEX availability_interval_customer ON availability_interval (customer, until_ms);
CREATE INDEX availability_interval_end ON availability_interval (until_ms);
CREATE TABLE availability_gap (
  node TEXT NOT NULL, until_ms INTEGER NOT NULL, from_ms INTEGER NOT NULL, reason TEXT NOT NULL,
  PRIMARY KEY (node, until_ms)
) STRICT, WITHOUT ROWID;
CREATE INDEX availability_gap_end ON availability_gap (until_ms);
"""


def _trigger(name: str, event: str, changed: str, condition: str = "true", *, timing: str = "AFTER") -> str:
    return f"""CREATE TRIGGER availability_{name} {timing} {event} WHEN {condition} BEGIN
  INSERT INTO availability_change {changed} ON CONFLICT DO NOTHING;
END;
"""


def _watch(table: str, columns: str = "", changed: str = "VALUES ('vm', {row}.vm)", condition: str = "true") -> str:
    """Return the triggers for new and deleted rows of a table, and for changes of ``columns``.

    ``changed`` selects the rows for ``availability_change``. In it, ``{row}`` stands for the row of the table.
    """
    new, old = changed.format(row="new"), changed.format(row="old")
    sql = _trigger(f"{table}_added", f"INSERT ON {table}", new, condition)
    sql += _trigger(f"{table}_deleted", f"DELETE ON {table}", old, condition)
    return sql + (_trigger(f"{table}_changed", f"UPDATE OF {columns} ON {table}", new, condition) if columns else "")


_ON_BRIDGE: Final = """SELECT 'vm', n.vm FROM network CROSS JOIN vm_nic n ON n.network = network.id
    CROSS JOIN vm ON vm.id = n.vm WHERE network.bridge = {row}.bridge AND vm.node = {row}.node"""
_TRIGGERS: Final = (
    _watch("vm", "node, project, generation, power, doomed", "VALUES ('vm', {row}.id)"),
    _watch("vm_found", "state, reason"),
    _watch("vm_task"),
    _watch("vm_suspension"),
    _watch("guest_probe", "state"),
    _watch("ha_decision", "opened_at_ms"),
    _watch("replica"),
    _watch("expected_vm", "state, was_deleted, is_held"),
    _watch("project", "customer", "SELECT 'vm', id FROM vm WHERE project = {row}.name"),
    _watch("lost_uplink", changed=_ON_BRIDGE),
    _watch("vm_nic", "network", condition="EXISTS (SELECT 1 FROM lost_uplink)"),
    _trigger("node_away", "INSERT ON node_away", "VALUES ('node', new.node)"),
    _trigger(
        "restore_confirmed",
        "UPDATE OF confirmed_at_ms ON cluster_restore",
        "SELECT 'vm', vm FROM expected_vm WHERE state = 'missing'",
    ),
    """CREATE TRIGGER availability_center_restored AFTER INSERT ON cluster_restore BEGIN
  INSERT INTO availability_gap VALUES ('', new.restored_at_ms, new.backup_at_ms, 'restore') ON CONFLICT DO NOTHING;
END;
""",
)
_UNREACHABLE: Final = """INSERT INTO availability_change
  SELECT 'node', id FROM node WHERE EXISTS (SELECT 1 FROM node_away WHERE node = node.id);
"""
_EXISTING: Final = "INSERT OR IGNORE INTO availability_change SELECT 'vm', id FROM vm WHERE id BETWEEN ?1 AND ?2"

_IN_POOL: Final = """SELECT 'vm', vm.id FROM shared_pool s CROSS JOIN vm ON vm.node = new.node
    WHERE s.pool = new.pool AND EXISTS (SELECT 1 FROM vm_disk d WHERE d.vm = vm.id AND +d.pool = s.pool)"""
# Each report of a pool replaces its row, mostly for new figures alone.
_HAS_OTHER_PROBLEM: Final = (
    "new.problem_code IS NOT (SELECT problem_code FROM pool_found WHERE pool = new.pool AND node = new.node)"
)
_POOL_TRIGGERS: Final = (
    _watch("vm_disk", "pool", condition="EXISTS (SELECT 1 FROM shared_pool)"),
    _trigger("pool_reported", "INSERT ON pool_found", _IN_POOL, _HAS_OTHER_PROBLEM, timing="BEFORE"),
    _trigger(
        "shared_pool_changed",
        "UPDATE OF is_full, is_claimed ON shared_pool",
        "SELECT 'vm', vm FROM vm_disk WHERE pool = new.pool",
        "(new.is_full, new.is_claimed) <> (old.is_full, old.is_claimed)",
    ),
    _trigger("pool_problem_changed", "UPDATE OF problem_code ON pool_found", _IN_POOL),
)

CHANGES: Final = (
    SchemaChange(1, _TABLES + "".join(_TRIGGERS) + _UNREACHABLE, level=4, backfill=Backfill("vm", "id", _EXISTING)),
    SchemaChange(2, "".join(_POOL_TRIGGERS), level=4),
    SchemaChange(3, _watch("pool_silent_client"), level=5),
)
