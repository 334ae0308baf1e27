"""Tables of the probe of guests.

``guest_probe`` has the VMs that are probed. Resets count towards a hold from ``counted_from_ms`` on.
``unanswered_at_ms`` and ``hung_at_ms`` are the times of the last events about these states.
``guest_reset`` has the last reset of each VM, and those in the hour before it. ``node`` has the screenshot.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE guest_probe (
  vm TEXT PRIMARY KEY, probe TEXT NOT NULL, state TEXT NOT NULL DEFAULT 'waiting',
  held_until_ms INTEGER NOT NULL DEFAULT 0, counted_from_ms INTEGER NOT NULL DEFAULT 0,
  unanswered_at_ms INTEGER NOT NULL DEFAULT 0, hung_at_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE guest_reset (
  vm TEXT NOT NULL, generation INTEGER NOT NULL, node TEXT NOT NULL, at_ms INTEGER NOT NULL,
  PRIMARY KEY (vm, generation)
) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
)
