"""Two clusters of one node each that share the destinations, and how their time passes.

The clock skips weeks in which nothing happens, and in which no window of the policy opens. So a year has about a dozen
nights with backups, and costs seconds.
"""

from __future__ import annotations

import asyncio
import json
from random import Random

import msgspec

from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import InternalError, Problem
from girginosvm.features.backup.destination.service import load_keys
from girginosvm.features.cluster.node.reconciler import NodeReconciler
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.timestamps import rfc3339
from tests.simulation.walk import incidents
from tests.simulation.walk.backup_year_ledger import Ledger, State
from tests.simulation.walk.cluster import Cluster
from tests.support.feature_engine import ADMIN

HOUR_MS, DAY_MS = 3_600_000, 86_400_000
POLICY = "nightly"
NETWORKS = {"public": "198.51.100", "private": "10.0.0"}
# Reconcilers that have nothing to do in this year, and would take most of its time.
IDLE_RECONCILERS = (
    *("arpguard", "replica", "leases", "selftest", "lost_devices", "encryption", "network-change"),
    *("daily-center-backup", "update-coordinator", "update", "update-catch-up", "former_host", "shared_pool"),
    *("shared_disks", "standby-snapshot", "schedule", "migration", "evacuation", "return_end", "ha", "failed-starts"),
    *("pinning", "processor", "uefi", "tpm", "drill", "warm_standby", "failback", "host_shutdown", "liveness"),
    *("guest_probe", "reprotection", "replication-address", "clone-move", "vm_export", "converter", "import-turns"),
    *("alert", "alert-load", "cluster_selftest", "customer_end", "balance-plan", "balance-move", "balance-level"),
    *("shared_standby", "pool_disks", "host_packages", "host-run-coordinator", "host-run", "passthrough", "boot_wait"),
)
_LOOK_S, _QUIET_LOOKS, _PATIENCE_S = 0.5, 3, 300


class Site:
    """``destinations`` has the IDs of the cluster's destinations by name."""

    def __init__(self, year, name, cluster):
        self.name, self.cluster, self.destinations = name, cluster, {}
        (self.node,) = cluster.nodes
        self._history = year.history

    @classmethod
    async def found(cls, year, name):
        site = cls(year, name, await Cluster.create(year.world, node_count=1))
        await asyncio.sleep(1)
        for network, prefix in NETWORKS.items():
            await site.send("AddNetwork", name=network, bridge=f"br-{network}", cidr=f"{prefix}.0/24")
        return site

    async def send(self, command, /, **fields):
        """Send a request, and return its answer. Raises its refusal."""
        self._history.append(f"  {self.name}: {command} {fields}")
        result = await self.cluster.execute(msgspec.convert(fields, REGISTRY.commands[command]), ADMIN)
        return msgspec.to_builtins(result.value) or {}

    async def attempt(self, command, /, **fields):
        """Wait for the end of a request. Returns the code of its refusal or failure, or an empty text."""
        try:
            operation = (await self.send(command, **fields)).get("operation")
        except InternalError:
            raise
        except Problem as problem:
            code = problem.code
        else:
            problem = operation and (await self._wait_for(operation)).problem
            code = problem.code if problem else ""
            if code == "batch-failed":
                results = self.cluster.list("ListBatchResults", operation=operation)
                self._history[-1] += "".join(f"\n    {each.name}: {each.problem}" for each in results if each.problem)
        self._history[-1] += f"  # {code}" * bool(code)
        return code

    async def _wait_for(self, operation):
        async with asyncio.timeout(_PATIENCE_S):
            while True:
                if (shown := self.cluster.query("ShowOperation", operation=operation)).state != "running":
                    return shown
                await asyncio.sleep(_LOOK_S)

    async def require(self, command, /, **fields):
        assert not await self.attempt(command, **fields), self._history[-1]

    async def add_destination(self, name, **mode):
        self._history.append(f"  {self.name}: add destination {name} {mode}")
        settings = DestinationSettings(kind="local", path=f"/mnt/{name}", shared=True, **mode)
        result = await self.cluster.report("StoreDestination", name=name, settings=settings)
        self.destinations[name] = result.value["destination"]

    def is_busy(self):
        return bool(self.cluster.engine.rows("SELECT 1 FROM operation WHERE state = 'running' LIMIT 1"))

    def write(self, vm, marker):
        """Let a guest write to each of its disks, and return their markers."""
        disks = self.cluster.query("ShowVm", vm=vm).disks
        for disk in disks:
            self.node.host.write_as_guest(vm, disk.path, f"{marker}/{disk.number}")
        return tuple(f"{marker}/{disk.number}" for disk in disks)

    def states(self):
        """The VMs as they are, by ID."""
        host = self.node.host
        return {
            vm.id: State(
                vm.name,
                tuple(nic.address for nic in vm.nics),
                tuple(host.read(disk.path) for disk in vm.disks),
                vm.id in host.running_vms(),
            )
            for vm in self.cluster.vms()
        }


