"""The table with the states of TPMs.

``state`` is compressed and encrypted; empty if the VM has never run. ``reporter`` is the node on which it was read, at
this ``generation`` of the VM; empty if no node could read it yet. ``problem`` says why the host may have a newer one.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE vm_tpm (
  vm TEXT PRIMARY KEY, reporter TEXT NOT NULL, generation INTEGER NOT NULL, digest TEXT NOT NULL,
  problem TEXT NOT NULL, state TEXT NOT NULL
) STRICT;
""",
        level=3,
    ),
)
