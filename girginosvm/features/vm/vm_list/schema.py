"""The table of the list of VMs with its indexes, and the triggers that note whose rows are outdated."""

from typing import Final

from girginosvm.core.registry import SchemaChange

# ``state`` holds while the VM's node responds, and ``last_state`` while it does not. ``vm_list`` has a rowid, since an
# index entry with that is less than half as long as one with the ID. No result depends on it.
# ``vm_list_change`` is empty between two commands. Its ``name_before`` is the name of the object before the command, or
# empty for a new one and for a VM.
_TABLES: Final = """
CREATE TABLE vm_list (
  id TEXT PRIMARY KEY, id_start TEXT NOT NULL, created_index INTEGER NOT NULL, created_at_ms INTEGER NOT NULL,
  vcpu INTEGER NOT NULL, memory_mb INTEGER NOT NULL, disk_gb INTEGER NOT NULL, agent INTEGER NOT NULL,
  suspended INTEGER NOT NULL, restart_needed INTEGER NOT NULL, delete_protection INTEGER NOT NULL,
  state TEXT NOT NULL, last_state TEXT NOT NULL, reason TEXT NOT NULL, desired TEXT NOT NULL, firmware TEXT NOT NULL,
  acceleration TEXT NOT NULL, name TEXT NOT NULL, project_name TEXT NOT NULL, customer_name TEXT NOT NULL,
  node_name TEXT NOT NULL, image_name TEXT NOT NULL, plan TEXT NOT NULL, networks TEXT NOT NULL, tags TEXT NOT NULL,
  external_id TEXT NOT NULL, macs TEXT NOT NULL, addresses TEXT NOT NULL, address_order TEXT NOT NULL
) STRICT;
CREATE INDEX vm_list_unsettled ON vm_list (node_name) WHERE last_state <> state;
CREATE INDEX vm_list_primary_address ON vm_nic (address);
CREATE INDEX vm_list_leased_address ON lease (text);
CREATE TABLE vm_list_change (
  kind TEXT NOT NULL, id TEXT NOT NULL, name_before TEXT NOT NULL, PRIMARY KEY (kind, id)
) STRICT, WITHOUT ROWID;
"""
# VMs with the same value are listed by ID. An index has only its first characters, and SQLite sorts the few that tie.
# With ``created_index`` in it, the oldest VMs of a filter are found without reading their rows.
_INDEXES: Final = "CREATE INDEX vm_list_created_index ON vm_list (created_index, id_start);\n" + "".join(
    f"CREATE INDEX vm_list_{column} ON vm_list ({column}, id_start, created_index);\n"
    for column in (
        *("created_at_ms", "vcpu", "memory_mb", "disk_gb", "agent", "suspended", "restart_needed", "delete_protection"),
        *("state", "reason", "desired", "firmware", "acceleration", "name", "project_name", "customer_name"),
        *("node_name", "image_name", "plan", "networks", "tags", "external_id", "macs", "addresses", "address_order"),
    )
)


def _watch(table: str, columns: str, note: str) -> str:
    """Return the triggers for new and deleted rows of a table, and for changes of ``columns``.

    ``note`` selects the rows for ``vm_list_change``. In it, ``{row}`` stands for the row of the table.
    """
    old, new = (
        f"  INSERT INTO vm_list_change {note.format(row=row, name=name)} ON CONFLICT DO NOTHING;\n"
        for row, name in (("old", "old.name"), ("new", "''"))
    )
    return (
        f"CREATE TRIGGER list_{table}_added AFTER INSERT ON {table} BEGIN\n{new}END;\n"
        f"CREATE TRIGGER list_{table}_deleted AFTER DELETE ON {table} BEGIN\n{old}END;\n"
        f"CREATE TRIGGER list_{table}_changed AFTER UPDATE OF {columns} ON {table} BEGIN\n{old}{new}END;\n"
    )


def _watch_name(table: str) -> str:
    return _watch(table, "id, name", f"VALUES ('{table}', {{row}}.id, {{name}})")


_ITS_VM: Final = "VALUES ('vm', {row}.vm, '')"
_TRIGGERS: Final = (
    _watch(
        "vm",
        "id, created_index, created_at_ms, name, project, node, generation, power, doomed, vcpu, memory_bytes,\n"
        "  firmware, image, image_name, tags, external_id",
        "VALUES ('vm', {row}.id, '')",
    ),
    _watch("vm_found", "vm, state, reason, generation, acceleration, agent, problem_code", _ITS_VM),
    _watch("vm_disk", "vm, size_bytes", _ITS_VM),
    _watch("vm_nic", "vm, n, network, mac, address", _ITS_VM),
    _watch("vm_option", "vm, options", _ITS_VM),
    _watch("vm_restart", "vm", _ITS_VM),
    _watch("vm_suspension", "vm", _ITS_VM),
    _watch("vm_delete_protection", "vm", _ITS_VM),
    _watch("lease", "mac, text, position", "SELECT 'vm', vm, '' FROM vm_nic WHERE mac = {row}.mac"),
    _watch("lease6", "vm, nic, mac, text, position", _ITS_VM),
    _watch("project", "name, customer", "SELECT 'vm', id, '' FROM vm WHERE project = {row}.name"),
    *map(_watch_name, ("node", "network", "image", "customer")),
)
# The VMs that exist already get their rows at the end of the command that raises the feature level.
_EXISTING: Final = "INSERT INTO vm_list_change SELECT 'vm', id, '' FROM vm;\n"

CHANGES: Final = (SchemaChange(1, _TABLES + _INDEXES + "".join(_TRIGGERS) + _EXISTING, level=3),)
