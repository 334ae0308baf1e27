"""The table of UEFI variables.

``variables`` are compressed and encrypted; empty if the VM has none yet. ``generation`` is that of the VM when they
were read. ``problem`` says why the VM's host may have newer ones.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE vm_uefi (
  vm TEXT PRIMARY KEY, generation INTEGER NOT NULL, digest TEXT NOT NULL, problem TEXT NOT NULL, variables TEXT NOT NULL
) STRICT;
""",
        level=3,
    ),
)
