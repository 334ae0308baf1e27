"""Keeps a VM that is created from a backup from inheriting access that its owner must not have or give."""

from __future__ import annotations

from girginosvm.features.vm_backup.records import StoredBackup
from girginosvm.state.records import Database


def may_inherit_login(db: Database, backup: StoredBackup, project: str) -> bool:
    """Return whether a new VM in this project gets the SSH keys and the user-data of a backup.

    It does not if the project of the backup has changed hands since, or if the VM has left that project's customer.
    """
    source = db.one("SELECT customer, customer_since_index FROM project WHERE name = ?", (backup.project,))
    if source is None:
        return True
    customer = db.value("SELECT customer FROM project WHERE name = ?", (project,))
    return source["customer_since_index"] <= backup.created_index and source["customer"] in (None, customer)
