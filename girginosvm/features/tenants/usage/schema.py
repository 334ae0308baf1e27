"""The tables of usage intervals and traffic, and the triggers that note which objects a command has changed."""

from typing import Final

from girginosvm.core.registry import Backfill, SchemaChange


def _trigger(name: str, event: str, kind: str, key: str, condition: str = "true") -> str:
    return f"""CREATE TRIGGER usage_{name} AFTER {event} WHEN {condition} BEGIN
  INSERT INTO usage_change VALUES ('{kind}', {key}) ON CONFLICT DO NOTHING;
END;
"""


def _watch(table: str, kind: str, key: str, *, columns: str = "", condition: str = "true") -> str:
    """Return the triggers for new and deleted rows of a table, and for changes of ``columns``.

    ``key`` is the column with the ID of the object. In ``condition``, ``{row}`` stands for the row.
    """
    new, old = condition.format(row="new"), condition.format(row="old")
    sql = _trigger(f"{table}_added", f"INSERT ON {table}", kind, f"new.{key}", new)
    sql += _trigger(f"{table}_deleted", f"DELETE ON {table}", kind, f"old.{key}", old)
    if columns:
        differs = " OR ".join(f"new.{name} <> old.{name}" for name in columns.split(", "))
        sql += _trigger(f"{table}_changed", f"UPDATE OF {columns} ON {table}", kind, f"new.{key}", differs)
    return sql


def _watch_owner(name: str, event: str, row: str) -> str:
    return f"""CREATE TRIGGER usage_project_{name} AFTER {event} ON project BEGIN
  INSERT INTO usage_change SELECT kind, object FROM usage_interval
    WHERE project = {row}.name AND until_ms = 253402300800000 ON CONFLICT DO NOTHING;
END;
"""


# ``usage_change`` is empty between two commands. An open interval ends in the year 10000 (``intervals.OPEN_MS``).
# A row of ``traffic`` is for the day that begins at ``from_ms``, or for its month.
_TABLES: Final = """
CREATE TABLE usage_change (kind TEXT NOT NULL, object TEXT NOT NULL, PRIMARY KEY (kind, object)) STRICT, WITHOUT ROWID;
CREATE TABLE usage_interval (
  object TEXT NOT NULL, until_ms INTEGER NOT NULL, from_ms INTEGER NOT NULL, kind TEXT NOT NULL, name TEXT NOT NULL,
  external_id TEXT NOT NULL, project TEXT NOT NULL, customer TEXT NOT NULL, plan TEXT NOT NULL,
  running INTEGER NOT NULL, vcpu INTEGER NOT NULL, memory_bytes INTEGER NOT NULL, disk_bytes INTEGER NOT NULL,
  addresses INTEGER NOT NULL, snapshots INTEGER NOT NULL, snapshot_bytes INTEGER NOT NULL,
  backup_bytes INTEGER NOT NULL, PRIMARY KEY (object, until_ms)
) STRICT, WITHOUT ROWID;
CREATE INDEX usage_interval_customer ON usage_interval (customer, until_ms);
CREATE INDEX usage_interval_project ON usage_interval (project, until_ms);
CREATE INDEX usage_interval_end ON usage_interval (until_ms);
CREATE TABLE traffic (
  vm TEXT NOT NULL, from_ms INTEGER NOT NULL, is_month INTEGER NOT NULL, customer TEXT NOT NULL, project TEXT NOT NULL,
  plan TEXT NOT NULL, received_bytes INTEGER NOT NULL, sent_bytes INTEGER NOT NULL,
  PRIMARY KEY (vm, from_ms, is_month, customer, project, plan)
) STRICT, WITHOUT ROWID;
CREATE INDEX traffic_age ON traffic (is_month, from_ms);
CREATE INDEX traffic_customer ON traffic (customer, from_ms);
CREATE TABLE traffic_volume (
  plan TEXT PRIMARY KEY, created_index INTEGER NOT NULL, volume_bytes INTEGER NOT NULL, counts TEXT NOT NULL,
  throttled_mbit_s INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER traffic_volume_plan_deleted AFTER DELETE ON plan BEGIN
  DELETE FROM traffic_volume WHERE plan = old.name;
END;
"""
_TRIGGERS: Final = (
    _watch("vm", "vm", "id", columns="name, external_id, project, vcpu, memory_bytes, doomed"),
    _watch("vm_surplus", "vm", "vm"),
    _watch("vm_option", "vm", "vm"),
    _watch("vm_disk", "vm", "vm", columns="size_bytes"),
    _watch("disk_change", "vm", "vm", columns="step"),
    _watch("restore_disk", "vm", "vm"),
    _watch("lease", "vm", "vm", columns="vm"),
    _watch("snapshot", "vm", "vm"),
    _watch("vm_task", "vm", "vm", condition="{row}.kind IN ('vm.snapshot', 'vm.rebuild', 'vm.restore-test')"),
    _watch(
        "vm_found",
        "vm",
        "vm",
        columns="state",
        condition="({row}.state IN ('running', 'paused')) IS NOT\n"
        "  (SELECT running FROM usage_interval WHERE object = {row}.vm AND until_ms = 253402300800000)",
    ),
    _watch("disk_kept", "disk", "id", columns="project, size_bytes, deleting"),
    _watch("backup_run", "backup", "id", condition="{row}.policy = ''"),
    """CREATE TRIGGER usage_backup_run_moved AFTER UPDATE OF name, project ON vm BEGIN
  INSERT INTO usage_change SELECT 'backup', id FROM backup_run WHERE vm = new.id ON CONFLICT DO NOTHING;
END;
""",
    _watch("vm_backup", "backup", "id", columns="project, deleter, policy", condition="{row}.policy = ''"),
    _watch("network", "vpc", "id", columns="name, project", condition="{row}.kind = 'vpc'"),
    _watch_owner("added", "INSERT", "new"),
    _watch_owner("changed", "UPDATE OF customer", "new"),
    _watch_owner("deleted", "DELETE", "old"),
)
# What exists already gets its first interval at the end of the command that raises the feature level.
_EXISTING: Final = """INSERT INTO usage_change SELECT 'vm', id FROM vm UNION SELECT 'disk', id FROM disk_kept
  UNION SELECT 'backup', id FROM vm_backup WHERE policy = '' UNION SELECT 'vpc', id FROM network WHERE kind = 'vpc';
"""

