"""Three nodes and two witnesses in virtual time, with guests that count on disks on one LUN.

Each write is checked at the moment at which it reaches the medium, whoever has sent it and however long ago.
"""

from __future__ import annotations

import asyncio
import itertools
from dataclasses import dataclass, replace
from unittest.mock import patch

from girginosvm.core.storage.shared import LunSettings
from girginosvm.features.replication.lun_access.fence_commands import FenceNode
from girginosvm.features.replication.lun_access.reconciler import LunReconciler
from girginosvm.features.replication.lun_access.records import key_for
from girginosvm.hypervisor.fake.lun.array import FakeLun
from girginosvm.hypervisor.fake.lun.group import Group
from girginosvm.hypervisor.fake.lun.link import WWID
from tests.simulation.failover import simulated_cluster
from tests.simulation.failover.shared_cluster import FIFTH, SharedCluster
from tests.support.feature_engine import NODE
from tests.support.member_records import THIRD
from tests.support.shared_pools import pool_command, report_shared_pool


@dataclass
class Guest:
    """The memory of one QEMU. It reads its disk once, and then trusts that no other writer changes it."""

    vm: str
    number: int
    seen: str  # what it has read, or what its last write has put there
    counter: int
    is_old: bool = False  # the node of the VM has booted it again since

    @property
    def next_text(self):
        return f"{self.vm} {self.number} {self.counter + 1}"


