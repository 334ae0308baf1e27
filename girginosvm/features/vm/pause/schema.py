"""The tables of paused and hibernated VMs.

Triggers put such a VM into ``pause_check`` when a command may have ended its pause or outdated its saved memory.
``upkeep.py`` empties that table at the end of the same command.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

_TABLES: Final = """
CREATE TABLE vm_pause (
  vm TEXT PRIMARY KEY, by_operator INTEGER NOT NULL, reboots INTEGER NOT NULL, moved_generation INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_hibernation (
  vm TEXT PRIMARY KEY, by_operator INTEGER NOT NULL, node TEXT NOT NULL, pool TEXT NOT NULL, path TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, generation INTEGER NOT NULL, fingerprint TEXT NOT NULL, processor TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE pause_check (id TEXT PRIMARY KEY, has_moved INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER hibernation_booked AFTER INSERT ON vm_hibernation BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.size_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER hibernation_freed AFTER DELETE ON vm_hibernation BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes WHERE pool = old.pool AND node = old.node;
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_migration_ended AFTER DELETE ON vm_migration
WHEN EXISTS (SELECT 1 FROM vm_pause WHERE vm = old.vm) BEGIN
  INSERT INTO pause_check VALUES (old.vm, 1) ON CONFLICT DO UPDATE SET has_moved = 1;
END;
"""


def _note(name: str, event: str, vm: str, condition: str = "true") -> str:
    """Return a trigger that notes the VM with the ID ``vm`` after ``event``, if that VM is paused or hibernated."""
    return (
        f"CREATE TRIGGER pause_{name} AFTER {event} WHEN {condition} AND (EXISTS (SELECT 1 FROM vm_pause\n"
        f"  WHERE vm = {vm}) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = {vm})) BEGIN\n"
        f"  INSERT INTO pause_check VALUES ({vm}, 0) ON CONFLICT DO NOTHING;\nEND;\n"
    )


def watch_rows(table: str) -> str:
    """Return the triggers that note a paused or hibernated VM when its rows in ``table`` change."""
    events = (("added", "INSERT", "new"), ("changed", "UPDATE", "new"), ("deleted", "DELETE", "old"))
    return "".join(_note(f"{table}_{name}", f"{event} ON {table}", f"{row}.vm") for name, event, row in events)


_TRIGGERS: Final = (
    _note("vm_changed", "UPDATE OF node, reboots, vcpu, memory_bytes, firmware, ssh_keys, user_data ON vm", "new.id"),
    _note("vm_defined", "UPDATE OF generation ON vm", "new.id", "new.power = old.power"),
    _note("vm_off", "UPDATE OF power ON vm", "new.id", "EXISTS (SELECT 1 FROM vm_pause WHERE vm = new.id)"),
    _note("work", "INSERT ON operation", "substr(new.subject_id, 1, 36)", "new.kind NOT IN ('vm.start', 'vm.stop')"),
    _note("task_ended", "DELETE ON vm_task", "old.vm"),
    *map(watch_rows, ("vm_found", "vm_disk", "vm_nic", "vm_option", "vm_processor")),
)

CHANGES: Final = (SchemaChange(1, _TABLES + "".join(_TRIGGERS), level=5),)
