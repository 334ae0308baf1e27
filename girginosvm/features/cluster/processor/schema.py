"""Tables of the processors of nodes and VMs, and of the cluster's default CPU model."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    # ``cpu_model`` and ``machine_type`` are desired state. One that is empty is taken from the VM's next report.
    # ``observed`` is the reported GuestProcessor.
    SchemaChange(
        1,
        """
CREATE TABLE node_processor (node TEXT PRIMARY KEY, processor TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE vm_processor (
  vm TEXT PRIMARY KEY, cpu_model TEXT NOT NULL, machine_type TEXT NOT NULL, observed TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE processor_default (one INTEGER PRIMARY KEY CHECK (one = 1), cpu_model TEXT NOT NULL) STRICT;
INSERT INTO processor_default VALUES (1, 'host');
CREATE TRIGGER vm_processor_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM vm_processor WHERE vm = old.id;
END;
""",
        level=3,
    ),
    # By the column ``one``, all rows belong to the ETag of the default CPU model.
    SchemaChange(
        2,
        "CREATE TABLE ignored_cpu_feature (name TEXT PRIMARY KEY, one INTEGER NOT NULL DEFAULT 1) "
        "STRICT, WITHOUT ROWID;",
        level=5,
    ),
)
