"""Nodes with a real database and the real parts of balancing, whose counters a test makes up."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import asynccontextmanager

import msgspec

from girginosvm.core.errors import Unavailable
from girginosvm.core.host.vm_types import Counters
from girginosvm.core.parsing.units import GIB
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.monitoring.balance.handlers import HANDLERS
from girginosvm.features.monitoring.balance.move_reconciler import MoveReconciler
from girginosvm.features.monitoring.balance.plan_reconciler import PlanReconciler
from girginosvm.features.monitoring.balance.queries import ApplyBalance, ShowBalance, ShowBalancePlan, ShowRecentLoad
from girginosvm.features.monitoring.metrics.recent import recent_needs
from girginosvm.features.shared.user_commands import handling_request
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportLeftover, ReportTargetReady
from tests.support.feature_engine import ADMIN, FACTS, NODE
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import create_members, report_vm, run_vm

NAMES = {FIRST: "first", SECOND: "second", THIRD: "third"}
IDLE = Counters(
    cpus=8,
    cpu_ns=0,
    steal_ns=0,
    memory_used_bytes=GIB,
    memory_bytes=16 * GIB,
    read_bytes=0,
    written_bytes=0,
    received_bytes=0,
    sent_bytes=0,
)


def add_interval(recent, ended_ms: int, cores: Mapping[str, float], host: Counters = IDLE) -> None:
    """Add half a minute in which guests have wanted these processors. They wait for what the host does not have."""
    share = min(1, host.cpus / (sum(cores.values()) or 1))
    new = {
        vm: msgspec.structs.replace(IDLE, cpu_ns=round(30e9 * each * share), steal_ns=round(30e9 * each * (1 - share)))
        for vm, each in cores.items()
    }
    new[""] = msgspec.structs.replace(host, cpu_ns=sum(each.cpu_ns for each in new.values()))
    recent.add(dict.fromkeys(new, IDLE), new, ended_ms - 30_000, ended_ms)


def measure(context, cores: Mapping[str, float], host: Counters = IDLE) -> None:
    """Replace what a node has measured by five minutes of this load."""
    recent, now_ms = recent_needs(context), context.clock.monotonic_ms()
    recent.add({}, {}, 0, now_ms)
    for ended_ms in range(now_ms - 270_000, now_ms + 1, 30_000):
        add_interval(recent, ended_ms, cores, host)


class BalanceCluster:
    """Three nodes with 8 processors. The engine's own node has no figures. ``cores``: what each VM needs, by ID."""

    def __init__(self, engine, root):
        create_members(engine)
        self.engine, self.cores, self.silent, self.hosts = engine, {}, {NODE}, dict.fromkeys(NAMES, IDLE)
        self.contexts = {node: ReconcilerHarness(engine, root / node, node=node, peers=self).context for node in NAMES}

    @asynccontextmanager
    async def forward(self, node, request):
        async def chunks():
            answer = await HANDLERS[ShowRecentLoad](self.contexts[node], ShowRecentLoad(node=node), request.actor)
            yield msgspec.json.encode(answer)

        if node in self.silent:
            raise Unavailable("node-unreachable", "no answer")
        yield chunks()

    def add(self, name, cores, node=FIRST, **fields):
        vm = run_vm(self.engine, name, node=node, **{"memory_mb": 1024, "disk_gb": 10} | fields)
        self.cores[vm] = cores
        self.wait(0)
        return vm

    def wait(self, minutes, *, measuring=tuple(NAMES)):
        self.engine.ahead_ms += 60_000 * minutes
        for node, name in (NAMES | {NODE: "h1"}).items():
            self.engine.run(ReportNode(node=node, name=name, facts=FACTS, reserve_bytes=GIB), node=node)
        for node in measuring:
            vms = self.engine.reader.column("SELECT id FROM vm WHERE node = ?", (node,))
            measure(self.contexts[node], {vm: self.cores[vm] for vm in vms if vm in self.cores}, self.hosts[node])

    async def plan(self):
        return await HANDLERS[ShowBalancePlan](self.contexts[FIRST], ShowBalancePlan(), ADMIN)

    async def moves(self):
        return [(*move.vms, move.target.name) for move in (await self.plan()).moves]

    async def staying(self):
        return {each.vms[0]: each.reason for trouble in (await self.plan()).unsolved for each in trouble.staying}

    async def apply(self, *vms):
        with handling_request(self.contexts[FIRST].propose):
            return await HANDLERS[ApplyBalance](self.contexts[FIRST], ApplyBalance(vms=vms), ADMIN)

    async def lead(self, node=FIRST):
        await run_round(PlanReconciler(self.contexts[node]))

    async def start_moves(self):
        for context in self.contexts.values():
            await run_round(MoveReconciler(context))

    def finish_migrations(self):
        for row in self.engine.rows("SELECT m.*, generation FROM vm_migration m JOIN vm ON vm.id = m.vm"):
            which, source, target = {"vm": row["vm"], "generation": row["generation"]}, row["source"], row["target"]
            self.engine.run(ReportTargetReady(**which, node=target, port=49152), node=target)
            self.engine.run(CompleteMigration(**which, node=source), node=source)
            report_vm(self.engine, row["vm"])
            self.engine.run(ReportLeftover(**which, node=source), node=source)

    def status(self):
        return ShowBalance().fetch(self.engine.reader)

    def results(self):
        return [move.problem or move.state for move in reversed(self.status().moves)]
