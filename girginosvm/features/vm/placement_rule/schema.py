"""Tables of placement rules.

The lists in ``placement_rule`` are JSON. ``vms`` keeps the ID of a VM that is gone, since a restore can bring it back.
``placement_member`` has the VMs that each enabled rule selects now. ``placement_check`` is empty between two commands.
``placement_match_any`` has the rules whose VMs need to meet only one of their conditions.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange


def _select_again(name: str, event: str, vm: str) -> str:
    return f"""CREATE TRIGGER placement_{name} AFTER {event} WHEN EXISTS (SELECT 1 FROM placement_rule) BEGIN
  INSERT INTO placement_check VALUES ({vm}) ON CONFLICT DO NOTHING;
END;
"""


CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE placement_rule (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE COLLATE NOCASE, kind TEXT NOT NULL,
  is_soft INTEGER NOT NULL, is_enabled INTEGER NOT NULL, vms TEXT NOT NULL, tags TEXT NOT NULL, projects TEXT NOT NULL,
  plans TEXT NOT NULL, node_tags TEXT NOT NULL
) STRICT;
CREATE TABLE placement_node (rule TEXT NOT NULL, node TEXT NOT NULL, PRIMARY KEY (rule, node)) STRICT, WITHOUT ROWID;
CREATE TABLE placement_member (rule TEXT NOT NULL, vm TEXT NOT NULL, PRIMARY KEY (rule, vm)) STRICT, WITHOUT ROWID;
CREATE INDEX placement_member_vm ON placement_member (vm);
CREATE TABLE placement_check (id TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
"""
        + _select_again("vm_added", "INSERT ON vm", "new.id")
        + _select_again("vm_changed", "UPDATE OF project, tags ON vm", "new.id")
        + _select_again("options_stored", "INSERT ON vm_option", "new.vm"),
        level=4,
    ),
    SchemaChange(2, "CREATE TABLE placement_match_any (rule TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;", level=5),
)
