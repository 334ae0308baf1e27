"""Finds the stopped VMs that the confirmation must not start, because newer disks or a guest may be elsewhere."""

from __future__ import annotations

from typing import Final, Literal

from girginosvm.features.shared import activity
from girginosvm.features.vm.placement_rule.starts import refused_starts
from girginosvm.state.records import Database

Doubt = Literal["runs-elsewhere", "older-than-backup", "copy-absent", "moving"]

_DOUBTS: Final = f"""SELECT * FROM (SELECT e.vm, CASE
  WHEN e.vm IN (SELECT id FROM vm_foreign WHERE state IN ('running', 'paused')) THEN 'runs-elsewhere'
  WHEN e.brought_generation < e.generation AND e.node_name <> ifnull(node.name, '') THEN 'older-than-backup'
  WHEN (SELECT count(*) FROM replica WHERE vm = e.vm AND NOT removing) = 1 THEN 'copy-absent'
  WHEN e.vm IN ({activity.vms_with(activity.MIGRATION)}) THEN 'moving'
  END AS doubt
  FROM expected_vm e JOIN vm ON vm.id = e.vm LEFT JOIN node ON node.id = vm.node WHERE e.is_held
) WHERE doubt IS NOT NULL ORDER BY vm"""


def find_doubts(db: Database) -> dict[str, Doubt]:
    """Return the reason for each such VM, by its ID. Only a user starts them."""
    return db.mapping(_DOUBTS)


def vms_to_resume(db: Database) -> tuple[list[str], set[str]]:
    """Return the IDs of the VMs that the confirmation starts, and of those that only a placement rule keeps off."""
    doubts = find_doubts(db)
    vms = [vm for vm in db.column("SELECT vm FROM expected_vm WHERE resumes ORDER BY vm") if vm not in doubts]
    forbidden = refused_starts(db, vms)
    return [vm for vm in vms if vm not in forbidden], forbidden
