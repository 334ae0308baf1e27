"""Tables of nodes: their reports, and what users set for them."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE node (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, hostname TEXT NOT NULL,
  cpus INTEGER NOT NULL, cpu_model TEXT NOT NULL, memory_bytes INTEGER NOT NULL, reserve_bytes INTEGER NOT NULL,
  kernel TEXT NOT NULL, os TEXT NOT NULL, libvirt TEXT NOT NULL, qemu TEXT NOT NULL, acceleration TEXT NOT NULL,
  acceleration_reason TEXT NOT NULL, firmwares TEXT NOT NULL, addresses TEXT NOT NULL, reported_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
""",
    ),
    # Memory and CPUs provisioned to the VMs of a node, maintained by triggers of the vm feature. Placement then reads
    # one row for each node.
    SchemaChange(
        2,
        """
CREATE TABLE node_load (
  node TEXT PRIMARY KEY, memory_bytes INTEGER NOT NULL, vcpus INTEGER NOT NULL, vms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
""",
    ),
    # The number of each node's last report on each subject.
    SchemaChange(
        3,
        """
CREATE TABLE report (
  node TEXT NOT NULL, subject TEXT NOT NULL, sequence INTEGER NOT NULL, PRIMARY KEY (subject, node)
) STRICT, WITHOUT ROWID;
""",
    ),
    # What users set for a node. A cordon can have several holders: a user, maintenance and a drain. The node gets new
    # VMs when the last of them has ended.
    SchemaChange(
        4,
        """
CREATE TABLE node_cordon (
  node TEXT NOT NULL, holder TEXT NOT NULL CHECK (holder IN ('person', 'maintenance', 'drain')), why TEXT NOT NULL,
  actor TEXT NOT NULL, at_ms INTEGER NOT NULL, PRIMARY KEY (node, holder)
) STRICT, WITHOUT ROWID;
CREATE TABLE node_domain (node TEXT PRIMARY KEY, domain TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE INDEX report_node ON report (node);
""",
    ),
    # The release of each node, and the highest feature level that it supports (``core.feature_levels``).
    SchemaChange(
        5,
        """
CREATE TABLE node_release (
  node TEXT PRIMARY KEY, release TEXT NOT NULL, level INTEGER NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
""",
    ),
    # Nodes that the leader cannot reach. They get no new VMs.
    SchemaChange(
        6,
        """
CREATE TABLE node_away (node TEXT PRIMARY KEY, since_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
""",
    ),
    # Whether the running VMs move to other nodes as long as the cordon lasts.
    SchemaChange(7, "ALTER TABLE node_cordon ADD COLUMN moves_vms INTEGER NOT NULL DEFAULT 0;\n", level=2),
    SchemaChange(
        8,
        """
CREATE TABLE node_capability (
  node TEXT PRIMARY KEY, capabilities TEXT NOT NULL, huge_bytes INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
""",
        level=2,
    ),
    # The holder ``shutdown``: the node's host is going off, or has not come back yet.
    SchemaChange(
        9,
        """
CREATE TABLE node_cordon_before AS SELECT * FROM node_cordon ORDER BY node, holder;
DROP TABLE node_cordon;
CREATE TABLE node_cordon (
  node TEXT NOT NULL, holder TEXT NOT NULL CHECK (holder IN ('person', 'maintenance', 'drain', 'shutdown')),
  why TEXT NOT NULL, actor TEXT NOT NULL, at_ms INTEGER NOT NULL, moves_vms INTEGER NOT NULL DEFAULT 0,
  PRIMARY KEY (node, holder)
) STRICT, WITHOUT ROWID;
INSERT INTO node_cordon SELECT * FROM node_cordon_before ORDER BY node, holder;
DROP TABLE node_cordon_before;
""",
        level=3,
    ),
    # The failure domain that a node has from its place in a rack, by the name of the node (``failure_domains.py``).
    SchemaChange(
        10,
        """
ALTER TABLE node_domain ADD COLUMN from_place INTEGER NOT NULL DEFAULT 0;
CREATE TABLE node_place (name TEXT PRIMARY KEY, domain TEXT NOT NULL) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
    # Nodes that have lost KVM, and do not emulate. They get no VMs.
    SchemaChange(11, "CREATE TABLE node_without_kvm (node TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;\n", level=4),
    SchemaChange(
        12,
        "CREATE TABLE node_tag (node TEXT NOT NULL, tag TEXT NOT NULL, PRIMARY KEY (node, tag)) "
        "STRICT, WITHOUT ROWID;\n",
        level=4,
    ),
    # When each node has last become reachable again.
    SchemaChange(
        13, "CREATE TABLE node_return (node TEXT PRIMARY KEY, at_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;\n", level=5
    ),
    # The major version of DRBD on each node that has it.
    SchemaChange(
        14, "CREATE TABLE node_drbd (node TEXT PRIMARY KEY, version INTEGER NOT NULL) STRICT, WITHOUT ROWID;\n", level=5
    ),
)
