"""Derives from the tables of other features what a VM, retained disk, backup or VPC uses now.

Work that has been requested counts from the request on. Otherwise many requests could pass a quota before the first one
is done. A table that these queries read needs triggers in ``schema.py``.

What a customer cannot use or end still counts for its quota, but is not billed: its kind begins with ``UNBILLED``.
"""

from __future__ import annotations

from typing import Final, Literal

from girginosvm.features.access.quota.records import Resource
from girginosvm.state.records import Database, Record

Kind = Literal["vm", "disk", "backup", "vpc"]
UNBILLED: Final = "unbilled "
IS_BILLED: Final = f"kind NOT GLOB '{UNBILLED}*'"
OPEN_MS: Final = 253_402_300_800_000  # the end of an interval that has not ended
# Two columns for a query of the intervals ``u``.
_OF_INTERVAL: Final = "FROM usage_device d WHERE d.object = u.object AND d.from_ms = u.from_ms"
DEVICES: Final = f"ifnull((SELECT devices {_OF_INTERVAL}), 0) AS devices"
DEVICE_MAPPINGS: Final = f"ifnull((SELECT mappings {_OF_INTERVAL}), '') AS device_mappings"


class Use(Record, frozen=True, kw_only=True):
    """What one object uses, and whom it belongs to. ``name`` is that of its VM, or of the VPC."""

    kind: str  # a ``Kind``, perhaps after ``UNBILLED``
    object: str
    name: str
    project: str
    customer: str  # an ID, or empty
    external_id: str = ""
    plan: str = ""
    running: bool = False
    vcpu: int = 0
    memory_bytes: int = 0
    disk_bytes: int = 0
    addresses: int = 0
    snapshots: int = 0
    snapshot_bytes: int = 0
    backup_bytes: int = 0
    device_mappings: str = ""  # a name for each host device, with blanks between them; in ``usage_device``

    @property
    def is_billed(self) -> bool:
        """Whether the lists of usage have it."""
        return not self.kind.startswith(UNBILLED)

    def amounts(self) -> dict[Resource, int]:
        """Return what counts towards the quotas. The feature ``passthrough`` counts host devices for them."""
        kind = self.kind.removeprefix(UNBILLED)
        return {
            "vms": int(kind == "vm"),
            "vcpu": self.vcpu,
            "memory": self.memory_bytes,
            "disk": self.disk_bytes + self.snapshot_bytes,
            "addresses": self.addresses,
            "snapshots": self.snapshots,
            "backups": int(kind == "backup"),
            "vpcs": int(kind == "vpc"),
        }


_DISKS: Final = "(SELECT ifnull(sum(size_bytes), 0) FROM vm_disk WHERE vm = vm.id)"
_FIRST_DISK: Final = "(SELECT ifnull(sum(size_bytes), 0) FROM vm_disk WHERE vm = vm.id AND n = 0)"
# A rebuild keeps the old disk for the snapshots inside it.
_KEEPS_FIRST_DISK: Final = """(t.kind = 'vm.rebuild' AND EXISTS (SELECT 1 FROM snapshot p WHERE p.vm = vm.id
  AND p.created_index >= ifnull(t.task ->> 'owned_since', 0)
  AND p.id NOT IN (SELECT snapshot FROM snapshot_volume WHERE vm = vm.id AND n = 0)))"""
# A restore that leaves some disks alone also keeps the snapshots, and with them the old disks that have some inside.
_REPLACED_DISKS: Final = f"""iif(t.task ->> 'kept' IS NULL OR t.task ->> 'copies_kept', {_DISKS},
  (SELECT ifnull(sum(size_bytes), 0) FROM vm_disk d WHERE vm = vm.id
    AND n NOT IN (SELECT value FROM json_each(t.task, '$.kept')) AND NOT EXISTS (SELECT 1 FROM snapshot p
      WHERE p.vm = d.vm AND p.id NOT IN (SELECT snapshot FROM snapshot_volume v WHERE v.vm = d.vm AND v.n = d.n))))"""
# New disks of a rebuild, of a replicated VM and of a restore in place. With ``purge`` they replace the old ones.
_COMING_DISKS: Final = f"""max(0, iif(t.kind IS 'vm.rebuild', t.task ->> 'size_bytes', 0)
  + (SELECT ifnull(sum(booked_bytes), 0) FROM disk_change WHERE vm = vm.id AND node = vm.node
    AND step IN ('create', 'creating', 'created', 'attach', 'attached', 'extend', 'extended'))
  + (SELECT ifnull(sum(size_bytes), 0) FROM restore_disk WHERE vm = vm.id)
  - iif(t.task ->> 'purge' AND NOT {_KEEPS_FIRST_DISK},
    iif(t.kind = 'vm.restore-in-place', {_REPLACED_DISKS}, {_FIRST_DISK}), 0))"""
# The snapshot of a schedule that has all it keeps replaces the oldest one.
_COMING_SNAPSHOT: Final = """(t.kind IS 'vm.snapshot' AND (t.task ->> 'keep' = 0
  OR t.task ->> 'keep' > (SELECT count(*) FROM snapshot WHERE vm = vm.id AND schedule = t.task ->> 'schedule')))"""
