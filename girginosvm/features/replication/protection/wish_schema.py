"""The table of the VMs that are to be protected. ``Wish`` describes its columns."""

from typing import Final

from girginosvm.core.registry import Backfill, SchemaChange

# VMs that have a standby node get the wish, except those whose disks are just being copied back by `ha unprotect`.
_PREPARED: Final = """INSERT OR IGNORE INTO protection_wish (vm) SELECT id FROM vm WHERE id BETWEEN ?1 AND ?2
AND EXISTS (SELECT 1 FROM replica r WHERE r.vm = vm.id AND NOT r.removing)
AND NOT EXISTS (SELECT 1 FROM vm_migration m JOIN vm_disk d ON d.vm = m.vm
  WHERE m.vm = vm.id AND m.source = m.target AND d.path LIKE '/dev/drbd%')"""

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE protection_wish (
  vm TEXT PRIMARY KEY, is_wanted INTEGER NOT NULL DEFAULT 1, by_team INTEGER NOT NULL DEFAULT 0,
  code TEXT NOT NULL DEFAULT '', reason TEXT NOT NULL DEFAULT '', failures INTEGER NOT NULL DEFAULT 0,
  not_before_ms INTEGER NOT NULL DEFAULT 0, copy_index INTEGER NOT NULL DEFAULT 0,
  ready_at_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
""",
        level=5,
        backfill=Backfill("replica_set", "vm", _PREPARED),
    ),
)
