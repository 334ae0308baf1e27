"""Three nodes and two witnesses in virtual time, with guests that count on a disk on Ceph or NFS."""

from __future__ import annotations

from unittest.mock import patch

from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.ha.failover.policy_commands import ArmHa
from girginosvm.features.ha.planned_move.lost_devices_reconciler import LostDeviceReconciler
from girginosvm.features.ha.shared_standby.reconciler import StandbyReconciler
from girginosvm.features.replication.protection.service import standby_node
from girginosvm.features.replication.shared_disks.client_reconciler import ClientReconciler
from girginosvm.features.replication.shared_disks.reconciler import SharedProtectionReconciler
from girginosvm.features.storage.shared_pool.reconciler import SharedPoolReconciler
from tests.simulation.failover import simulated_cluster
from tests.simulation.failover.faults import repair
from tests.simulation.failover.storage_faults import repair_probes
from tests.support.feature_engine import NODE
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.shared_pools import CEPH, NFS, pool_command, report_shared_pool

SPARE, FIFTH = (digit * 8 + FIRST[8:] for digit in "45")
KINDS = ("ceph", "nfs")
NFS_LEASE_S = 40  # longer than every wait of the product, as the usual 90 s are


class SharedCluster(simulated_cluster.SimulatedCluster):
    """The cut ``ID peers`` separates a node from the other two, and ``ID storage`` from the pool.

    Each guest that runs writes, also without its network. It reads its counter once, and then trusts its memory as a
    file system does. Guests on the nodes in ``idle`` write nothing.
    """

    hosts = ((FIRST, "first"), (SECOND, "second"), (SPARE, "spare"))
    witnesses = ((THIRD, "third"), (FIFTH, "fifth"))
    further_reconcilers = (
        *(SharedPoolReconciler, ClientReconciler, SharedProtectionReconciler, StandbyReconciler),
        LostDeviceReconciler,
    )

    def __init__(self, directory, seed):
        super().__init__(directory, seed)
        self.seed, self.spare = seed, self.nodes[2]
        self.pool = self.pool_path = ""
        self.idle, self.refused, self.writer = set(), set(), {}  # ``writer``: the node of each VM's last write
        self._memory = {}  # the counter of each guest, by its client

    async def add_pool(self, kind):
        self.change_storage(lease_s=NFS_LEASE_S)
        self.pool = self.run(pool_command(kind, CEPH if kind == "ceph" else NFS))["pool"]
        self.pool_path = self.value("SELECT path FROM pool WHERE id = ?", self.pool)
        for node in (NODE, THIRD, FIFTH):
            report_shared_pool(self.engine, self.pool, node, problem="it runs no VMs")
        await self.wait_until(lambda: self.value("SELECT count(*) FROM shared_pool_node WHERE NOT lost_at_ms") == 3)

    async def create_vm(self, name="web", *, prepared=True, **fields):
        """Return the ID of a VM that writes on the first node; if it is prepared, when the second one protects it."""
        vm = await super().create_vm(name, replicated=False, pool=self.pool, **fields)
        if prepared:
            self.run(CreateReplicas(vm=vm, target=SECOND, secret="secret"))
            self.run(ArmHa())
            await self.wait_until(lambda: self.is_protected(vm) and vm in self.second.state.section("warm_standbys"))
        await self.wait_for_service(vm, self.first)
        return vm

    def change_storage(self, **fields):
        with self.first.shared_pools.edit() as servers:
            for name, value in fields.items():
                setattr(servers, name, value)

    def servers(self):
        return self.first.shared_pools.servers()

    def set_cuts(self, cuts):
        super().set_cuts(cuts)
        self._loop.cut_addresses = {f"192.0.2.{node.id[0]}" for node in self.nodes if self.is_cut(f"{node.id} peers")}
        for node in self.nodes:
            node.shared_pools.cut(is_cut=self.is_cut(f"{node.id} storage"))

    def cut(self, node, *links):
        """Cut a node off from ``raft``, its ``peers`` or the ``storage``; by default from all."""
        names = (node.id if link == "raft" else f"{node.id} {link}" for link in links or ("raft", "peers", "storage"))
        self.set_cuts({*self.cuts, *names})

    def stop_guests(self, node, *, is_stopped=True):
        """Send SIGSTOP or SIGCONT to each QEMU of a node."""
        for vm, record in node.state.section("domains").items():
            if record["live"]:
                node.domains.hang(vm, is_hung=is_stopped)

    def freeze(self, node):
        """Let all programs of a host hang, while its kernel works."""
        node.agent_hangs = True
        node.kill("guard")
        self.cut(node, "raft")
        self.stop_guests(node)

    def skip_storage_time(self, seconds):
        """Let time pass for the storage alone, which is much quicker than to simulate it."""
        before = self.storage.now_s
        self.storage.now_s = lambda: before() + seconds

    def repair(self):
        repair(self)
        self.idle.clear()
        self.change_storage(down=[], full=[], monitors_are_down=False)
        for node in self.nodes:
            self.stop_guests(node, is_stopped=False)
            repair_probes(node)

    def node_of(self, vm):
        return self._node(self.value("SELECT node FROM vm WHERE id = ?", vm))

    def standby_of(self, vm):
        return self._node(standby_node(self.engine.reader, vm, self.node_of(vm).id))

    def _node(self, node_id):
        return next((node for node in self.nodes if node.id == node_id), None)

    def guests(self, vm):
        """The nodes that have a QEMU with the disks of a VM."""
        return [node for node in self.nodes if node.state.section("domains").get(vm, {}).get("live")]

    async def wait_for_service(self, vm, node, seconds=200):
        """Wait until the VM writes on this node, and has its network there. Returns the seconds."""
        began_s = self.now_s
        self.writer.pop(vm, None)
        await self.wait_until(lambda: self.writer.get(vm) is node and self.answering(vm) == [node], seconds)
        return self.now_s - began_s

    async def check_recovery(self, vm):
        """After the repair the VM has one QEMU, which writes and answers, and is protected again. It needs no user."""

        def has_recovered():
            nodes, writer = [self.node_of(vm)], self.writer.pop(vm, None)
            return (
                self.guests(vm) == self.answering(vm) == [writer] == nodes
                and self.is_idle()
                and (self.is_protected(vm) or not self.value("SELECT 1 FROM replica_set WHERE vm = ?", vm))
                and all(node in nodes or not node.answered_addresses() & self.addresses(vm) for node in self.nodes)
                and not self.value("SELECT 1 FROM disk_client WHERE state = 'fencing'")
            )

        self.repair()
        await self.run_for(1)
        await self.wait_until(has_recovered, 300)

    def migration_target(self, source, spec):
        return self._node(next(member for member, name in self.hosts if spec.target_root.endswith(name)))

    def is_migration_cut(self, source, target):
        return self.is_cut(f"{source.id} peers") or self.is_cut(f"{target.id} peers")

    def on_arrival(self, vm, source, target):
        if (client := self._client(source, vm)[1]) in self._memory:
            self._memory[self._client(target, vm)[1]] = self._memory[client]

    def describe(self):
        tables = (
            "node, power, generation FROM vm",
            "protected, epoch FROM replica_set",
            "node, removing FROM replica",
            "* FROM vm_found",
            "* FROM vm_leftover",
            "* FROM shared_takeover",
            "address, state, has_ended, problem FROM disk_client",
        )
        guests = [[(each["power"], each["reason"]) for each in n.state.section("domains").values()] for n in self.nodes]
        rows = (f"{each.rpartition(' ')[2]}: {self.engine.rows(f'SELECT {each}')}" for each in tables)
        causes = (step for step in self.steps[:-60] if " * " in step)
        return "\n".join([*causes, super().describe(), *rows, f"guests: {guests}", f"locks: {self.servers().locks}"])

    def is_recorded(self, node, client):
        return self.value("SELECT 1 FROM disk_client WHERE address = ?", client)

    def _client(self, node, vm):
        disk = node.state.section("domains")[vm]["live"]["disks"][0]["path"]
        return disk, self.servers().opened_by(node.shared_pools.address, vm)[disk]

    def _break_promise(self, what):
        self.violation = self.violation or f"{what} at {self.now_s:.2f}"

    def _run_guests(self):
        for vm in self.acknowledged:
            if len(self.answering(vm)) > 1 or self._has_two_proxies(vm):
                self._break_promise("two hosts answer")
            for node in self.nodes:
                if node.domain(vm) and node not in self.idle:
                    self._count(node, vm)

    def _count(self, node, vm):
        disk, client = self._client(node, vm)
        found = int(self.storage.section("contents").get(disk, 0))
        known = self._memory.setdefault(client, found)
        try:
            node.shared_pools.write(vm, disk, str(known + 1))
        except BlockingIOError:
            return
        except OSError:
            self.refused.add(node)
            node.domains.pause(vm, reason="ioerror")
            return
        self._check_value(vm, found)
        if known != found:
            self._break_promise("two guests write")
        if disk.startswith("rbd:") and not self.is_recorded(node, client):
            self._break_promise("a client writes that is not in the log")
        self._memory[client] = self.acknowledged[vm] = known + 1
        self.writer[vm] = node


def simulate(kind, scenario, seed=1, **fields):
    """Run ``scenario(cluster, vm)`` with a VM on this kind of pool. Afterwards the VM must recover."""

    async def run(cluster):
        await cluster.add_pool(kind)
        vm = await cluster.create_vm(**fields)
        result = await scenario(cluster, vm)
        await cluster.check_recovery(vm)
        return result

    with patch("girginosvm.features.cluster.node.placement.REPORT_TIMEOUT_MS", 10**9):  # nodes send no heartbeats
        return simulated_cluster.simulate(run, seed, SharedCluster)