# ``traffic_warning`` has the beginning of the last period in which a VM has nearly used up its volume.
_LEVEL_4: Final = """
ALTER TABLE traffic_volume ADD COLUMN period TEXT NOT NULL DEFAULT 'month';
CREATE TABLE traffic_warning (vm TEXT PRIMARY KEY, from_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER usage_external_id_changed AFTER UPDATE OF external_id ON vm WHEN new.external_id <> old.external_id BEGIN
  INSERT INTO usage_change SELECT 'backup', id FROM vm_backup WHERE vm = new.id AND policy = '' ON CONFLICT DO NOTHING;
END;
""" + _trigger(
    "creation_reported",
    "INSERT ON vm_found",
    "vm",
    "new.vm",
    "new.generation = 0 AND new.problem_code <> '' OR EXISTS (SELECT 1 FROM usage_interval\n"
    "  WHERE object = new.vm AND until_ms = 253402300800000 AND kind <> 'vm')",
)

# ``usage_device`` has the host devices of those intervals that have any. A further column would take too long to add.
# The triggers on ``vm_device`` are in the feature ``passthrough``, whose schema changes run later.
_LEVEL_5: Final = """
CREATE TABLE usage_device (
  object TEXT NOT NULL, from_ms INTEGER NOT NULL, devices INTEGER NOT NULL, mappings TEXT NOT NULL,
  PRIMARY KEY (object, from_ms)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER usage_device_interval_deleted AFTER DELETE ON usage_interval BEGIN
  DELETE FROM usage_device WHERE object = old.object AND from_ms = old.from_ms;
END;
"""
_VMS_WITH_DEVICES: Final = (
    "INSERT OR IGNORE INTO usage_change SELECT 'vm', id FROM device_use WHERE id BETWEEN ?1 AND ?2"
)

CHANGES: Final = (
    SchemaChange(1, _TABLES + "".join(_TRIGGERS) + _EXISTING, level=3),
    # A change of the network feature creates the table of leases anew, which drops its triggers.
    SchemaChange(2, _watch("lease", "vm", "vm", columns="vm").replace("TRIGGER", "TRIGGER IF NOT EXISTS"), level=3),
    SchemaChange(3, _LEVEL_4, level=4),
    SchemaChange(4, _LEVEL_5, level=5, backfill=Backfill("device_use", "id", _VMS_WITH_DEVICES)),
)
