"""Stores the replicated disks that a VM brings into the cluster with its node. It then has this one copy.

The cluster may still have their rows, if another node has not yet given up its copy from before the node was lost.
"""

from girginosvm.core.errors import Invalid
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.protection import service as protections
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx


def store_set(tx: Tx, row: Row) -> None:
    """Store a row of ``replica_set``, without what was decided about the other copy."""
    if not tx.one("SELECT 1 FROM replica_set WHERE vm = ?", (row["vm"],)):
        tx.insert("replica_set", **row)
    protections.forget_protection(tx, row["vm"])
    tx.execute("UPDATE replica_set SET discards = '', forced = '' WHERE vm = ?", (row["vm"],))


def store_disk(tx: Tx, row: Row) -> None:
    """Store a row of ``replica_disk``. That fails if another VM has, or is getting, a disk with its device number."""
    if tx.one(
        "SELECT 1 FROM replica_disk WHERE minor = ?1 AND vm <> ?2 UNION ALL SELECT 1 FROM disk_change WHERE minor = ?1 "
        "AND vm <> ?2 AND step IN ('create', 'creating', 'created', 'attach', 'attached') LIMIT 1",
        (row["minor"], row["vm"]),
    ):
        raise Invalid("body-invalid", phrase("a disk of another VM has the device number {minor}", minor=row["minor"]))
    key = (row["vm"], row["minor"], row["backing"])
    if not tx.one("SELECT 1 FROM replica_disk WHERE vm = ? AND minor = ? AND backing = ?", key):
        tx.insert("replica_disk", **row)
