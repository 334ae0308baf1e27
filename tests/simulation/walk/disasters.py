"""A random walk that ends in a disaster: the center is restored from an older archive, or recovered on one node.

Each host then returns, is off for good, or is cut off with its guests running. New hardware takes the names of lost
hosts, and the administrator follows the manual. At last the hosts that were cut off reach the storage again.
"""

from __future__ import annotations

import contextlib
from typing import NamedTuple
from unittest.mock import patch

from girginosvm.core.errors import Conflict
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.storage.pool.records import is_shared_path
from tests.simulation.walk import join
from tests.simulation.walk.choices import NoChoice
from tests.simulation.walk.pool_requests import ask, recover, servers
from tests.simulation.walk.restore import back_up, forget_later_entries, install_host, lose_cluster, restore
from tests.simulation.walk.run import BrokenInvariant, Run
from tests.simulation.walk.shared_pools import SHARED_ACTIONS, has_shared_disks
from tests.simulation.walk.walk import Walk
from tests.simulation.walk.world import simulate

POOLS = ("ceph", "nfs")
_SILENCE_S = 35  # after which neither Ceph nor NFS waits for a host
_RELEASE_AFTER_MS = 10_000
_PURGE_AFTER_S = 100
# For these reasons, each of which `restore-all` explains, a VM may stay away although its disks are intact.
_REFUSALS = {"name-taken", "network-missing", "no-node-fits", "vm-in-use"}


class _Vm(NamedTuple):
    name: str
    node: str
    disks: dict[int, str]
    is_shared: bool


def _new_vm(c):
    c.at_most(6, "ListVms")
    fields = {"name": c.name("vm"), "image": c.image(), "node": c.node(), "pool": c.one("ceph", *POOLS)}
    return fields | {"memory_mb": 512, "disk_gb": 2}


def _attachment(c):
    disk = c.item("ListDisks", lambda disk: disk.shared and disk.id in c.checked_disks)
    return {"vm": c.vm(has_shared_disks).name, "disk": disk.id}


# They come before the usual actions of a step, which seldom give an order and take it back.
_ORDERS = {
    "CreateVm": _new_vm,
    "DestroyVm": lambda c: {"vm": c.vm(has_shared_disks).name, "force": True, "purge_after": f"{_PURGE_AFTER_S}s"},
    "AttachDisk": _attachment,
    "MigrateVm": lambda c: {"vm": c.vm(has_shared_disks).name},
    "RunVmBackup": lambda c: {"vm": c.vm(has_shared_disks).name},
    "RestoreBackup": lambda c: {"backup": c.item("ListVmBackups").id, "replace": True},
}