class Year:
    """``primary`` and ``copy`` are the destinations of the policy. ``lost`` has those that are gone for good, and
    ``away`` for the others that do not answer since when. ``leftovers`` has the IDs of the copies with which users of
    the second site have looked at old data."""

    def __init__(self, world):
        self.world, self.archive, self.ledger = world, world.archive, Ledger(world.archive)
        self.random, self.happened = Random(f"backups {world.seed}"), self.ledger.happened
        self.history, self.faults = [], []
        self.first = self.second = self.announced = None
        self.primary, self.copy, self.lost, self.away = "nas", "far", set(), {}
        self.leftovers = set()
        self.archive.duration_s = 0.5

    async def begin(self):
        self.first, self.second = await Site.found(self, "first"), await Site.found(self, "second")
        await incidents.upload_image(self, self.first.node.name, "linux")
        await self.first.send("SetDeletionRules", keep=self.random.choice(("off", "7d")))
        await self.add_destination("nas")
        await self.add_destination("far", append_only=self.random.random() < 0.5)
        await self.first.add_destination("usb")
        retention = {"keep_last": 2, "copy_keep": "last=2,monthly=12", "restore_test": "off"}
        await self.first.send(
            "SetBackupPolicy", name=POLICY, destination="nas", copy_to="far", all_vms=True, **retention
        )

    @property
    def cluster(self):
        """See ``incidents``."""
        return self.first.cluster

    @property
    def sites(self):
        return [site for site in (self.first, self.second) if site.node.is_on]

    @property
    def answering(self):
        return [name for name in self.first.destinations if name not in self.archive.away]

    async def add_destination(self, name, **mode):
        """The second site watches it."""
        await self.first.add_destination(name, **mode)
        await self.second.add_destination(name, read_only=True)
        await self.second.send("SetSecondSite", destination=name, restore_test="off")

    async def share_keys(self):
        for key in await load_keys(self.first.node.context):
            if not self.second.cluster.engine.rows("SELECT 1 FROM backup_key WHERE id = ?", key.id):
                await self.second.cluster.report("StoreRecoveryKey", id=key.id, text=key.text, origin="added")

    async def settle(self):
        """Wait until both sites have been idle for a moment, and let the ledger see the destinations."""
        quiet_looks = 0
        async with asyncio.timeout(_PATIENCE_S):
            while quiet_looks < _QUIET_LOOKS:
                await asyncio.sleep(_LOOK_S)
                quiet_looks = 0 if any(site.is_busy() for site in self.sites) else quiet_looks + 1
        self.observe()

    def observe(self):
        self.ledger.observe(self.first.destinations, self.second.destinations)

    async def skip_to(self, at_ms):
        """Each node then does at once what is due."""
        self.world.skipped_ms += max(0, at_ms - self.world.wall_ms())
        self.history.append(rfc3339(self.world.wall_ms()))
        await asyncio.gather(*(NodeReconciler(s.node.context, s.node.name).reconcile(None) for s in self.sites))
        for site in self.sites:
            site.node.controllers.notify(())
        await self.settle()

    async def end_outages(self):
        """The pause between two attempts doubles, so it is at most a little longer than the outage has been."""
        for name, since_s in list(self.away.items()):
            self.history.append(f"  {name} is back")
            self.archive.away.remove(name)
            del self.away[name]
            await asyncio.sleep(self.world.now_s - since_s + 10)
            await self.settle()
            self.ledger.tell(name, self.ledger.vms.values())

    def find_bugs(self):
        for line in map(json.loads, self.world.output.getvalue().splitlines()):
            if line.get("code") in ("bug", "internal-error"):
                yield f"{line['event']}: {line['detail']}"
        yield from (f"the agent of the {s.name} site has ended" for s in self.sites if s.node.agent.main.done())
