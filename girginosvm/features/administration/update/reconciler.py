"""A node's own part of an update: it gets and checks the release, and lets its host install it in its turn.

The host's update service keeps the result of each request. So an agent that the update has restarted, of whichever
release, finds out how the turn has ended.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final, Literal

from girginosvm import __version__
from girginosvm.core.errors import Conflict, HostError, NoQuorum, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.host.release_types import ReleaseAction, ReleaseRequest, ReleaseResult, is_newer, package_version
from girginosvm.core.system import path_checks
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.update import bundles, plan
from girginosvm.features.administration.update.catch_up import catch_up_id
from girginosvm.features.administration.update.copying import fetch_bundle
from girginosvm.features.administration.update.facts import load_nodes
from girginosvm.features.administration.update.handlers import unhealthy_error
from girginosvm.features.administration.update.records import (
    COMPLETE,
    RUNNING,
    NodeUpdate,
    Update,
    find_node_update,
    find_update,
)
from girginosvm.features.administration.update.reports import NodeResult, ReportNodeUpdate
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.update_turns import holds_level
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_POLL_S: Final = 0.5
_SECOND_OPINION_S: Final = 10.0  # `doctor` also fails for a moment after a start or an election
_HANDOVER_ATTEMPTS: Final = 20  # then the restart causes an election, which only takes longer
_LATE_NODE: Final = "SELECT 1 FROM update_node WHERE state NOT IN ('done', 'skipped') LIMIT 1"
_NO_CLUSTER: Final = (NoQuorum, OutcomeUnknown, Unavailable)


class NodeUpdateReconciler:
    """Does what this node's row asks for, and deletes bundles that no node needs any more."""

    name = "update"
    watched_tables = ("update_run", "update_node")
    resync_s = 3600.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._needed = ""  # the checksum of the bundle that the last pass has kept

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Keep one task running for the row's request."""
        context, active = self._context, queue.active()
        update, row, needed = await context.read(self._load)
        wanted = ""
        if update is not None and row is not None and _has_work(update, row):
            wanted = row.request
            if not active:
                queue.submit(wanted, _Part(context, update, row).run)
        for subject in active - {wanted}:
            queue.cancel(subject)
        if self._needed not in ("", needed):
            bundles.path_of(context.settings, self._needed).unlink(missing_ok=True)
        self._needed = needed
        bundles.remove_old_files(context.settings, needed, now_ms=context.clock.wall_ms())
        return None

    def _load(self, reader: Reader) -> tuple[Update | None, NodeUpdate | None, str]:
        update = find_update(reader)
        if update is None:
            return None, None, ""
        has_late_nodes = update.state == "confirmed" and reader.one(_LATE_NODE)
        needed = update.sha256 if has_late_nodes or holds_level(reader) else ""
        return update, find_node_update(reader, self._context.node), needed


def _has_work(update: Update, row: NodeUpdate) -> bool:
    if row.state == "pending":
        return update.state in (*RUNNING, *COMPLETE)
    return row.state == "turn" or (row.state, row.code) == ("failed", "update-node-silent")