class Disaster(Walk):
    def __init__(self, run):
        super().__init__(run, SHARED_ACTIONS)
        self._one, self._chance = self._choices.one, self._choices.chance
        self._cut_off, self._lost = [], []  # hosts whose guests still run, and all that have not returned
        self._vms, self._contents, self._archived, self._refused = {}, {}, {}, {}
        self._late = []  # the hosts that could still join after a restore, each with what its database has
        self._attached = set()  # the VMs that have got a retained disk after the archive

    async def happen(self):
        await self.run.do("upload_image", node=self._choices.node(), name="linux")
        await self.run.do("add_destination", name="nas")
        await self._work(*["CreateVm"] * 3, self._one("DestroyVm", "DestroyVm", "MigrateVm"), "RunVmBackup")
        if self._chance(0.6):
            await self._restore_center()
        else:
            await self._recover_cluster()
        await self._let_lost_hosts_wake_up()
        violations = [*self._check_disks(), *self._check_vms(), *await self._let_late_host_join()]
        if violations := [*violations, *self.run._find_bugs()]:
            raise BrokenInvariant(violations, self.run)

    async def _work(self, *actions):
        for action in actions:
            await self._order(action)
            await self.run.settle()
        if self._chance(0.5):
            await self._step()

    async def _order(self, action):
        self._choices.begin_step()
        with contextlib.suppress(NoChoice):
            await self.run.do(action, **_ORDERS[action](self._choices))

    def _list_vms(self):
        return {
            vm.id: _Vm(vm.name, vm.node, {disk.number: disk.path for disk in vm.disks}, has_shared_disks(vm))
            for vm in self.run.cluster.vms()
        }

    def _note_what_users_want(self):
        """Note the last write on each shared disk of a VM, and on each retained one that has no time limit."""
        self._vms, cluster = self._list_vms(), self.run.cluster
        retained = cluster.engine.rows("SELECT path FROM disk_kept WHERE NOT purge_at_ms AND NOT deleting")
        paths = [*(path for vm in self._vms.values() for path in vm.disks.values()), *(r["path"] for r in retained)]
        stored = self.run.world.storage.section("volumes")
        self._contents = {path: cluster.nodes[0].host.read(path) for path in paths if path in stored}

    def _lose(self, node):
        self._lost.append(node)
        if self._chance(0.6):
            self.run._record(f"# {node.name} is cut off")
            node.stop_agent()
            node.host.shared_pools.cut()
            node.off_since_s = self.run.world.now_s
            self._cut_off.append(node)
        else:
            self.run._record(f"# {node.name} is off")
            node.lose_power()

    async def _restore_center(self):
        run = self.run
        archive, self._archived, line = back_up(run), self._list_vms(), len(run.history)
        await self._work(*(self._one("AttachDisk", "RestoreBackup", *_ORDERS) for _ in range(self._one(1, 2, 3))))
        attachments = [text for text in run.history[line:] if "'AttachDisk'" in text]
        self._attached = {id_ for id_, vm in self._list_vms().items() if any(f"'{vm.name}'" in t for t in attachments)}
        self._note_what_users_want()
        hosts, returning = lose_cluster(run), []
        for node, exported in hosts.values():
            if self._chance(0.3):
                returning.append((node, exported))
            else:
                self._lose(node)
        for node in self._lost:
            if self._chance(0.6) or not returning:
                returning.append(await install_host(run, node.name))
        self._choices.random.shuffle(returning)
        run._record(f"# restore on {returning[0][0].name}")
        await restore(run, archive, *returning[0])
        for node, exported in returning[1:]:
            await self._join(node, exported)
        await run.do("wait", seconds=_SILENCE_S)
        if self._chance():
            self._remove_lost_nodes()
        await self._claim_pools()
        with contextlib.suppress(NoChoice):  # an urgent VM
            await run.do("RestoreBackup", backup=self._choices.item("ListVmBackups").id, start=True)
        await self._restore_vms()
        await run.do("ConfirmRestore", confirm=True)
        self._late = [hosts[node.name] for node in self._cut_off if hosts[node.name][0] is node]

    async def _recover_cluster(self):
        run = self.run
        survivor = run.cluster.node(self._choices.node())
        survivor.stop_agent()
        known = back_up(run)
        if self._chance():  # the others make a last change without the survivor
            await self._order("AttachDisk")
            await run.do("wait", seconds=3)
        self._note_what_users_want()
        for node in [node for node in run.cluster.nodes if node is not survivor]:
            self._lose(node)
        run._record(f"# recover on {survivor.name}")
        forget_later_entries(run, known, survivor)
        self._vms = self._archived = self._list_vms()
        recover(run, survivor)
        survivor.start()
        await run.do("wait", seconds=_SILENCE_S)
        if self._chance(0.2):
            self._remove_lost_nodes()
        await self._claim_pools()
        for node in self._lost:
            if self._chance(0.75):
                await run.do("RecoverNode", node=node.name, live=False)
                await run.do("wait", seconds=5)
            if run.cluster.engine.rows("SELECT 1 FROM vm WHERE node = ?", node.id):
                run.cluster.engine.run(RemoveMember(member=node.id, lost=True))
            await self._join(*await install_host(run, node.name))
        await self._restore_vms()

    async def _join(self, node, exported):
        self.run._record(f"# {node.name} joins")
        try:
            await join.join(self.run.world, node, self.run.cluster, exported)
        except Conflict as conflict:  # a network or pool of the archive differs from that of the host
            self.run._record(f"# refused: {conflict.detail}")
            self._lose(node)
        await self.run.do("wait", seconds=3)

    def _remove_lost_nodes(self):
        for row in self.run.cluster.engine.rows("SELECT id, node.name FROM node JOIN member_gone USING (id)"):
            self.run._record(f"# {row['name']} is removed")
            self.run.cluster.engine.run(RemoveMember(member=row["id"], lost=True))

    async def _claim_pools(self):
        present = {pool.name for pool in self.run.cluster.list("ListPools")}  # the walk may have removed one
        for pool in (pool for pool in POOLS if pool in present):
            await ask(self.run, "ClaimPool", pool)
        await self.run.do("wait", seconds=8)

    async def _restore_vms(self):
        sql = "SELECT batch, vm, problem_code FROM batch_result WHERE problem_code <> '' ORDER BY finished_at_ms"
        earlier = {row["batch"] for row in self.run.cluster.engine.rows(sql)}
        if await self.run.do("RestoreVms", start=True) == "":
            await self.run.do("wait", seconds=10)
            rows = [row for row in self.run.cluster.engine.rows(sql) if row["batch"] not in earlier]
            self._refused = {row["vm"]: row["problem_code"] for row in rows}

    async def _let_lost_hosts_wake_up(self):
        """Each old guest tries to write, once all time limits are over."""
        await self.run.do("wait", seconds=_PURGE_AFTER_S - _SILENCE_S)
        in_use = {path for vm in self._list_vms().values() for path in vm.disks.values()}
        for node in self._cut_off:
            node.host.shared_pools.cut(is_cut=False)
            for vm in node.host.running_vms():
                for path in (disk.path for disk in node.host.guest(vm).disks if is_shared_path(disk.path)):
                    with contextlib.suppress(OSError):
                        if path in in_use:
                            node.host.shared_pools.write(vm, path, f"from the old guest on {node.name}")

    async def _let_late_host_join(self):
        """Returns the violations. The memory of its guests does not fit the disks that other guests have used since."""
        names = {node.name for node in self.run.cluster.nodes}
        late = [(node, exported) for node, exported in self._late if node.name not in names]
        if not late:
            return []
        node, exported = self._one(*late)
        used = [vm for vm in self.run.cluster.vms() if vm.state == "running" and has_shared_disks(vm)]
        for vm in used:
            await self.run.do("StopVm", vm=vm.id, force=True)
        await self.run.do("wait", seconds=3)
        await self._join(node, exported)
        return [
            f"second guest: {vm.name} is back with its old one"
            for vm in used
            if self.run.find_vm(vm.id).node == node.name
        ]

    def _check_disks(self):
        stored, host = self.run.world.storage.section("volumes"), self.run.cluster.nodes[0].host
        for path, content in self._contents.items():
            if path not in stored:
                yield f"deleted: {path}, which a VM or a user still wants"
            elif (found := host.read(path)) != content:
                yield f"second guest: {path} has {found!r} instead of {content!r}"

    def _check_vms(self):
        """A VM on shared pools is back with the disks that it has used last. See "Limits" in disaster-recovery.md."""
        present = self._list_vms()
        for id_, vm in self._vms.items():
            if len([node for node in self.run.cluster.nodes if id_ in node.host.running_vms()]) > 1:
                yield f"second guest: {vm.name} runs twice"
            if not vm.is_shared or id_ in self._attached:
                continue
            if id_ in present and not vm.disks.items() <= present[id_].disks.items():
                yield f"lost writes: {vm.name} has {present[id_].disks} instead of {vm.disks}"
            is_unchanged = id_ in self._archived and self._archived[id_].disks == vm.disks
            has_failed = id_ not in present or id_ in self._refused
            if is_unchanged and has_failed and self._refused.get(id_) not in _REFUSALS:
                yield f"lost VM: {vm.name} is not back: {self._refused.get(id_)}"


def walk_into_disaster(seed):
    """Take the walk of a seed, and return its ``Run``. Raises BrokenInvariant."""

    async def scenario(world):
        run = await Run.start(world, node_count=3)
        await run.do("add_shared_pools")
        with servers(run) as fake:
            fake.lease_s = _SILENCE_S - 5
        await run.settle()
        await Disaster(run).happen()
        return run

    with (
        patch("girginosvm.features.cluster.node.placement.REPORT_TIMEOUT_MS", 10**9),  # nodes send no heartbeats
        patch("girginosvm.features.replication.shared_disks.client_reconciler.RELEASE_AFTER_MS", _RELEASE_AFTER_MS),
    ):
        return simulate(scenario, seed)
