"""Tables of sites, racks, devices and cables.

``key`` is the name without regard to case. ``device.node`` is the name of a node or witness, which need not be in the
cluster: hardware stays where it is when its node is removed. ``layout.py`` checks the rules that span several rows.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE site (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL, key TEXT NOT NULL UNIQUE,
  address TEXT NOT NULL, description TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE rack (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, site TEXT NOT NULL, name TEXT NOT NULL, key TEXT NOT NULL,
  room TEXT NOT NULL, row TEXT NOT NULL, units INTEGER NOT NULL, description TEXT NOT NULL, UNIQUE (key, site)
) STRICT, WITHOUT ROWID;
CREATE INDEX rack_site ON rack (site);
CREATE TABLE device (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, rack TEXT NOT NULL, name TEXT NOT NULL, key TEXT NOT NULL,
  kind TEXT NOT NULL, unit INTEGER NOT NULL, height INTEGER NOT NULL, face TEXT NOT NULL, node TEXT NOT NULL,
  manufacturer TEXT NOT NULL, model TEXT NOT NULL, serial TEXT NOT NULL, description TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX device_rack ON device (rack);
CREATE INDEX device_key ON device (key);
CREATE INDEX device_node ON device (node);
CREATE TABLE cable (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, a_device TEXT NOT NULL, a_port TEXT NOT NULL,
  b_device TEXT NOT NULL, b_port TEXT NOT NULL, label TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX cable_a ON cable (a_device);
CREATE INDEX cable_b ON cable (b_device);
CREATE TRIGGER device_node_renamed AFTER UPDATE OF name ON node_place BEGIN
  UPDATE device SET node = new.name WHERE node = old.name;
END;
""",
        level=3,
    ),
)