_COMING_SNAPSHOT_BYTES: Final = f"{_DISKS} + iif(t.task ->> 'memory_path' = '', 0, vm.memory_bytes)"
# Not public: 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16 and 100.64.0.0/10.
_PUBLIC_ADDRESSES: Final = """(SELECT count(*) FROM lease JOIN network n ON n.id = lease.network
  WHERE lease.vm = vm.id AND n.kind IN ('bridge', 'routed')
  AND address >> 24 <> 0x0a AND address >> 20 <> 0xac1 AND address >> 16 <> 0xc0a8 AND address >> 22 <> 0x191)"""
# The acceptance test records its objects in the log entry that creates them, and forgets them when they are gone.
_OF_SELFTEST: Final = "(SELECT id FROM selftest_object)"
# A guest keeps its former size until it reboots (``vm_surplus``). The size of a snapshot is known only when it is made,
# so until then it counts with the most that it can take.
_VMS: Final = f"""SELECT vm.id AS object, vm.name, vm.project, vm.external_id,
  ifnull((SELECT options ->> 'plan' FROM vm_option WHERE vm = vm.id), '') AS plan,
  EXISTS (SELECT 1 FROM vm_found WHERE vm = vm.id AND state IN ('running', 'paused')) AS running,
  vm.vcpu + ifnull(s.vcpu, 0) AS vcpu, vm.memory_bytes + ifnull(s.memory_bytes, 0) AS memory_bytes,
  {_DISKS} + {_COMING_DISKS} AS disk_bytes, {_PUBLIC_ADDRESSES} AS addresses,
  (SELECT count(*) FROM snapshot WHERE vm = vm.id) + {_COMING_SNAPSHOT} AS snapshots,
  (SELECT ifnull(sum(booked_bytes), 0) FROM snapshot WHERE vm = vm.id)
    + (SELECT ifnull(sum(reserved_bytes), 0) FROM snapshot_volume WHERE vm = vm.id)
    + iif({_COMING_SNAPSHOT}, {_COMING_SNAPSHOT_BYTES}, 0) AS snapshot_bytes
  FROM usage_change c CROSS JOIN vm ON vm.id = c.object
  LEFT JOIN vm_surplus s ON s.vm = vm.id LEFT JOIN vm_task t ON t.vm = vm.id
  WHERE c.kind = 'vm' AND vm.doomed <> 'purge' AND t.kind IS NOT 'vm.restore-test' AND vm.id NOT IN {_OF_SELFTEST}"""
# The part of these snapshots that the VM's customer does not see: those from before the log index ?2.
HIDDEN_SNAPSHOTS: Final = f"""WITH hidden AS (
    SELECT id, booked_bytes FROM snapshot WHERE vm = ?1 AND created_index < ?2)
  SELECT (SELECT count(*) FROM hidden) + ({_COMING_SNAPSHOT} AND t.task ->> 'is_hidden' IS 1) AS snapshots,
  (SELECT ifnull(sum(booked_bytes), 0) FROM hidden)
    + (SELECT ifnull(sum(reserved_bytes), 0) FROM snapshot_volume WHERE vm = ?1 AND snapshot IN (SELECT id FROM hidden))
    + iif({_COMING_SNAPSHOT} AND t.task ->> 'is_hidden', {_COMING_SNAPSHOT_BYTES}, 0) AS snapshot_bytes
  FROM vm LEFT JOIN vm_task t ON t.vm = vm.id WHERE vm.id = ?1"""
_RETAINED_DISKS: Final = """SELECT id AS object, vm_name AS name, project, size_bytes AS disk_bytes
  FROM usage_change c CROSS JOIN disk_kept ON id = c.object WHERE c.kind = 'disk' AND NOT deleting
  AND id NOT IN (SELECT id FROM recovered_disk)"""
# A run has the ID of the backup that it makes. Policies are the operator's, and limit the number of their backups.
_BACKUPS: Final = f"""SELECT id AS object, vm_name AS name, project, size_bytes AS backup_bytes
  FROM usage_change c CROSS JOIN vm_backup ON id = c.object WHERE c.kind = 'backup' AND policy = '' AND deleter = ''
  AND vm NOT IN {_OF_SELFTEST} AND id NOT IN (SELECT id FROM backup_place)
  UNION ALL SELECT r.id, vm.name, vm.project, 0
  FROM usage_change c CROSS JOIN backup_run r ON r.id = c.object JOIN vm ON vm.id = r.vm
  WHERE c.kind = 'backup' AND policy = '' AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE id = r.id)
  AND r.vm NOT IN {_OF_SELFTEST}"""
_VPCS: Final = f"""SELECT id AS object, name, project FROM usage_change c CROSS JOIN network n ON id = c.object
  WHERE c.kind = 'vpc' AND n.kind = 'vpc' AND n.id NOT IN {_OF_SELFTEST}"""
QUERIES: Final = {
    kind: f"SELECT '{kind}' AS kind, *, ifnull((SELECT customer FROM project WHERE name = o.project), '') AS customer "
    f"FROM ({sql}) o ORDER BY object"
    for kind, sql in (("vm", _VMS), ("disk", _RETAINED_DISKS), ("backup", _BACKUPS), ("vpc", _VPCS))
}


def measure_changed(db: Database) -> dict[str, Use]:
    """Return the use of the objects in ``usage_change``, by their IDs. One that no longer counts is left out."""
    kinds = db.column("SELECT DISTINCT kind FROM usage_change ORDER BY kind")
    return {use.object: use for kind in kinds for use in db.load(Use, QUERIES[kind])}
