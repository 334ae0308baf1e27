"""Tables of the records that say that a VM was deleted, or that it has returned since (ADR 0129).

``vm_fate`` has the last of these two events for each VM of this cluster. ``undone_by`` is the ``created_index`` of a VM
that has returned after a deletion: if its restore is given up, the deletion counts again.

``vm_record`` has the records that this cluster has written or found at destinations, and ``vm_record_due`` those that
it still has to write. In both, ``node`` is empty unless each node has a directory of its own, and ``key`` is the
recovery key that signs the record. The triggers make a record due wherever its VM has, or gets, a backup.
"""

from typing import Final

from girginosvm.core.registry import Backfill, SchemaChange

# The backups of the VM ``new.vm``. Deleted ones count, since the scan of another cluster finds their files.
_BACKUPS: Final = """SELECT destination, node, key, cluster FROM vm_backup WHERE vm = new.vm
    UNION SELECT destination, listed_row ->> 'node', key, listed_row ->> 'cluster' FROM deleted_backup WHERE vm = new.vm
    UNION SELECT destination, node, key, cluster FROM vm_record WHERE vm = new.vm"""
_NEW_BACKUP: Final = "SELECT new.destination AS destination, new.node AS node, new.key AS key, new.cluster AS cluster"
_IS_DELETED: Final = """EXISTS (SELECT 1 FROM vm_fate f WHERE vm = new.vm AND is_deleted
  AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE vm = new.vm AND taken_at_ms > f.at_ms))"""
_PRESENT_LINE: Final = "ifnull((SELECT restored_at_ms / 1000 FROM cluster_restore), 0)"
_REQUEST: Final = """FROM operation WHERE subject_id = old.id AND kind = 'vm.destroy'
    AND created_index > old.created_index AND generation = old.generation"""
# A VM that an archive has as being deleted is missing, and not deleted: a user may have taken the request back.
_MISSING: Final = "(SELECT vm FROM expected_vm WHERE state = 'missing')"


def _make_due(backups: str) -> str:
    """A cluster speaks only for its own backups, and for those of the nodes that have joined it."""
    return f"""INSERT INTO vm_record_due SELECT DISTINCT * FROM (
    SELECT d.id AS destination, iif(d.kind = 'local' AND d.settings ->> 'shared' IS NOT 1, b.node, '') AS node,
      new.vm, b.key FROM ({backups}) b JOIN destination d ON d.id = b.destination JOIN backup_key k ON k.id = b.key
    WHERE k.origin = 'joined' OR instr((SELECT incarnation FROM machine_state) || '-r', b.cluster || '-r') = 1
  ) place WHERE NOT EXISTS (SELECT 1 FROM vm_record r JOIN vm_fate USING (vm, at_ms, is_deleted)
    WHERE r.vm = new.vm AND (r.destination, r.node, r.key) = (place.destination, place.node, place.key))
  ON CONFLICT DO NOTHING;"""


def _after_all(vm: str, time_ms: str) -> str:
    """Clocks differ, and an event must follow all that is known of its VM."""
    tables = ("vm_fate", "at_ms"), ("vm_record", "at_ms"), ("vm_backup", "taken_at_ms")
    earlier = (f"(SELECT ifnull(max({column}), 0) + 1 FROM {table} WHERE vm = {vm})" for table, column in tables)
    return f"max({time_ms},\n    " + ",\n    ".join(earlier) + ")"


def _earlier_deletions(rows: str) -> str:
    return f"""INSERT INTO vm_fate SELECT vm, at_ms, 1, (SELECT ifnull(max(line_s), 0) FROM
  (SELECT line_s FROM line_ancestor UNION SELECT {_PRESENT_LINE}) WHERE 1000 * line_s <= at_ms), 0 FROM ({rows}) b
WHERE at_ms > 0 AND vm NOT IN (SELECT id FROM vm) AND vm NOT IN {_MISSING}
  AND NOT EXISTS (SELECT 1 FROM lost_settings s WHERE s.vm = b.vm AND s.at_ms > b.at_ms)
  AND NOT EXISTS (SELECT 1 FROM vm_backup o WHERE o.vm = b.vm AND o.taken_at_ms > b.at_ms)
ON CONFLICT DO NOTHING"""


