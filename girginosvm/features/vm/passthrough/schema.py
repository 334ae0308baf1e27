"""The tables of the devices that nodes have, that VMs ask for, and that are booked for them.

``vm_device`` repeats the ID and the network of its mapping, which never change, so that a join can bring the mapping.
``device_use`` has what the quotas have counted. Triggers note in ``device_check`` whose bookings may be outdated.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange
from girginosvm.features.vm.pause.schema import watch_rows

_TABLES: Final = """
CREATE TABLE host_device (
  node TEXT NOT NULL, address TEXT NOT NULL, kind TEXT NOT NULL, hardware_id TEXT NOT NULL, card TEXT NOT NULL,
  is_usable INTEGER NOT NULL, report TEXT NOT NULL, PRIMARY KEY (node, address)
) STRICT, WITHOUT ROWID;
CREATE INDEX host_device_hardware ON host_device (hardware_id, node);
CREATE TABLE device_mapping (
  name TEXT PRIMARY KEY, created_index INTEGER NOT NULL, hardware_id TEXT NOT NULL, network TEXT NOT NULL,
  places TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_device (
  vm TEXT NOT NULL, n INTEGER NOT NULL, mapping TEXT NOT NULL, hardware_id TEXT NOT NULL, network TEXT NOT NULL,
  mac TEXT NOT NULL, from_plan INTEGER NOT NULL, PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_device_mapping ON vm_device (mapping);
CREATE INDEX vm_device_mac ON vm_device (mac);
CREATE TABLE device_booking (
  vm TEXT NOT NULL, n INTEGER NOT NULL, node TEXT NOT NULL, address TEXT NOT NULL, PRIMARY KEY (vm, n, node)
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX device_booking_address ON device_booking (node, address);
CREATE TABLE device_use (
  id TEXT PRIMARY KEY, customer TEXT NOT NULL, project TEXT NOT NULL, devices INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE device_check (id TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
"""
_IF_IT_HAS_DEVICES: Final = "SELECT vm FROM vm_device WHERE vm = {}"
_OF_PROJECT: Final = "SELECT id FROM device_use WHERE project = {}.name"
_OF_NODE: Final = """SELECT vm FROM vm_device d WHERE EXISTS (SELECT 1 FROM vm WHERE id = d.vm AND node = old.node)
  OR EXISTS (SELECT 1 FROM replica WHERE vm = d.vm AND node = old.node)"""
_TRIGGERS: Final = {
    "added": ("INSERT ON vm_device", "VALUES (new.vm)"),
    "removed": ("DELETE ON vm_device", "VALUES (old.vm)"),
    "released": ("DELETE ON device_booking", _OF_NODE),  # another VM may wait for the device
    "vm_changed": ("UPDATE OF node, project, generation ON vm", _IF_IT_HAS_DEVICES.format("new.id")),
    "move_begun": ("INSERT ON vm_migration", _IF_IT_HAS_DEVICES.format("new.vm")),
    "move_ended": ("DELETE ON vm_migration", _IF_IT_HAS_DEVICES.format("old.vm")),
    "clone_begun": ("INSERT ON clone_target", _IF_IT_HAS_DEVICES.format("new.vm")),
    "clone_ended": ("DELETE ON clone_target", _IF_IT_HAS_DEVICES.format("old.vm")),
    "standby_added": ("INSERT ON replica", _IF_IT_HAS_DEVICES.format("new.vm")),
    "standby_changed": ("UPDATE OF removing, node ON replica", _IF_IT_HAS_DEVICES.format("new.vm")),
    "standby_removed": ("DELETE ON replica", _IF_IT_HAS_DEVICES.format("old.vm")),
    "project_changed": ("UPDATE OF customer ON project", _OF_PROJECT.format("new")),
}
# The usage of a VM has its devices.
_USAGE_TRIGGERS: Final = """
CREATE TRIGGER usage_vm_device_added AFTER INSERT ON vm_device BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_device_deleted AFTER DELETE ON vm_device BEGIN
  INSERT INTO usage_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
"""
# A later mapping of the same name must not get the offers of a deleted one.
_OFFER_TRIGGER: Final = """
CREATE TRIGGER offer_device_deleted AFTER DELETE ON device_mapping BEGIN
  DELETE FROM offer WHERE kind = 'device' AND object = old.name;
  DELETE FROM project_offer WHERE kind = 'device' AND object = old.name;
END;
"""

CHANGES: Final = (
    SchemaChange(
        1,
        _TABLES
        + "".join(
            f"CREATE TRIGGER passthrough_{name} AFTER {event} BEGIN\n"
            f"  INSERT INTO device_check {vms} ON CONFLICT DO NOTHING;\nEND;\n"
            for name, (event, vms) in _TRIGGERS.items()
        ),
        level=4,
    ),
    SchemaChange(2, _USAGE_TRIGGERS, level=5),
    SchemaChange(3, _OFFER_TRIGGER, level=5),
    SchemaChange(4, watch_rows("vm_device"), level=5),
)
