"""Loses the cluster of a VM on Ceph or NFS. Its old hosts stay on, and new hardware takes their names.

The old hosts never reach the new cluster, and the administrator has cut them off from the network of the guests. But
they may reach the storage again at any time, so only the fence keeps their guests from the disk.
"""

from __future__ import annotations

from girginosvm import __version__
from girginosvm.daemon.raft_process.restore import rows_in_entries
from girginosvm.features.administration.cluster.commands import RecordRecovery
from girginosvm.features.administration.join.admission import AdmitMember
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.recovery.lost_vms import describe_all
from girginosvm.features.cluster.membership.join_tokens import RecordJoinToken
from girginosvm.features.cluster.membership.votes import ReportVoters
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.shared_pool.commands import StorePoolClaim
from girginosvm.features.storage.shared_pool.records import FoundClient
from girginosvm.features.storage.shared_pool.service import get_shared_pool
from girginosvm.features.storage.shared_pool.survey import unknown_among
from girginosvm.hypervisor.fake.processors import PROCESSOR
from girginosvm.hypervisor.fake.shared_storage.servers import FENCE_S
from tests.simulation.failover.shared_cluster import SharedCluster
from tests.simulation.failover.simulated_node import SimulatedNode
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, add_member
from tests.support.node_records import add_pool
from tests.support.processor_records import report_processors


class DisasterCluster(SharedCluster):
    """``lost`` has the nodes that are no members any more. Their guests still write whenever the storage lets them."""

    def __init__(self, directory, seed):
        self.lost = []
        super().__init__(directory, seed)
        self._new_ids = (digit * 8 + FIRST[8:] for digit in "6789")

    @property
    def members(self):
        return [node for node in self.nodes if node not in self.lost]

    def reaches_leader(self, node):
        if not self.lost:
            return super().reaches_leader(node)
        present = [each for each in self.members if each.is_on and each.id not in self.cuts]
        return node in present and len(present) > len(self.members) / 2

    def guests(self, vm):
        return [node for node in super().guests(vm) if node not in self.lost]

    def is_recorded(self, node, client):
        return node in self.lost or super().is_recorded(node, client)

    def _has_two_proxies(self, vm):
        return not self.lost and super()._has_two_proxies(vm)

    async def _lose(self, nodes):
        """Their proposals that are on their way still reach the old log."""
        self.on_step = lambda: None
        for node in nodes:
            self.cut(node, "raft", "peers")
            node.reaches_guest_network = False
        await self.wait_until(lambda: all(commit.done() for commit in self._commits))
        self.lost, self.witnesses = list(nodes), ()
        self._members = {node.id: dict(self.hosts)[node.id] for node in self.members}

    async def recover(self, survivor):
        """Continue on one node, with its database."""
        await self._lose([node for node in self.nodes if node is not survivor])
        fields = {"recovery": "r", "gone": (), "last_index": 1, "last_term": 1, "proof": "a test"}
        self.run(RecordRecovery(member=survivor.id, **fields), survivor.id)
        self.run(ReportVoters(voters=(survivor.id,)), survivor.id)

    async def restore(self, archive, name):
        """Continue on new hardware with this name, from the log up to the time of an archive."""
        await self._lose(self.nodes)
        engine, member = Engine(), next(self._new_ids)
        for entry in archive[len(engine.log) :]:
            engine._apply(entry)
            next(engine._numbers)
        self.engine.close()
        self.engine, rows = engine, describe_all(engine.reader)
        times = {"backup_at_ms": archive[-1].timestamp_ms, "backup_index": len(archive)}
        for command in (
            RestoreCluster(member=member, name=name, restore="r", backup="b", **times),
            *rows_in_entries(rows),
        ):
            self.run(command, member)
        self._start_host(member, name)

    def join_new_host(self, name):
        """Let new hardware with this name join. Raises the problem with which the cluster refuses it."""
        member, through = next(self._new_ids), self.members[0].id
        addresses = {"address": f"192.0.2.{member[0]}:1995", "api": f"192.0.2.{member[0]}:1996"}
        self.run(RecordJoinToken(token_hash=member[0] * 64), through)
        release = {"release": __version__, "level": REGISTRY.level}
        self.run(AdmitMember(token_hash=member[0] * 64, member=member, name=name, **addresses, **release), through)
        self._start_host(member, name)

    def _start_host(self, member, name):
        add_member(self.engine, member, name)
        add_pool(self.engine, member)
        report_processors(self.engine, **{member: PROCESSOR})
        node = SimulatedNode(self, member, self.directory / f"new-{name}")
        self.nodes = (*self.nodes, node)
        self._members[member], self._contact_s[member] = name, self.now_s
        self.run(ReportVoters(voters=tuple(sorted(self._members))), member)
        node.catch_up()
        node.start()

    def try_claim(self):
        """Do what `storage pool claim` does, whose trial needs requests between nodes. Returns whether it succeeds."""
        pool, own = get_shared_pool(self.engine.reader, self.pool), self.members[0]
        with own.shared_pools.edit() as servers:
            found = []
            for disk in self.storage.section("volumes"):
                if pool.kind.fence == "lock":
                    found += [FoundClient(path=disk, address="")] * servers.is_locked(own.shared_pools.address, disk)
                    continue
                for address in sorted({*servers.watchers(disk), servers.locks.get(disk, "")} - {""}):
                    found.append(FoundClient(path=disk, address=address, is_connected=servers.watches(address)))
            unknown = unknown_among(self.engine.reader, pool, found)
            if any(client.is_connected for client in unknown):
                return False
            for client in unknown:
                servers.block([client.address], FENCE_S)
                del servers.locks[client.path]
        self.run(StorePoolClaim(pool=self.pool, revision=pool.revision), own.id)
        return True

    def close(self):
        """Close what the simulation does not know."""
        for part in (self.engine, *self.nodes[len(self.hosts) :]):
            part.close()