class _Part:
    """One check or one turn of this node."""

    def __init__(self, context: NodeContext, update: Update, row: NodeUpdate) -> None:
        self._context, self._update, self._row = context, update, row
        self._goal = row.from_release if row.is_rollback else update.to_release
        self._turn_id = f"{update.id}-{row.turn_at_ms}"
        self._step = row.step

    async def run(self) -> None:
        """Do the work, and report its end."""
        result: NodeResult
        problem = None
        try:
            result = await (self._check() if self._row.state == "pending" else self._take_turn())
        except _NO_CLUSTER:
            raise
        except Problem as error:
            result, problem = "failed", error
        await self._deliver(result, problem=problem)

    async def _check(self) -> Literal["ready", "done"]:
        context, update = self._context, self._update
        # The host may still be installing: in a turn that the leader has given up, or without a turn.
        for earlier in (self._turn_id, catch_up_id(update.sha256)):
            await self._follow(earlier)
        if await self._has_goal():
            return "done"
        if not self._row.is_rollback:
            await self._show("copy")
            await fetch_bundle(context, update)
        await self._show("check")
        await self._request(self._row.request, "check-rollback" if self._row.is_rollback else "check")
        ended = await self._follow(self._row.request)
        if ended.state != "done":
            detail = phrase(
                "release {release} has not passed its check: {reason}", release=self._goal, reason=ended.reason
            )
            raise HostError("update-check-failed", detail)
        if not (update.is_forced or self._row.is_rollback) and await context.control.critical_findings():
            await asyncio.sleep(_SECOND_OPINION_S)
            if findings := await context.control.critical_findings():
                raise unhealthy_error(findings)
        return "ready"

    async def _take_turn(self) -> Literal["done"]:
        if await self._context.releases.result(self._turn_id) is None:
            if await self._has_goal():
                return "done"
            await self._prepare_restart()
            await self._request(self._turn_id, "rollback" if self._row.is_rollback else "install")
        ended = await self._follow(self._turn_id)
        if ended.state == "returned":
            detail = phrase(
                "release {release} did not work, so the node has returned to its old one: {reason}",
                release=self._goal,
                reason=ended.reason,
            )
            raise HostError("update-returned", detail)
        if ended.state != "done":
            raise HostError(
                "update-install-failed",
                phrase("release {release} was not installed: {reason}", release=self._goal, reason=ended.reason),
            )
        return "done"

    async def _prepare_restart(self) -> None:
        """Return when this node may restart: it does not lead, the cluster can spare it, and the log knows of it."""
        for _ in range(_HANDOVER_ATTEMPTS):
            if not await self._hand_over():
                break
            await asyncio.sleep(_POLL_S)
        while True:
            while await self._obstacle():
                await self._require_turn()
                await asyncio.sleep(_POLL_S)
            # The answer comes when this node has applied the entry. So what it reads next is current, even after a
            # long absence. That can take any time, during which another voter may fail.
            await self._deliver("working", step="prepare")
            await self._require_turn()
            if not await self._obstacle():
                return
            await self._deliver("working")  # the leader says what a turn waits for only while that has no step

    async def _require_turn(self) -> None:
        """Raise Conflict if the leader has given the turn up, or a user no longer wants this release."""
        context, own = self._context, self._row
        update, row = await context.read(lambda reader: (find_update(reader), find_node_update(reader, context.node)))
        is_wanted = update is not None and update.state != "abandoned" and update.is_rollback == own.is_rollback
        if not is_wanted or row is None or (row.request, row.state) != (own.request, "turn"):
            raise Conflict(
                "update-turn-missed", phrase("the node's turn was withdrawn before the installation could begin")
            )

    async def _obstacle(self) -> Message | None:
        """Return why this node cannot restart. Things may have changed since the leader has given it the turn."""
        context = self._context
        view = await context.control.view()
        nodes = await context.read(lambda reader: load_nodes(reader, view))
        facts = plan.Facts(nodes=nodes, leader=view.leader, now_ms=0)
        own = next((node for node in nodes if node.id == context.node), None)
        return plan.obstacle(own, facts, waits_for_backups=False) if own else None

    async def _hand_over(self) -> bool:
        """Offer the leadership to another voter, if this node has it and the others can do without it."""
        control = self._context.control
        view = await control.view()
        has_to = view.leader == self._context.node and len(view.voters) > 2
        if has_to:
            await control.hand_over_leadership()
        return has_to

    async def _request(self, request_id: str, action: ReleaseAction) -> None:
        """Hand work to the update service, once it has ended what an earlier update has asked of it."""
        bundle = "" if self._row.is_rollback else str(bundles.path_of(self._context.settings, self._update.sha256))
        request = ReleaseRequest(id=request_id, action=action, version=self._goal, bundle=bundle)
        while True:
            try:
                return await self._context.releases.request(request)
            except Conflict as error:
                if error.code != "release-busy":
                    raise
            await self._context.releases.result(request_id)  # the service of a fake host continues only when asked
            await asyncio.sleep(_POLL_S)

    async def _follow(self, request_id: str) -> ReleaseResult:
        """Return the result of a request. Meanwhile the steps of a turn are shown, and this node does not lead."""
        while (result := await self._context.releases.result(request_id)) and result.state == "running":
            if self._row.state == "turn":
                with contextlib.suppress(Problem):  # the host continues, and only its result may end the turn
                    await self._hand_over()
                    await self._show(result.step)
            await asyncio.sleep(_POLL_S)
        return result or ReleaseResult("failed", "waiting", "the update service has lost the request")

    async def _installed(self) -> str:
        installed = await self._context.releases.installed()
        return installed.version if installed else package_version(__version__)

    async def _has_goal(self) -> bool:
        """A node that has joined during the update may even have a newer release."""
        installed = await self._installed()
        if installed == self._goal != package_version(__version__) and not self._context.settings.fake_host:
            # Its host has failed to return from another release, and still has the bundle from before.
            detail = phrase(
                "the node runs {running} instead of {release}; run: bash /var/lib/girginosvm/installer/install.sh",
                running=__version__,
                release=installed,
            )
            raise HostError("update-install-failed", detail)
        return installed == self._goal or (not self._row.is_rollback and is_newer(installed, self._goal))

    async def _show(self, step: str) -> None:
        if step != self._step:
            await self._report("working", step=step)

    async def _deliver(self, result: NodeResult, *, step: str = "", problem: Problem | None = None) -> None:
        """Send a report as soon as the cluster takes it."""
        while True:
            with contextlib.suppress(*_NO_CLUSTER):
                return await self._report(result, step=step, problem=problem)
            await asyncio.sleep(_POLL_S)

    async def _report(self, result: NodeResult, *, step: str = "", problem: Problem | None = None) -> None:
        context = self._context
        report = ReportNodeUpdate(
            node=context.node,
            request=self._row.request,
            result=result,
            step=step,
            release=await self._installed(),
            has_bundle=path_checks.exists(bundles.path_of(context.settings, self._update.sha256)),
            code=problem.code if problem else "",
            why=(problem.reported_message or phrase("{text}", text=problem.detail[:1000])) if problem else None,
        )
        await context.propose(report)
        self._step = step
