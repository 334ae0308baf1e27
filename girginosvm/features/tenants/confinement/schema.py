"""The tables of the feature ``confinement``.

``deleted_vm`` has what operators had decided for a VM when it was deleted. A row goes with the last backup of its
VM. That of a suspended VM goes with its project, since it concerns retained disks, too.
``own_protection`` has the VMs whose protection against deletion a confined user has set, and may end.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

_FORGET: Final = """DELETE FROM deleted_vm WHERE vm = old.vm AND NOT was_suspended
  AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE vm = old.vm)
  AND NOT EXISTS (SELECT 1 FROM deleted_backup WHERE vm = old.vm);"""

CHANGES: Final = (
    SchemaChange(
        1,
        f"""
CREATE TABLE deleted_vm (
  vm TEXT PRIMARY KEY, last_index INTEGER NOT NULL, name TEXT NOT NULL, project TEXT NOT NULL,
  was_suspended INTEGER NOT NULL, options TEXT NOT NULL, firewall TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER deleted_vm_lost_backup AFTER DELETE ON vm_backup BEGIN {_FORGET} END;
CREATE TRIGGER deleted_vm_lost_deleted_backup AFTER DELETE ON deleted_backup BEGIN {_FORGET} END;
CREATE TABLE own_protection (vm TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
""",
        level=5,
    ),
)
