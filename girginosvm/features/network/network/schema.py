"""Tables of networks and leases. Addresses are integers, so that free ones can be found by counting."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE network (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, kind TEXT NOT NULL
  CHECK (kind IN ('nat', 'bridge')), bridge TEXT NOT NULL UNIQUE, cidr TEXT NOT NULL, gateway TEXT NOT NULL,
  range_start INTEGER NOT NULL, range_end INTEGER NOT NULL, dns TEXT NOT NULL, mtu INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE lease (
  network TEXT NOT NULL, address INTEGER NOT NULL, text TEXT NOT NULL, mac TEXT NOT NULL UNIQUE, vm TEXT NOT NULL,
  nic INTEGER NOT NULL, at_ms INTEGER NOT NULL, PRIMARY KEY (network, address)
) STRICT, WITHOUT ROWID;
CREATE INDEX lease_vm ON lease (vm, nic);
""",
    ),
    # For the list of leases, in order of address over all networks.
    SchemaChange(2, "CREATE INDEX lease_order ON lease (address, text);\n"),
    # Networks that a node cannot set up, with the reason.
    SchemaChange(
        3,
        """
CREATE TABLE network_problem (
  network TEXT NOT NULL, node TEXT NOT NULL, problem TEXT NOT NULL, at_ms INTEGER NOT NULL, PRIMARY KEY (network, node)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER network_problem_gone AFTER DELETE ON network BEGIN
  DELETE FROM network_problem WHERE network = old.id;
END;
CREATE TRIGGER network_problem_node_gone AFTER DELETE ON node BEGIN
  DELETE FROM network_problem WHERE node = old.id;
END;
""",
        level=2,
    ),
    # Each host has its own instance of a NAT network, so imported VMs on different hosts may have the same address.
    SchemaChange(
        4,
        """
CREATE TABLE lease_2 (
  network TEXT NOT NULL, address INTEGER NOT NULL, text TEXT NOT NULL, mac TEXT NOT NULL UNIQUE, vm TEXT NOT NULL,
  nic INTEGER NOT NULL, at_ms INTEGER NOT NULL, PRIMARY KEY (network, address, mac)
) STRICT, WITHOUT ROWID;
INSERT INTO lease_2 SELECT * FROM lease;
DROP TABLE lease;
ALTER TABLE lease_2 RENAME TO lease;
CREATE INDEX lease_vm ON lease (vm, nic);
CREATE INDEX lease_order ON lease (address, mac);
""",
        level=2,
    ),
    # VLANs, routed networks, VPCs and IPv6. ``number`` names a network in the kernel. ``addresses`` lists single ones.
    # A heartbeat replaces the row of its node, so no trigger of that table can delete problems.
    SchemaChange(
        5,
        """
DROP TRIGGER network_problem_node_gone;
CREATE TABLE network_before AS SELECT *, row_number() OVER (ORDER BY created_index, id) FROM network;
DROP TABLE network;
CREATE TABLE network (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, kind TEXT NOT NULL,
  bridge TEXT NOT NULL UNIQUE, cidr TEXT NOT NULL, gateway TEXT NOT NULL, range_start INTEGER NOT NULL,
  range_end INTEGER NOT NULL, dns TEXT NOT NULL, mtu INTEGER NOT NULL, number INTEGER NOT NULL UNIQUE,
  vlan INTEGER NOT NULL, addresses TEXT NOT NULL, cidr6 TEXT NOT NULL, gateway6 TEXT NOT NULL, slaac INTEGER NOT NULL,
  node TEXT NOT NULL, project TEXT NOT NULL, firewall TEXT NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO network SELECT *, 0, '', '', '', 0, '', '', 'open' FROM network_before ORDER BY id;
DROP TABLE network_before;
CREATE TABLE lease6 (
  network TEXT NOT NULL, number INTEGER, text TEXT NOT NULL, mac TEXT PRIMARY KEY, vm TEXT NOT NULL,
  nic INTEGER NOT NULL, at_ms INTEGER NOT NULL, UNIQUE (network, number), UNIQUE (text, network)
) STRICT, WITHOUT ROWID;
CREATE INDEX lease6_vm ON lease6 (vm, nic);
CREATE TABLE lease_history (
  id TEXT PRIMARY KEY, text TEXT NOT NULL, mac TEXT NOT NULL, network_name TEXT NOT NULL, vm TEXT NOT NULL,
  vm_name TEXT NOT NULL, project TEXT NOT NULL, external_id TEXT NOT NULL, at_ms INTEGER NOT NULL,
  until_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX lease_history_text ON lease_history (text);
CREATE INDEX lease_history_end ON lease_history (until_ms, id);
CREATE TABLE reservation (
  network TEXT NOT NULL, text TEXT NOT NULL, created_index INTEGER NOT NULL, mac TEXT NOT NULL, note TEXT NOT NULL,
  at_ms INTEGER NOT NULL, PRIMARY KEY (network, text)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER network_gone AFTER DELETE ON network BEGIN
  DELETE FROM network_problem WHERE network = old.id;
  DELETE FROM reservation WHERE network = old.id;
END;
""",
        level=2,
    ),
    # Several networks can be on one bridge. They then have the same ``number``.
    SchemaChange(
        6,
        """
CREATE TABLE network_before AS SELECT * FROM network;
DROP TABLE network;
CREATE TABLE network (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, kind TEXT NOT NULL,
  bridge TEXT NOT NULL, cidr TEXT NOT NULL, gateway TEXT NOT NULL, range_start INTEGER NOT NULL,
  range_end INTEGER NOT NULL, dns TEXT NOT NULL, mtu INTEGER NOT NULL, number INTEGER NOT NULL,
  vlan INTEGER NOT NULL, addresses TEXT NOT NULL, cidr6 TEXT NOT NULL, gateway6 TEXT NOT NULL, slaac INTEGER NOT NULL,
  node TEXT NOT NULL, project TEXT NOT NULL, firewall TEXT NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO network SELECT * FROM network_before ORDER BY id;
DROP TABLE network_before;
CREATE INDEX network_bridge ON network (bridge);
CREATE INDEX network_number ON network (number);
CREATE TRIGGER network_gone AFTER DELETE ON network BEGIN
  DELETE FROM network_problem WHERE network = old.id;
  DELETE FROM reservation WHERE network = old.id;
END;
""",
        level=3,
    ),
    # Free addresses that a VM has had. ``number`` is that of the lease, and ``version`` that of IP.
    SchemaChange(
        7,
        """
CREATE TABLE released_address (
  network TEXT NOT NULL, version INTEGER NOT NULL, number INTEGER NOT NULL, released_index INTEGER NOT NULL,
  at_ms INTEGER NOT NULL, PRIMARY KEY (network, version, number)
) STRICT, WITHOUT ROWID;
CREATE INDEX released_address_time ON released_address (at_ms);
CREATE TRIGGER lease_added AFTER INSERT ON lease BEGIN
  DELETE FROM released_address WHERE network = new.network AND version = 4 AND number = new.address;
END;
CREATE TRIGGER lease6_added AFTER INSERT ON lease6 BEGIN
  DELETE FROM released_address WHERE network = new.network AND version = 6 AND number = new.number;
END;
""",
        level=3,
    ),
    SchemaChange(8, "CREATE INDEX network_project ON network (project);\n", level=3),
    # An interface can have several leases. Its primary ones have the position 0.
    SchemaChange(
        9,
        """
CREATE TABLE lease_before AS SELECT * FROM lease;
DROP TABLE lease;
CREATE TABLE lease (
  network TEXT NOT NULL, address INTEGER NOT NULL, text TEXT NOT NULL, mac TEXT NOT NULL, vm TEXT NOT NULL,
  nic INTEGER NOT NULL, at_ms INTEGER NOT NULL, position INTEGER NOT NULL DEFAULT 0,
  PRIMARY KEY (network, address, mac), UNIQUE (mac, position)
) STRICT, WITHOUT ROWID;
INSERT INTO lease SELECT *, 0 FROM lease_before ORDER BY mac;
DROP TABLE lease_before;
CREATE INDEX lease_vm ON lease (vm, nic);
CREATE INDEX lease_order ON lease (address, mac);
CREATE TRIGGER lease_added AFTER INSERT ON lease BEGIN
  DELETE FROM released_address WHERE network = new.network AND version = 4 AND number = new.address;
END;
CREATE TABLE lease6_before AS SELECT * FROM lease6;
DROP TABLE lease6;
CREATE TABLE lease6 (
  network TEXT NOT NULL, number INTEGER, text TEXT NOT NULL, mac TEXT NOT NULL, vm TEXT NOT NULL,
  nic INTEGER NOT NULL, at_ms INTEGER NOT NULL, position INTEGER NOT NULL DEFAULT 0,
  PRIMARY KEY (mac, position), UNIQUE (network, number), UNIQUE (text, network)
) STRICT, WITHOUT ROWID;
INSERT INTO lease6 SELECT *, 0 FROM lease6_before ORDER BY mac;
DROP TABLE lease6_before;
CREATE INDEX lease6_vm ON lease6 (vm, nic);
CREATE TRIGGER lease6_added AFTER INSERT ON lease6 BEGIN
  DELETE FROM released_address WHERE network = new.network AND version = 6 AND number = new.number;
END;
""",
        level=3,
    ),
    SchemaChange(10, "ALTER TABLE network ADD COLUMN dhcp INTEGER NOT NULL DEFAULT 0;\n", level=3),
)