class LunCluster(SharedCluster):
    """``lun`` changes the array for all hosts, and ``node.shared_pools.lun`` the paths of one."""

    further_reconcilers = (*SharedCluster.further_reconcilers, LunReconciler)

    def __init__(self, directory, seed):
        self._guests, self._numbers = {}, itertools.count(1)  # all that have ever run, by number
        self._arrived = set()  # the numbers of those that have come by a migration
        self._disks = {}  # those that each VM has had; it counts on the first one
        super().__init__(directory, seed)
        self.lun = self.first.shared_pools.lun

    async def add_pool(self, kind="lun", **settings):
        """The LUN is as the creation of a pool leaves it: with a volume group, but without keys."""
        with self.lun.edit() as lun:
            lun.group = Group(device_bytes=lun.size_bytes)
            lun.reports_aborts = settings.get("reports_aborts", True)
            lun.abort_waits = settings.get("trust_abort", False)
        self.pool = self.run(pool_command(kind, LunSettings(wwid=WWID, **settings)))["pool"]
        self.pool_path = self.value("SELECT path FROM pool WHERE id = ?", self.pool)
        for node in (NODE, THIRD, FIFTH):
            report_shared_pool(self.engine, self.pool, node, problem="it runs no VMs")
        await self.wait_until(lambda: self.value("SELECT count(*) FROM shared_pool_node WHERE NOT lost_at_ms") == 3)

    def host_of(self, node):
        """What the kernel of a node has of the LUN."""
        return node.shared_pools.lun.attachment()

    def key_of(self, node):
        return key_for(self.engine.reader, self.pool, node.id)

    def fence_by_hand(self, node):
        self.run(FenceNode(pool=self.pool, node=node.id))

    def can_write(self, node):
        """Whether the array would take a write of this host on any path, past its gate."""
        lun = self.lun.read()
        host = lun.hosts[node.shared_pools.address]
        return any(lun.reservations.allows_write(host.nexus(port)) for port in range(len(host.paths)))

    def is_admitted(self, node):
        return self.host_of(node).gate == "open" and self.can_write(node)

    def state_of(self, node, vm):
        """The state of a VM's QEMU on a node, with libvirt's reason."""
        record = node.state.section("domains").get(vm)
        return (record["power"], record["reason"]) if record else None

    def boots(self, vm):
        """How often a guest has begun with an empty memory."""
        return len({guest.number for guest in self._guests.values() if guest.vm == vm} - self._arrived)

    def forget(self, vm):
        """Stop following a VM that is about to be deleted."""
        del self.acknowledged[vm]
        self._disks.pop(vm, None)

    def repair(self):
        super().repair()
        self.lun.change(is_down=False, is_full=False)
        for node in self.nodes:
            node.shared_pools.lun.cut_paths()
            node.shared_pools.lun.change_host(late_s={})
            node.state.stalls.clear()

    async def check_recovery(self, vm):
        """Afterwards no node has a turn or a volume that it does not need, and each one is admitted."""

        def is_clean():
            active = [(node.id, path) for node in self.nodes for path in self.host_of(node).devices]
            rows = {tuple(row.values()) for row in self.engine.rows("SELECT node, path FROM lun_volume")}
            return (
                all(map(self.is_admitted, self.nodes))
                and not self.value("SELECT 1 FROM lun_turn")
                and rows.issuperset(active)
                and len(active) == len({path for _, path in active})
            )

        await super().check_recovery(vm)
        await self.wait_until(is_clean, 120)

    def describe(self):
        lun = self.lun.read()
        rows = (f"{table}: {self.engine.rows(f'SELECT * FROM {table}')}" for table in ("lun_volume", "lun_turn"))
        hosts = (f"{address}: {host.gate} {host.paths} {host.devices}" for address, host in lun.hosts.items())
        return "\n".join([super().describe(), *rows, *hosts, str(lun.reservations), str(lun.requests)])

    # The guests:

    async def drain(self, node, vm):
        """QEMU hands a guest over only when its writes have ended."""
        while any(each.owner == vm for each in self.lun.read().pending(node.shared_pools.address)):  # noqa: ASYNC110 - the time is virtual
            await asyncio.sleep(0.1)

    def on_arrival(self, vm, source, target):
        if guest := self._guest_on(source, vm):
            self._arrived.add(self._add_guest(target, replace(guest, number=next(self._numbers))).number)

    def _guest_on(self, node, vm):
        return self._guests.get(node.domains.memories.get(vm))

    def _add_guest(self, node, guest):
        node.domains.memories[guest.vm], self._guests[guest.number] = guest.number, guest
        return guest

    def _count(self, node, vm):
        disks = [disk["path"] for disk in node.domain(vm)["live"]["disks"] if not disk["read_only"]]
        if (guest := self._guest_on(node, vm) or self._boot(node, vm, disks[0])) is None:
            return
        if node.domains.is_hung(vm):
            return
        self._disks[vm] = disks
        if node.domains.write_as_guest(vm, disks[0], guest.next_text):
            guest.counter += 1
            self.acknowledged[vm], self.writer[vm] = max(self.acknowledged[vm], guest.counter), node
        elif not node.domain(vm):
            self.refused.add(node)

    def _boot(self, node, vm, disk):
        """Return the guest when it has read its disk."""
        lun = self.lun.read()
        host = lun.hosts[node.shared_pools.address]
        if host.gate != "open":
            node.domains.pause(vm, reason="ioerror")
        if host.gate != "open" or not host.ports_used(lun.now_s) or node.domains.is_hung(vm):
            return None
        text = self.storage.section("contents").get(disk, "")
        self._disks.setdefault(vm, [disk])
        self._check_disk(vm, text)
        if node is self.node_of(vm):
            for guest in self._guests.values():
                guest.is_old |= guest.vm == vm
        return self._add_guest(node, Guest(vm, next(self._numbers), text, _counter_in(text, vm) or 0))

    def _check_disk(self, vm, text):
        if (counter := _counter_in(text, vm)) is None:
            self._break_promise(f"a disk shows the data of another one, {text!r},")
        else:
            self._check_value(vm, counter)

    def check_write(self, land, lun, write, contents):
        """Let a write reach the medium, and check what it has done."""
        before = {vm: contents.get(disks[0], "") for vm, disks in self._disks.items()}
        land(lun, write, contents)
        if write.kind == "write" and write.owner in before:
            guest = self._guests[int(write.text.split()[1])]
            if guest.is_old:
                self._break_promise("an old writer writes again")
            if before[guest.vm] != guest.seen:
                self._break_promise("two guests write")
            guest.seen = write.text
        for vm, disks in self._disks.items():
            if not lun.group or not lun.group.volumes.keys() >= set(disks):
                self._break_promise("the volume of a VM has vanished")
            self._check_disk(vm, contents.get(disks[0], ""))
        self.check_rows(write)

    def check_rows(self, write):
        """A write lands only while the log has the turn or the volume for its host, even if it does no harm."""
        if write.is_of_earlier_boot:  # a host boots at once here, so a write can outlast that
            return
        node = next(node for node in self.nodes if node.shared_pools.address == write.host)
        if write.kind == "metadata" and self.value("SELECT node FROM lun_turn") != node.id:
            self._break_promise(f"n{node.id[0]} changes the metadata without the turn")
        sql = "SELECT 1 FROM lun_volume WHERE node = ? AND path = ?"
        if write.kind in ("write", "fill") and not self.value(sql, node.id, write.name):
            self._break_promise(f"n{node.id[0]} writes to a volume without its row")

    def _run_guests(self):
        super()._run_guests()
        lun = self.lun.read() if self.pool else None
        for host in lun.hosts.values() if lun else ():
            for device in host.devices.values() if host.gate == "open" else ():
                if set(device.users) - set(device.programs) and lun.old_data_in(device.volume.extents):
                    self._break_promise("a guest can read old data")


def _counter_in(text, vm):
    """Return the counter of a VM, 0 for an empty disk, or None for any other data."""
    match text.split():
        case []:
            return 0
        case [owner, _, counter] if owner == vm and counter.isdecimal():
            return int(counter)
    return None


def simulate_cluster(scenario, seed=1, create_cluster=LunCluster):
    """Run ``scenario(cluster)`` on a cluster that has no pool yet."""
    land = FakeLun.land

    async def run(cluster):
        with patch.object(FakeLun, "land", lambda *arguments: cluster.check_write(land, *arguments)):
            return await scenario(cluster)

    with patch("girginosvm.features.cluster.node.placement.REPORT_TIMEOUT_MS", 10**9):  # nodes send no heartbeats
        return simulated_cluster.simulate(run, seed, create_cluster)


def simulate(scenario, seed=1, *, settings=None, **fields):
    """Run ``scenario(cluster, vm)`` with a protected VM on a LUN. Afterwards the VM must recover."""

    async def run(cluster):
        await cluster.add_pool(**settings or {})
        vm = await cluster.create_vm(**fields)
        result = await scenario(cluster, vm)
        await cluster.check_recovery(vm)
        return result

    return simulate_cluster(run, seed)
