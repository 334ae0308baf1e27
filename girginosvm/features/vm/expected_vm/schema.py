"""The table of expected VMs. The columns up to ``firewall`` have the VM as it was in the backup.

``state``: ``missing``; ``returned`` with its host, or by an adoption; ``restored`` from a backup of the VM. ``is_new``:
the backup did not have it. ``brought_generation``: the generation in the database of the host that has brought it,
and ``brought_to``: the ID of that host's node. ``rival``: the name of another node that had the VM, too.

``is_held``: it had no guest when it returned, so its disks may be old ones. ``resumes``: the confirmation starts it.
``is_used``: a user has started it since, or has confirmed it while it ran.

The addresses of a missing VM stay in the tables of leases until the confirmation. The rows outlive that, for hosts
that join later.

``lost_settings`` has what a VM had in the tables of other features (``state.saved_settings``) at the time ``at_ms``:
that of the backup of the center, or that at which its node was declared lost. A row goes when its VM is back.
``lost_row`` has further rows from that time for each VM with a disk in a shared pool (``lost_rows.py``), and the
firewall, tags and notes of each VM of a lost node.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE expected_vm (
  vm TEXT PRIMARY KEY, name TEXT NOT NULL, project TEXT NOT NULL, node_name TEXT NOT NULL, generation INTEGER NOT NULL,
  vcpu INTEGER NOT NULL, memory_bytes INTEGER NOT NULL, was_deleted INTEGER NOT NULL DEFAULT 0,
  tags TEXT NOT NULL DEFAULT '[]', notes TEXT NOT NULL DEFAULT '', external_id TEXT NOT NULL DEFAULT '',
  firewall TEXT NOT NULL DEFAULT '',
  state TEXT NOT NULL DEFAULT 'missing' CHECK (state IN ('missing', 'returned', 'restored')),
  is_new INTEGER NOT NULL DEFAULT 0, brought_generation INTEGER NOT NULL DEFAULT 0, brought_to TEXT NOT NULL DEFAULT '',
  rival TEXT NOT NULL DEFAULT '', is_held INTEGER NOT NULL DEFAULT 0, resumes INTEGER NOT NULL DEFAULT 0,
  is_used INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE INDEX expected_vm_name ON expected_vm (name, project);
CREATE TRIGGER expected_vm_switched AFTER UPDATE OF power ON vm BEGIN
  UPDATE expected_vm SET resumes = 0, is_held = is_held AND new.power = 'off',
    is_used = is_used OR new.power = 'on' OR (state = 'restored' AND old.power = 'on') WHERE vm = new.id;
END;
""",
        level=3,
    ),
    SchemaChange(
        2,
        """
CREATE TABLE lost_settings (vm TEXT PRIMARY KEY, at_ms INTEGER NOT NULL, settings TEXT NOT NULL) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
    SchemaChange(
        3,
        """
CREATE TABLE lost_row (
  vm TEXT NOT NULL, part TEXT NOT NULL, n INTEGER NOT NULL, content TEXT NOT NULL, created_index INTEGER NOT NULL,
  PRIMARY KEY (vm, part, n)
) STRICT;
CREATE INDEX lost_row_disk ON lost_row (content ->> 'path') WHERE part = 'vm_disk';
""",
        level=5,
    ),
)
