"""Tables of VMs: their desired state, the reports of their nodes, and unmanaged libvirt domains."""

from typing import Final

from girginosvm.core.registry import SchemaChange

# Triggers that maintain the space and memory provisioned on nodes and in pools.
_LOAD_TRIGGERS: Final = """CREATE TRIGGER vm_load_moved AFTER UPDATE OF node, memory_bytes, vcpu ON vm BEGIN
  UPDATE node_load SET memory_bytes = memory_bytes - old.memory_bytes, vcpus = vcpus - old.vcpu, vms = vms - 1
    WHERE node = old.node;
  INSERT INTO node_load VALUES (new.node, new.memory_bytes, new.vcpu, 1) ON CONFLICT DO UPDATE SET
    memory_bytes = memory_bytes + excluded.memory_bytes, vcpus = vcpus + excluded.vcpus, vms = vms + 1;
  UPDATE pool_load SET booked_bytes = booked_bytes
      - (SELECT ifnull(sum(size_bytes), 0) FROM vm_disk WHERE vm = new.id AND vm_disk.pool = pool_load.pool)
    WHERE node = old.node;
  INSERT INTO pool_load SELECT pool, new.node, sum(size_bytes) FROM vm_disk WHERE vm = new.id GROUP BY pool
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER vm_disk_booked AFTER INSERT ON vm_disk BEGIN
  INSERT INTO pool_load SELECT new.pool, node, new.size_bytes FROM vm WHERE id = new.vm
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER vm_disk_freed AFTER DELETE ON vm_disk BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes
    WHERE pool = old.pool AND node = (SELECT node FROM vm WHERE id = old.vm);
END;
CREATE TRIGGER vm_disk_resized AFTER UPDATE OF pool, size_bytes ON vm_disk BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes
    WHERE pool = old.pool AND node = (SELECT node FROM vm WHERE id = old.vm);
  INSERT INTO pool_load SELECT new.pool, node, new.size_bytes FROM vm WHERE id = new.vm
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
"""

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE vm (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL, project TEXT NOT NULL,
  node TEXT NOT NULL, generation INTEGER NOT NULL, power TEXT NOT NULL CHECK (power IN ('on', 'off')),
  stop_mode TEXT NOT NULL, stop_by_ms INTEGER NOT NULL, reboots INTEGER NOT NULL, reboot_force INTEGER NOT NULL,
  doomed TEXT NOT NULL CHECK (doomed IN ('', 'keep', 'purge')),
  adopted INTEGER NOT NULL, vcpu INTEGER NOT NULL, memory_bytes INTEGER NOT NULL, firmware TEXT NOT NULL,
  image TEXT NOT NULL, image_name TEXT NOT NULL, ssh_keys TEXT NOT NULL, user_data TEXT NOT NULL,
  tags TEXT NOT NULL, notes TEXT NOT NULL, external_id TEXT NOT NULL, created_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX vm_name ON vm (project, name);
CREATE INDEX vm_order ON vm (created_index, id);
CREATE INDEX vm_node ON vm (node);
CREATE TABLE vm_disk (
  vm TEXT NOT NULL, n INTEGER NOT NULL, pool TEXT NOT NULL, path TEXT NOT NULL UNIQUE, format TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, image TEXT NOT NULL, image_format TEXT NOT NULL, full_copy INTEGER NOT NULL,
  PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_disk_pool ON vm_disk (pool);
CREATE TABLE vm_nic (
  vm TEXT NOT NULL, n INTEGER NOT NULL, network TEXT NOT NULL, mac TEXT NOT NULL UNIQUE, address TEXT NOT NULL,
  tap TEXT NOT NULL, PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_nic_network ON vm_nic (network);
CREATE TABLE vm_found (
  vm TEXT PRIMARY KEY, state TEXT NOT NULL, reason TEXT NOT NULL, generation INTEGER NOT NULL,
  reboots INTEGER NOT NULL, acceleration TEXT NOT NULL, agent INTEGER NOT NULL, problem_code TEXT NOT NULL,
  problem TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_foreign (
  node TEXT NOT NULL, id TEXT NOT NULL, created_index INTEGER NOT NULL, name TEXT NOT NULL, state TEXT NOT NULL,
  vcpu INTEGER NOT NULL, memory_bytes INTEGER NOT NULL, firmware TEXT NOT NULL, disks TEXT NOT NULL,
  nics TEXT NOT NULL, PRIMARY KEY (node, id)
) STRICT, WITHOUT ROWID;
""",
    ),
    # Interfaces of adopted VMs have a bridge, but no network.
    SchemaChange(2, "ALTER TABLE vm_nic ADD COLUMN bridge TEXT NOT NULL DEFAULT ''"),
    # The loads of nodes and pools are maintained by triggers, so that no command can forget to update them.
    SchemaChange(
        3,
        """
INSERT INTO node_load SELECT node, sum(memory_bytes), sum(vcpu), count(*) FROM vm GROUP BY node;
INSERT INTO pool_load SELECT vm_disk.pool, vm.node, sum(size_bytes) FROM vm_disk JOIN vm ON vm.id = vm_disk.vm
  WHERE true GROUP BY vm_disk.pool, vm.node
  ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
CREATE TRIGGER vm_load_added AFTER INSERT ON vm BEGIN
  INSERT INTO node_load VALUES (new.node, new.memory_bytes, new.vcpu, 1) ON CONFLICT DO UPDATE SET
    memory_bytes = memory_bytes + excluded.memory_bytes, vcpus = vcpus + excluded.vcpus, vms = vms + 1;
END;
CREATE TRIGGER vm_load_removed AFTER DELETE ON vm BEGIN
  UPDATE node_load SET memory_bytes = memory_bytes - old.memory_bytes, vcpus = vcpus - old.vcpu, vms = vms - 1
    WHERE node = old.node;
END;
"""
        + _LOAD_TRIGGERS,
    ),
    # This index serves lists in order of name, and finds a VM by its name without a project.
    SchemaChange(4, "CREATE INDEX vm_by_name ON vm (name, id);\n"),
    # This stores why a VM was placed on its node, and its anti-affinity group.
    SchemaChange(
        5,
        """
CREATE TABLE placement (
  vm TEXT PRIMARY KEY, node TEXT NOT NULL, generation INTEGER NOT NULL, reasons TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
ALTER TABLE vm ADD COLUMN anti_affinity TEXT NOT NULL DEFAULT '';
ALTER TABLE vm ADD COLUMN anti_affinity_soft INTEGER NOT NULL DEFAULT 0;
CREATE INDEX vm_group ON vm (project, anti_affinity, name, id) WHERE anti_affinity <> '';
DROP INDEX vm_node;
CREATE INDEX vm_node ON vm (node, name, id);
""",
    ),
    # Orphaned domains are listed with the unmanaged ones. When one is adopted, it continues with its generation.
    SchemaChange(6, "ALTER TABLE vm_foreign ADD COLUMN generation INTEGER NOT NULL DEFAULT 0;\n"),
    # Adopted VMs on two nodes may have disks of the same path. The trigger of ``vm`` names vm_disk, so it is dropped
    # while that table is replaced.
    SchemaChange(
        7,
        """
DROP TRIGGER vm_load_moved;
CREATE TABLE vm_disk_before AS SELECT * FROM vm_disk;
DROP TABLE vm_disk;
CREATE TABLE vm_disk (
  vm TEXT NOT NULL, n INTEGER NOT NULL, pool TEXT NOT NULL, path TEXT NOT NULL, format TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, image TEXT NOT NULL, image_format TEXT NOT NULL, full_copy INTEGER NOT NULL,
  PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_disk_pool ON vm_disk (pool);
CREATE INDEX vm_disk_path ON vm_disk (path);
INSERT INTO vm_disk SELECT * FROM vm_disk_before ORDER BY vm, n;
DROP TABLE vm_disk_before;
"""
        + _LOAD_TRIGGERS,
        level=2,
    ),
    # vm_migration has the VMs that move to another node. Until the move is complete, they need memory and space on both
    # nodes. What remains on a node afterwards is in vm_leftover until it is deleted there.
    SchemaChange(
        8,
        """
CREATE TABLE vm_migration (
  vm TEXT PRIMARY KEY, created_index INTEGER NOT NULL, source TEXT NOT NULL, target TEXT NOT NULL,
  state TEXT NOT NULL CHECK (state IN ('preparing', 'copying')), pool TEXT NOT NULL, port INTEGER NOT NULL,
  root TEXT NOT NULL, detect_zeroes INTEGER NOT NULL, bandwidth_mib_s INTEGER NOT NULL, cancelled INTEGER NOT NULL,
  memory_bytes INTEGER NOT NULL, vcpu INTEGER NOT NULL, disk_bytes INTEGER NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_leftover (
  node TEXT NOT NULL, vm TEXT NOT NULL, name TEXT NOT NULL, generation INTEGER NOT NULL, disks TEXT NOT NULL,
  moved INTEGER NOT NULL, PRIMARY KEY (node, vm)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER migration_booked AFTER INSERT ON vm_migration BEGIN
  INSERT INTO node_load VALUES (new.target, new.memory_bytes, new.vcpu, 0) ON CONFLICT DO UPDATE SET
    memory_bytes = memory_bytes + excluded.memory_bytes, vcpus = vcpus + excluded.vcpus;
  INSERT INTO pool_load VALUES (new.pool, new.target, new.disk_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER migration_released AFTER DELETE ON vm_migration BEGIN
  UPDATE node_load SET memory_bytes = memory_bytes - old.memory_bytes, vcpus = vcpus - old.vcpu
    WHERE node = old.target;
  UPDATE pool_load SET booked_bytes = booked_bytes - old.disk_bytes WHERE pool = old.pool AND node = old.target;
END;
CREATE TRIGGER migration_ended_with_vm AFTER DELETE ON vm BEGIN
  DELETE FROM vm_migration WHERE vm = old.id;
END;
""",
        level=2,
    ),
    # vm_home has the VMs that return to a node after its maintenance.
    SchemaChange(
        9,
        """
CREATE TABLE vm_home (vm TEXT PRIMARY KEY, node TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER vm_home_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM vm_home WHERE vm = old.id;
END;
""",
        level=2,
    ),
    # vm_restart: VMs whose running guest lacks a part of their desired state, as their node reports it.
    SchemaChange(
        10,
        """
CREATE TABLE vm_task (
  vm TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, task TEXT NOT NULL, operation TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_option (vm TEXT PRIMARY KEY, options TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE vm_restart (vm TEXT PRIMARY KEY, lacks TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER vm_parts_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM vm_task WHERE vm = old.id;
  DELETE FROM vm_option WHERE vm = old.id;
  DELETE FROM vm_restart WHERE vm = old.id;
END;
""",
        level=2,
    ),
    SchemaChange(11, "ALTER TABLE vm_task ADD COLUMN cancelled_by TEXT NOT NULL DEFAULT '';\n", level=3),
    # vm_surplus: what the guest of a VM that was made smaller has beyond the VM's size, until it is restarted.
    SchemaChange(
        12,
        """
CREATE TABLE vm_surplus (
  vm TEXT PRIMARY KEY, node TEXT NOT NULL, vcpu INTEGER NOT NULL, memory_bytes INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER surplus_booked AFTER INSERT ON vm_surplus BEGIN
  UPDATE node_load SET memory_bytes = memory_bytes + new.memory_bytes, vcpus = vcpus + new.vcpu WHERE node = new.node;
END;
CREATE TRIGGER surplus_moved AFTER UPDATE OF node ON vm_surplus BEGIN
  UPDATE node_load SET memory_bytes = memory_bytes - old.memory_bytes, vcpus = vcpus - old.vcpu WHERE node = old.node;
  UPDATE node_load SET memory_bytes = memory_bytes + new.memory_bytes, vcpus = vcpus + new.vcpu WHERE node = new.node;
END;
CREATE TRIGGER surplus_released AFTER DELETE ON vm_surplus BEGIN
  UPDATE node_load SET memory_bytes = memory_bytes - old.memory_bytes, vcpus = vcpus - old.vcpu WHERE node = old.node;
END;
""",
        level=3,
    ),
    # guest: a ``RunningGuest`` in JSON; empty until the node has reported one.
    SchemaChange(13, "ALTER TABLE vm_restart ADD COLUMN guest TEXT NOT NULL DEFAULT '';\n", level=3),
    SchemaChange(14, "CREATE INDEX vm_external_id ON vm (external_id) WHERE external_id <> '';\n", level=3),
    SchemaChange(
        15,
        "CREATE TABLE vm_delete_protection (vm TEXT PRIMARY KEY, at_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;\n",
        level=3,
    ),
    # vm_excluded_disk: the disks that backups leave out.
    SchemaChange(
        16,
        "CREATE TABLE vm_excluded_disk (vm TEXT NOT NULL, n INTEGER NOT NULL, PRIMARY KEY (vm, n)) "
        "STRICT, WITHOUT ROWID;\n",
        level=4,
    ),
)
