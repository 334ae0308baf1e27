"""Plays the entries with which nodes claim a LUN, are admitted to it, and fence each other."""

from __future__ import annotations

from girginosvm.features.replication.lun_access import records
from girginosvm.features.replication.lun_access.admission_commands import (
    BeginAdmission,
    BeginLunClaim,
    ConfirmAdmission,
    ReportLunClaimed,
)
from girginosvm.features.replication.lun_access.fence_commands import ReportLunFence
from girginosvm.features.replication.lun_access.volume_commands import RecordVolumes, TakeTurn
from girginosvm.features.replication.shared_disks.node_keys import node_keys
from girginosvm.features.storage.shared_pool.service import get_shared_pool


class LunEntries:
    """Each method is an entry of the node that it gets, about one pool."""

    def __init__(self, engine, pool):
        self.engine, self.id = engine, pool

    def send(self, kind, node, **fields):
        return self.engine.run(kind(node=node, pool=self.id, **fields), node=node)

    @property
    def row(self):
        return get_shared_pool(self.engine.reader, self.id)

    def key(self, node):
        return records.key_for(self.engine.reader, self.id, node)

    def admission(self, node):
        """The address of the node's last admission, whatever its state."""
        row = records.own_key(self.engine.reader, self.id, node)
        return row.address if row else ""

    def claim(self, node, keys=()):
        assert self.send(BeginLunClaim, node, revision=self.row.revision, keys=tuple(keys))["accepted"]
        assert self.send(ReportLunClaimed, node, revision=self.row.revision)["accepted"]

    def begin(self, node, **fields):
        return self.send(BeginAdmission, node, **{"previous": self.admission(node)} | fields)["result"]

    def confirm(self, node, admission=""):
        self.send(ConfirmAdmission, node, admission=admission or self.admission(node))

    def admit(self, node, **fields):
        assert self.begin(node, **fields) == "begun"
        self.confirm(node)

    def record(self, node, *paths, **fields):
        return self.send(RecordVolumes, node, **{"admission": self.admission(node), "paths": paths} | fields)[
            "accepted"
        ]

    def take_turn(self, node):
        return self.send(TakeTurn, node, admission=self.admission(node))["number"]

    def report_fence(self, node, **fields):
        """Report on all admissions whose fence has begun."""
        fencing = tuple(row.address for row in node_keys(self.engine.reader, self.id) if row.state == "fencing")
        self.send(ReportLunFence, node, **{"admissions": fencing} | fields)

    def states(self):
        return {row.node: row.state for row in node_keys(self.engine.reader, self.id)}

    def holders(self, path):
        return {row.node for row in records.rows_for(self.engine.reader, [path])}
