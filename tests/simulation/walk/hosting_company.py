"""A hosting company on the simulated cluster of the walk: how it sends requests, and how its time passes.

Between two events the clock of the log skips hours or days in which nothing happens. Each node then does at once what
it would have done meanwhile: a heartbeat, a reading of its counters, the deletion of what has expired.
"""

from __future__ import annotations

import asyncio
from random import Random

import msgspec

from girginosvm.core.access import Actor, Role
from girginosvm.core.parsing.units import GIB
from girginosvm.features.cluster.node.reconciler import NodeReconciler
from girginosvm.features.registry import REGISTRY
from tests.simulation.walk import hosting_audit, invariants
from tests.simulation.walk.hosting_ledger import PLANS, Ledger
from tests.simulation.walk.loop import Process
from tests.simulation.walk.run import Run
from tests.simulation.walk.sequences import step
from tests.support.feature_engine import ADMIN

BILLING = Actor("token", "shop", "shop", Role.BILLING)
THROTTLED_MBIT_S = 10
_LOOK_S = 0.25
_PATIENCE_S = 300


class Company:
    """``customers`` has the names of the present ones by ID. ``faults`` collects the differences from the ledger."""

    def __init__(self, world, run):
        self.world, self.cluster, self.ledger = world, run.cluster, Ledger(world)
        self.random = Random(f"hosting {world.seed}")
        self.customers, self.former_customers = {}, {}
        self.backups = {}  # their customers, by ID
        self.expiring_disks = {}  # by the name of their VM: when they are due, and their customer
        self.faults, self.history, self.throttled_count = [], [], 0
        self.watcher = Process(self._watch())

    @classmethod
    async def found(cls, world):
        world.further_reconcilers = ("usage", "availability")
        run = await Run.start(world)
        await step(run, "upload_image", node="h1", name="linux")
        await step(run, "add_destination", name="nas")
        company = cls(world, run)
        await company.operate("AddNetwork", name="public", bridge="br-public", cidr="198.51.100.0/24")
        for name, plan in PLANS.items():
            size = {"vcpu": plan.vcpu, "memory_mb": plan.memory_gb * 1024, "disk_gb": plan.disk_gb}
            await company.operate("AddPlan", name=name, **size)
            volume = {"volume_gb": plan.traffic_gb, "period": plan.period, "throttled_mbit_s": THROTTLED_MBIT_S}
            await company.operate("SetTrafficVolume", plan=name, **volume)
        await company.operate("ArmHa")
        return company

    @property
    def services(self):
        return list(self.ledger.services.values())

    def is_up(self, service):
        return service.availability.changes[-1][1][1] == "up"

    async def _watch(self):
        while True:
            self.ledger.observe()
            await asyncio.sleep(_LOOK_S)

    async def send(self, command, actor=BILLING, /, **fields):
        """Send a request, by default as the billing system, and return its answer."""
        self.history.append(f"  {command} {fields}")
        result = await self.cluster.execute(msgspec.convert(fields, REGISTRY.commands[command]), actor)
        return msgspec.to_builtins(result.value) or {}

    async def request(self, command, actor=BILLING, /, **fields):
        """Send a request, and wait until it has succeeded."""
        answer = await self.send(command, actor, **fields)
        await self.finish(answer)
        return answer

    async def operate(self, command, /, **fields):
        return await self.request(command, ADMIN, **fields)

    async def finish(self, answer):
        await self.until_idle()
        if answer.get("operation"):
            operation = self.cluster.query("ShowOperation", operation=answer["operation"])
            assert operation.state == "done", operation.problem

    async def until(self, condition):
        async with asyncio.timeout(_PATIENCE_S):
            while True:
                await asyncio.sleep(_LOOK_S)
                self.ledger.observe()
                if condition():
                    return

    async def until_idle(self):
        await self.until(lambda: not invariants.running_operations(self.cluster))

    async def until_up(self, services):
        await self.until(lambda: all(map(self.is_up, services)))

    async def pass_time(self, duration_ms):
        """Let the guests cause traffic, and skip the time. The skip stops wherever a retained disk is due."""
        await asyncio.sleep(2)  # the last reports arrive
        await self._cause_traffic(duration_ms)
        end_ms = self.world.wall_ms() + duration_ms
        for name, (due_ms, _) in sorted(self.expiring_disks.items(), key=lambda item: item[1]):
            if due_ms < end_ms and self._is_complete():
                await self._skip_to(due_ms)
                self.ledger.usage["disk", name].set(self.world.wall_ms(), None)
                del self.expiring_disks[name]
        if not self._is_complete():  # a host that is off deletes nothing, so no disk may become due meanwhile
            end_ms = min([end_ms, *(due_ms - _PATIENCE_S * 1000 for due_ms, _ in self.expiring_disks.values())])
        await self._skip_to(end_ms)
        if self._is_complete():
            self._check_speeds()

    def _is_complete(self):
        return all(node.agent for node in self.cluster.nodes)

    async def _skip_to(self, at_ms):
        self.ledger.observe()
        self.world.skipped_ms += max(0, at_ms - self.world.wall_ms())
        nodes = [node for node in self.cluster.nodes if node.context]
        await asyncio.gather(*(NodeReconciler(node.context, node.name).reconcile(None) for node in nodes))
        await self._run_reconcilers("availability", "usage", "disk_expiry", "backup_purge")

    async def _run_reconcilers(self, *names):
        for node in self.cluster.nodes:
            for name in names:
                node.controllers.trigger(name)
        await asyncio.sleep(0.6)
        if self._is_complete():
            await self.until_idle()

    async def _cause_traffic(self, duration_ms):
        """The bytes pass between two readings of the counters. The manual says which bytes a stop loses."""
        await self._run_reconcilers("usage")
        for service in filter(self.is_up, self.services):
            received, sent = (self.random.randrange(1 + duration_ms * 12 * GIB // 86_400_000) for _ in range(2))
            service.node.host.usage.transfer(service.id, received, sent)
            billed = self.ledger.usage["vm", service.name].changes[-1][1]
            self.ledger.traffic.append(
                (self.world.wall_ms(), service.name, service.customer, billed.plan, received, sent)
            )
        await self._run_reconcilers("usage")

    def _check_speeds(self):
        for service in self.services:
            due = THROTTLED_MBIT_S if self.ledger.is_over_its_volume(service) else 0
            speed = hosting_audit.ask(self.cluster, "ShowTraffic", vm=service.id).throttled_mbit_s
            self.throttled_count += bool(due)
            if speed != due:
                self.faults.append(f"traffic: after {self.history[-1]}, {service.name} is at {speed}, not {due} Mbit/s")

    def check_availability(self, customer):
        self.ledger.observe()
        self.faults += hosting_audit.availability_differences(self.world, self.cluster, self.ledger, customer)
