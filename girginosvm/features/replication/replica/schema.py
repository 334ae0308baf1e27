"""Tables of replicated disks.

The space for the copy on the VM's own node is reserved by the rows of ``vm_disk``, for the others by the triggers. If a
VM is deleted with its lost node, the other copies are kept as retained disks.

``protected``, ``epoch`` and ``absent_voters`` belong to ``protection/service.py``. ``wrote_alone``: the other copy is
known to lack writes. ``discards``: the node whose copy may be overwritten where the copies differ. ``verifiable``: see
``ReplicaSpec``; it is fixed when the set is created, since both nodes must agree on it.

A set with the ``port`` 0 has no disks: its VM is on shared pools (``without_copies.py``).

Of a copy, ``detached``: it has had an error, and has not caught up since. ``attach_requested``: a user wants it to be
attached again. ``undecided``: its VM no longer uses it, and the VM's node has yet to say whether its own was current.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE replica_set (
  vm TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL, port INTEGER NOT NULL,
  secret TEXT NOT NULL, attempt INTEGER NOT NULL, discards TEXT NOT NULL, forced TEXT NOT NULL,
  protected INTEGER NOT NULL DEFAULT 0, epoch INTEGER NOT NULL DEFAULT 0, wrote_alone INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE replica_disk (
  vm TEXT NOT NULL, n INTEGER NOT NULL, minor INTEGER NOT NULL UNIQUE, pool TEXT NOT NULL, backing TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE TABLE replica (
  vm TEXT NOT NULL, node TEXT NOT NULL, number INTEGER NOT NULL, removing INTEGER NOT NULL, keeps INTEGER NOT NULL,
  booked INTEGER NOT NULL, created INTEGER NOT NULL DEFAULT 0, detached INTEGER NOT NULL DEFAULT 0,
  PRIMARY KEY (vm, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX replica_node ON replica (node, vm);
CREATE TABLE replica_found (
  vm TEXT NOT NULL, node TEXT NOT NULL, is_primary INTEGER NOT NULL, disk TEXT NOT NULL, connection TEXT NOT NULL,
  synced_percent INTEGER NOT NULL, changed_bytes INTEGER NOT NULL, problem_code TEXT NOT NULL, problem TEXT NOT NULL,
  at_ms INTEGER NOT NULL, PRIMARY KEY (vm, node)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER replica_added AFTER INSERT ON replica WHEN new.booked = 1 BEGIN
  INSERT INTO pool_load SELECT pool, new.node, sum(size_bytes) FROM replica_disk WHERE vm = new.vm GROUP BY pool
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER replica_booking_changed AFTER UPDATE OF booked ON replica WHEN new.booked <> old.booked BEGIN
  INSERT INTO pool_load SELECT pool, new.node, (new.booked - old.booked) * sum(size_bytes) FROM replica_disk
    WHERE vm = new.vm GROUP BY pool
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER replica_deleted AFTER DELETE ON replica BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.booked
      * (SELECT ifnull(sum(size_bytes), 0) FROM replica_disk WHERE vm = old.vm AND replica_disk.pool = pool_load.pool)
    WHERE node = old.node;
  DELETE FROM replica_found WHERE vm = old.vm AND node = old.node;
  DELETE FROM replica_disk WHERE vm = old.vm AND NOT EXISTS (SELECT 1 FROM replica WHERE vm = old.vm);
  DELETE FROM replica_set WHERE vm = old.vm AND NOT EXISTS (SELECT 1 FROM replica WHERE vm = old.vm);
END;
CREATE TRIGGER replicated_vm_deleted AFTER DELETE ON vm BEGIN
  UPDATE replica SET removing = 1, keeps = 1 WHERE vm = old.id AND removing = 0;
END;
CREATE TRIGGER replicated_vm_moved AFTER UPDATE OF node ON vm WHEN new.node <> old.node BEGIN
  UPDATE replica SET booked = (node <> new.node) WHERE vm = new.id AND removing = 0;
END;
""",
        level=2,
    ),
    SchemaChange(
        2,
        """
ALTER TABLE replica_set ADD COLUMN verifiable INTEGER NOT NULL DEFAULT 0;
ALTER TABLE replica_set ADD COLUMN absent_voters TEXT NOT NULL DEFAULT '';
ALTER TABLE replica ADD COLUMN attach_requested INTEGER NOT NULL DEFAULT 0;
ALTER TABLE replica ADD COLUMN undecided INTEGER NOT NULL DEFAULT 0;
ALTER TABLE replica_found ADD COLUMN peer_disk TEXT NOT NULL DEFAULT '';
""",
        level=3,
    ),
    # ``replica_replaced``: copies that no longer belong to their set (``replacement.py``), with the port and the secret
    # that they had. ``waits``: the copy is kept for now. If its row in ``replica`` is not ``removing``, its node begins
    # a new copy when it has deleted this one. ``replica_incomplete``: new copies that have never been up to date.
    # ``replica_diverged``: copies that may have writes which the VM's own one lacks. ``peer``: the node with which the
    # reporting one has set DRBD up.
    SchemaChange(
        3,
        """
ALTER TABLE replica_found ADD COLUMN peer TEXT NOT NULL DEFAULT '';
CREATE TABLE replica_replaced (
  vm TEXT NOT NULL, node TEXT NOT NULL, port INTEGER NOT NULL, secret TEXT NOT NULL, waits INTEGER NOT NULL,
  PRIMARY KEY (vm, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE replica_incomplete (vm TEXT NOT NULL, node TEXT NOT NULL, PRIMARY KEY (vm, node)) STRICT, WITHOUT ROWID;
CREATE TABLE replica_diverged (vm TEXT NOT NULL, node TEXT NOT NULL, PRIMARY KEY (vm, node)) STRICT, WITHOUT ROWID;
CREATE TABLE replacement_policy (id INTEGER PRIMARY KEY CHECK (id = 1), after_s INTEGER NOT NULL) STRICT;
INSERT INTO replacement_policy VALUES (1, 1800);
CREATE TRIGGER replica_marks_deleted AFTER DELETE ON replica BEGIN
  DELETE FROM replica_replaced WHERE vm = old.vm AND node = old.node;
  DELETE FROM replica_incomplete WHERE vm = old.vm AND node = old.node;
  DELETE FROM replica_diverged WHERE vm = old.vm AND node = old.node;
END;
CREATE TRIGGER replaced_copies_orphaned AFTER DELETE ON vm BEGIN
  UPDATE replica_replaced SET waits = 0 WHERE vm = old.id;
END;
""",
        level=3,
    ),
    # Disks change while they are replicated. ``volume``: see ``ReplicatedDisk``.
    SchemaChange(
        4,
        """
ALTER TABLE replica_disk ADD COLUMN volume INTEGER;
CREATE TRIGGER replica_disk_added AFTER INSERT ON replica_disk BEGIN
  INSERT INTO pool_load SELECT new.pool, node, new.size_bytes FROM replica WHERE vm = new.vm AND booked = 1
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER replica_disk_resized AFTER UPDATE OF size_bytes ON replica_disk BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes + new.size_bytes - old.size_bytes
    WHERE pool = new.pool AND node IN (SELECT node FROM replica WHERE vm = new.vm AND booked = 1);
END;
CREATE TRIGGER replica_disk_deleted AFTER DELETE ON replica_disk BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes
    WHERE pool = old.pool AND node IN (SELECT node FROM replica WHERE vm = old.vm AND booked = 1);
END;
""",
        level=3,
    ),
    # ``sizes``: a JSON object with the size of each volume of a replaced copy, by its path.
    SchemaChange(5, "ALTER TABLE replica_replaced ADD COLUMN sizes TEXT;", level=3),
    # The node that a VM has left, while only its copy is sure to have the last write. Only a report of the VM's
    # new node ends that: the old one may not have noticed yet that the new one is off.
    SchemaChange(
        6,
        """
CREATE TABLE replica_last_write (vm TEXT PRIMARY KEY, node TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER last_write_deleted AFTER DELETE ON replica BEGIN
  DELETE FROM replica_last_write WHERE vm = old.vm AND node = old.node;
END;
""",
        level=5,
    ),
)
