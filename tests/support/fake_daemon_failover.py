"""Automatic failover in the fake daemon. Answers are made from the types of the real ones."""

from __future__ import annotations

from typing import Any

import msgspec
from aiohttp import web

from girginosvm.core.texts.messages import Message
from girginosvm.features.ha.drill.responses import OutageDrill, Outages
from girginosvm.features.ha.failover.responses import HaSummary, Protection, RecordedDecision
from girginosvm.features.replication.protection.failover_policy import Policy
from girginosvm.features.replication.reserve.queries import NodeReserve
from girginosvm.features.shared.timestamps import rfc3339
from tests.support.fake_daemon_members import NOW, FakeCluster

CONTACT_MS = 1_790_000_000_000


def protection_row(vm: dict[str, Any], standby: str, state: str, *reasons: Message) -> Any:
    """The protection of a VM."""
    row = Protection(
        id=vm["id"],
        vm=vm["name"],
        node=vm["node"],
        standby=standby,
        state=state,
        detail="; ".join(reason.text for reason in reasons),
        messages=list(reasons),
        starts_after_ms=None if reasons else 1500,
        network_after_ms=None if reasons else 6000,
        priority=0,
        failovers=3 if state == "held" else 0,
        held_until=NOW if state == "held" else "",
    )
    return msgspec.to_builtins(row)


def decision_row(number: int, vm: dict[str, Any], action: str, reason: Message, **after_ms: int) -> Any:
    """A decision of n1 about a VM of n3, without facts. ``after_ms``: its times, counted from the last contact."""
    times = {"contact_at": 0, "unreachable_at": 6200, "at": 20_040, **after_ms}
    fields: dict[str, Any] = {"promoted_at": "", "running_at": "", "facts": {}, "node": "n3", "standby": "n1"}
    fields |= {name: rfc3339(CONTACT_MS + ms) for name, ms in times.items()}
    row = RecordedDecision(
        id=f"{number:010d}", vm=vm["name"], vm_id=vm["id"], action=action, text=reason.text, message=reason, **fields
    )
    return msgspec.to_builtins(row)


class FakeFailover:
    """The switch of the cluster. Tests change the rows ``protections`` and ``decisions``, and set ``drills`` (the
    worst first), ``reserves`` and ``warnings``."""

    def __init__(self, cluster: FakeCluster) -> None:
        self.cluster = cluster
        self.armed = False
        self.switched_by = ""
        self.drills: list[OutageDrill] = []
        self.reserves: list[NodeReserve] = []
        self.warnings: list[Message] = []

    def add_routes(self, router: web.UrlDispatcher) -> None:
        router.add_get("/v1/ha/summary", self.show_summary)
        router.add_get("/v1/ha/{kind:vms|history|probes}", self.list_rows)
        router.add_get("/v1/ha/outages", self.list_outages)
        router.add_get("/v1/ha/drill", self.run_drill)
        router.add_get("/v1/ha/reserve", self.list_reserves)
        router.add_post("/v1/ha/reserve", self.change_vm)
        router.add_post("/v1/ha/{verb:arm|disarm}", self.switch)
        router.add_post("/v1/vms/{id}/ha/{verb:pause|resume|unflap|priority}", self.change_vm)

    async def show_summary(self, _: web.Request) -> web.Response:
        policy = msgspec.structs.asdict(Policy(armed=self.armed)) | {"dead_after_ms": 800, "lease_wait_ms": 6000}
        switched_at = NOW if self.switched_by else ""
        summary = HaSummary(switched_at=switched_at, switched_by=self.switched_by, window_s=86_400, **policy)
        return web.json_response(msgspec.to_builtins(summary))

    async def list_rows(self, request: web.Request) -> web.Response:
        is_history = request.match_info["kind"] == "history"
        rows = self.cluster.rows.get(
            {"history": "decisions", "vms": "protections", "probes": "probes"}[request.match_info["kind"]], {}
        )
        items = [rows[key] for key in sorted(rows, reverse=is_history)]
        start = int(request.query.get("cursor") or 0)
        end = start + int(request.query.get("limit", 50))
        following = str(end) if end < len(items) else ""
        return web.json_response({"items": items[start:end], "next": following, "applied_index": self.cluster.index})

    async def list_outages(self, _: web.Request) -> web.Response:
        outages = Outages(list(self.drills), self.warnings, [warning.text for warning in self.warnings])
        return web.json_response(msgspec.to_builtins(outages))

    async def run_drill(self, request: web.Request) -> web.Response:
        drill = next(drill for drill in self.drills if request.query.get(drill.kind) == drill.name)
        return web.json_response(msgspec.to_builtins(drill))

    async def list_reserves(self, _: web.Request) -> web.Response:
        return web.json_response(msgspec.to_builtins({"items": self.reserves, "next": ""}))

    async def switch(self, request: web.Request) -> web.Response:
        self.cluster.commands.append((request.method, request.path, await request.text()))
        self.armed, self.switched_by = request.match_info["verb"] == "arm", "operator"
        self.cluster.publish("ha_policy", [])
        return web.json_response({})

    async def change_vm(self, request: web.Request) -> web.Response:
        self.cluster.commands.append((request.method, request.path, await request.text()))
        return web.json_response({})