_UPDATE_FATE: Final = """ON CONFLICT DO UPDATE SET at_ms = excluded.at_ms, is_deleted = excluded.is_deleted,
    line_s = excluded.line_s, undone_by = excluded.undone_by;"""
_NOW: Final = "(SELECT at_ms FROM machine_state)"

CHANGES: Final = (
    SchemaChange(
        1,
        f"""
CREATE TABLE vm_fate (
  vm TEXT PRIMARY KEY, at_ms INTEGER NOT NULL, is_deleted INTEGER NOT NULL, line_s INTEGER NOT NULL,
  undone_by INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_record (
  destination TEXT NOT NULL, node TEXT NOT NULL, file TEXT NOT NULL, key TEXT NOT NULL, vm TEXT NOT NULL,
  cluster TEXT NOT NULL, line_s INTEGER NOT NULL, at_ms INTEGER NOT NULL, is_deleted INTEGER NOT NULL,
  PRIMARY KEY (destination, node, file)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_record_vm ON vm_record (vm);
CREATE TABLE vm_record_due (
  destination TEXT NOT NULL, node TEXT NOT NULL, vm TEXT NOT NULL, key TEXT NOT NULL,
  PRIMARY KEY (destination, node, vm, key)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER vm_fate_deleted AFTER DELETE ON vm
WHEN old.doomed <> '' AND EXISTS (SELECT 1 FROM backup_key) AND old.id NOT IN {_MISSING}
  AND NOT EXISTS (SELECT 1 FROM selftest_object WHERE id = old.id)
  AND (EXISTS (SELECT 1 {_REQUEST})
    OR EXISTS (SELECT 1 FROM vm_fate WHERE vm = old.id AND undone_by = old.created_index)) BEGIN
  INSERT INTO vm_fate
  VALUES (old.id, {_after_all("old.id", f"{_NOW}, (SELECT ifnull(max(finished_at_ms), 0) {_REQUEST})")},
    1, {_PRESENT_LINE}, 0)
  {_UPDATE_FATE}
END;
CREATE TRIGGER vm_fate_returned AFTER INSERT ON vm
WHEN EXISTS (SELECT 1 FROM vm_fate WHERE vm = new.id AND is_deleted)
  OR EXISTS (SELECT 1 FROM vm_record WHERE vm = new.id AND is_deleted) BEGIN
  INSERT INTO vm_fate VALUES (new.id, {_after_all("new.id", _NOW)}, 0, {_PRESENT_LINE},
    new.created_index * EXISTS (SELECT 1 FROM vm_fate f WHERE vm = new.id AND is_deleted
      AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE vm = new.id AND taken_at_ms > f.at_ms)))
  {_UPDATE_FATE}
END;
CREATE TRIGGER vm_fate_added AFTER INSERT ON vm_fate BEGIN
  {_make_due(_BACKUPS)}
END;
CREATE TRIGGER vm_fate_changed AFTER UPDATE ON vm_fate BEGIN
  {_make_due(_BACKUPS)}
END;
CREATE TRIGGER deleted_vm_got_backup AFTER INSERT ON vm_backup WHEN {_IS_DELETED} BEGIN
  {_make_due(_NEW_BACKUP)}
END;
CREATE TRIGGER deleted_vm_got_node AFTER UPDATE OF node ON vm_backup WHEN {_IS_DELETED} BEGIN
  {_make_due(_NEW_BACKUP)}
END;
""",
        level=5,
        backfill=Backfill(
            "vm_backup",
            "id",
            _earlier_deletions("SELECT vm, vm_deleted_at_ms AS at_ms FROM vm_backup WHERE id BETWEEN ?1 AND ?2"),
        ),
    ),
    SchemaChange(
        2,
        "CREATE INDEX vm_record_due_vm ON vm_record_due (vm);",
        level=5,
        backfill=Backfill(
            "deleted_backup",
            "id",
            _earlier_deletions(
                "SELECT vm, listed_row ->> 'vm_deleted_at_ms' AS at_ms FROM deleted_backup "
                "WHERE id BETWEEN ?1 AND ?2 AND kind = 'vm'"
            ),
        ),
    ),
)
