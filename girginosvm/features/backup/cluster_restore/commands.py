"""The first log entry after a restore of the center."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import Name, field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.membership import service as membership
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.ha.failover.policy import disarm_after_recovery
from girginosvm.features.replication.replica.service import free_minor
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.expected_vm import lost_settings
from girginosvm.features.vm.expected_vm import service as expected
from girginosvm.state import removals, restores
from girginosvm.state.tx import Tx

# So many replicated disks may have been added since the backup.
_MINOR_MARGIN: Final = 2000


@action(
    "POST /v1/cluster/restore",
    permission="cluster.report",
    summary="Record that the center was restored from a backup",
    audit="restore the cluster from {backup}",
    response=dict[str, bool],
    levels=(3, 5),
)
class RestoreCluster(Command, frozen=True, kw_only=True):
    """The backup decides on users and settings, and the hosts decide on VMs. So all VMs become expected ones, all other
    nodes are lost, and nothing remains that a host would have to do."""

    member: Annotated[str, field("Member ID of the node that has restored the backup.", max_length=64)]
    name: Annotated[Name, field("Name of that node.")]
    restore: Annotated[str, field("ID of this restore.", max_length=36)]
    backup: Annotated[str, field("Name of the backup.", max_length=255)]
    backup_at_ms: Annotated[int, field("When the backup was made.", ge=0)]
    backup_index: Annotated[int, field("Index of the last log entry in the backup.", ge=0)]
    former: Annotated[str, field("Member ID that the host of that node had before.", max_length=64, since=2)] = ""

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.member)
        if tx.one("SELECT 1 FROM cluster_restore WHERE id = ?", (self.restore,)):
            return {"recorded": False}
        first_minor = max(free_minor(tx), tx.value("SELECT max(minor) FROM replica_disk") or 0) + _MINOR_MARGIN
        operations.forget_running(tx)
        disarm_after_recovery(tx)
        expected.expect_all(tx)
        lost_settings.keep_for_all(tx, self.backup_at_ms)
        vms = tx.value("SELECT count(*) FROM expected_vm")
        old_nodes = tx.column("SELECT id FROM node WHERE id <> ? ORDER BY id", (self.member,))
        restores.forget_hosts(tx, old_nodes)
        self._lose_members(tx, old_nodes)
        restores.withdraw_orders(tx)
        tx.execute(
            "INSERT OR REPLACE INTO cluster_restore VALUES (1, ?, ?, ?, ?, ?, 0, ?)",
            (self.restore, tx.index, self.backup, self.backup_at_ms, tx.log_time_ms, first_minor),
        )
        text = event_text("cluster.restored", backup=self.backup, time=rfc3339(self.backup_at_ms), count=vms)
        incarnation = tx.start_new_incarnation()
        tx.event("cluster.restored", "cluster", "", text, backup_index=self.backup_index, incarnation=incarnation)
        return {"recorded": True}

    def _lose_members(self, tx: Tx, old_nodes: list[str]) -> None:
        """Keep the old nodes as lost ones, so that each host gets its settings back when it joins."""
        members = tx.column("SELECT id FROM member WHERE id <> ? ORDER BY id", (self.member,))
        for member in (*members, *old_nodes):
            membership.mark_lost(tx, member, {member: nodes.node_name(tx, member)})
            nodes.mark_unreachable(tx, member)
        if membership.membership_of(tx, self.former) == "gone":
            removals.follow_host(tx, self.former, self.member)
        if lost := membership.lost_node_named(tx, self.name):
            if membership.is_other_host(tx, self.former, lost):
                expected.forget_node_name(tx, self.name, lost)
            restores.move_settings(tx, lost, self.member)
            nodes.delete_node(tx, lost)
