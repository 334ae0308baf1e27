"""Keeps this node connected to one shared pool, and reports what it sees of it."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import Final, NamedTuple, cast

import msgspec

from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.lun import wwid_of
from girginosvm.core.storage.shared import SharedPoolSpec, SharedPoolState, key_not_stored
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.features.storage.pool.local_pools import vms_only_here
from girginosvm.features.storage.shared_pool import marker, records, redundancy, retained, service
from girginosvm.features.storage.shared_pool.last_probes import last_probes
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.features.storage.shared_pool.reports import (
    MAX_FINDINGS,
    PoolFigures,
    ReportPoolSurvey,
    ReportSharedPool,
    is_operation_over,
)
from girginosvm.features.storage.shared_pool.survey import may_test_locks, report_unused_disks, survey
from girginosvm.features.storage.shared_pool.trial_leftovers import TrialLeftovers
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

PROBE_INTERVAL_S: Final = 5.0
SURVEY_INTERVAL_S: Final = 60.0
# A survey of a large pool takes at most a twentieth of the time.
_SURVEY_PAUSE_FACTOR: Final = 20
# Free space changes all the time, and on Ceph the capacity, too. Smaller changes are not worth a log entry.
_STEP_BYTES: Final = 256 * MIB
# The same holds for the words of Ceph about its health, which have counters in them.
_DETAIL_INTERVAL_MS: Final = 60_000
# A fault of this host's programs is reported after so many probes in a row. Their restart or update takes less.
_LASTING_PROBES: Final = 3
_LOG_AWAY: Final = (NoQuorum, OutcomeUnknown, Unavailable)


class _View(NamedTuple):
    """What the database says about a pool and this node. ``reported`` is the code of its report on this revision."""

    pool: SharedPool
    marker: str
    may_connect: bool
    reported: str | None
    is_surveyor: bool
    has_work: bool
    log_time_ms: int
    has_old_qemu: bool | None  # as reported; None if the pool or the feature level needs no such report


@since(level=5, before=lambda *_: cast("bool | None", None))
def _reported_old_qemu(reader: Reader, pool: SharedPool, node: str) -> bool | None:
    sql = "SELECT 1 FROM pool_old_qemu WHERE pool = ? AND node = ?"
    return reader.one(sql, (pool.id, node)) is not None if pool.kind.fence == "lock" else None


def _load_view(reader: Reader, pool_id: str, node: str) -> _View | None:
    # A database that does not know this node may be a restored one, whose pools are not yet marked as unclaimed.
    is_known = reader.one("SELECT 1 FROM node WHERE id = ?1 UNION SELECT 1 FROM member WHERE id = ?1", (node,))
    if not is_known or (pool := records.find_shared_pool(reader, pool_id)) is None:
        return None
    reported = reader.value(
        "SELECT problem_code FROM shared_pool_node JOIN pool_found USING (pool, node) "
        "WHERE pool = ? AND node = ? AND revision = ?",
        (pool.id, node, pool.revision),
    )
    is_surveyor = service.reaching_nodes(reader, pool.id)[:1] == (node,)
    has_work = is_operation_over(reader, pool) or bool(is_surveyor and retained.stranded_disks(reader, pool.id))
    may_connect = pool.is_claimed and not is_rehearsal(reader)
    own_marker, has_old_qemu = marker.marker_of(reader, pool.id), _reported_old_qemu(reader, pool, node)
    return _View(pool, own_marker, may_connect, reported, is_surveyor, has_work, reader.log_time_ms, has_old_qemu)


class PoolWatch:
    """The work of a node for one pool. Of the nodes that reach it, the first one reports for all."""

    def __init__(self, context: NodeContext, pool: SharedPool) -> None:
        self._context = context
        self.pool = pool  # as it was when this began; a new revision gets a new watch
        self._is_connected = self._is_cleaned = False
        self._replaced_marker = ""  # that of this cluster, once another one was found in its place
        self._reported_at_ms = 0
        self._key_failures = self._qemu_failures = 0  # in a row
        self._last_survey: ReportPoolSurvey | None = None
        self._survey_due_ms = self._booked_bytes = 0
        self._trial_leftovers = TrialLeftovers(context, pool.path)

    @property
    def is_foreign(self) -> bool:
        """Whether another cluster has claimed the pool. The node then disconnects, even before the log knows that."""
        return bool(self._replaced_marker)

    async def keep_probing(self) -> None:
        """Probe the pool until this is cancelled. The connection needs no quorum."""
        while True:
            with contextlib.suppress(*_LOG_AWAY):
                await self.probe()
            await asyncio.sleep(PROBE_INTERVAL_S)

    async def keep_surveying(self) -> None:
        """Look at the disks of the pool until this is cancelled. It takes too long to share a task with the probes."""
        while True:
            await asyncio.sleep(PROBE_INTERVAL_S)
            with contextlib.suppress(*_LOG_AWAY):
                await self.survey()

    async def _view(self) -> _View | None:
        view = await self._context.read(partial(_load_view, pool_id=self.pool.id, node=self._context.node))
        return view if view and view.pool.revision == self.pool.revision else None

    async def probe(self) -> None:
        """Ask the storage once, and report what is new."""
        if (view := await self._view()) is None:
            return
        report = ReportSharedPool(pool=self.pool.id, node=self._context.node, revision=self.pool.revision)
        try:
            state = await self._ask_storage(view)
            last_probes(self._context).store(self.pool.path, None)
            ceph = state.redundancy and await self._context.read(
                partial(
                    redundancy.news,
                    pool=report.pool,
                    node=report.node,
                    found=state.redundancy,
                    asked_ms=view.log_time_ms,
                )
            )
            report = msgspec.structs.replace(report, figures=await self._measure(view, state), ceph=ceph)
        except HostError as error:
            self._is_connected = self._is_cleaned = False
            problem = await self._classify(error)
            last_probes(self._context).store(self.pool.path, problem)
            report = msgspec.structs.replace(report, problem_code=problem.code, problem=problem.detail[:1000])
        report = msgspec.structs.replace(report, has_old_qemu=await self._has_old_qemu(view))
        has_changed = (report.problem_code, report.has_old_qemu) != (view.reported, bool(view.has_old_qemu))
        if has_changed or report.ceph or view.has_work or self._is_news(report.figures, view.pool):
            await self._context.propose(report)
            self._reported_at_ms = self._context.clock.monotonic_ms()

    async def _has_old_qemu(self, view: _View) -> bool:
        """No failover may rely on a QEMU that cannot be asked for long."""
        if view.has_old_qemu is None:
            return False
        try:
            can_lock = await self._context.host.domains.can_lock_disks()
        except HostError:
            self._qemu_failures += 1
            return view.has_old_qemu or self._qemu_failures >= _LASTING_PROBES
        self._qemu_failures = 0
        return not can_lock

    def _require_stored_key(self, state: SharedPoolState) -> None:
        """Raise HostError if libvirt keeps refusing the key. The node would fail at its next start or takeover."""
        self._key_failures = self._key_failures + 1 if state.key_problem else 0
        if self._key_failures >= _LASTING_PROBES:
            raise key_not_stored(state.key_problem)

    async def _classify(self, error: HostError) -> HostError:
        """Keep the code ``pool-unavailable`` for a pool from which the guests of this host get no data either."""
        if error.code != "pool-unavailable" or not await self._context.host.shared_pools.serves_data(self.pool.path):
            return error
        detail = phrase("{reason}; the storage still serves data to running guests", reason=error.cause)
        return HostError("pool-impaired", detail)

    async def _ask_storage(self, view: _View) -> SharedPoolState:
        context, pool, driver = self._context, view.pool, self._context.host.shared_pools
        if not view.may_connect:
            raise HostError("pool-unclaimed", service.unclaimed_reason(pool.name))
        if self._replaced_marker == view.marker:
            raise marker.foreign_pool(pool.name)
        self._replaced_marker = ""
        is_lun = pool.kind.fence == "reservation"  # there, only an admission writes the marker
        state = await (self._probe_lun(view) if is_lun else self._probe(pool))
        found = (await driver.read_notes(pool.path)).get(marker.NOTE, "")
        if found != view.marker and not pool.is_marked and not is_lun and await context.has_leader():
            await driver.write_note(pool.path, marker.NOTE, view.marker)
        elif found != view.marker and not pool.is_marked:  # the claim in this database may be an old one
            raise HostError("pool-unclaimed", service.unclaimed_reason(pool.name))
        else:
            self._require_marker(found, view)
        self._require_stored_key(state)
        if not self._is_connected:
            await context.host.volumes.ensure_pool(pool.path)
            self._is_connected = True
            context.trigger("vm")
        return state

    async def _probe(self, pool: SharedPool) -> SharedPoolState:
        driver = self._context.host.shared_pools
        if not self._is_connected:
            await driver.connect(spec_of(self._context, pool))
        return await driver.probe(pool.path)

    async def _probe_lun(self, view: _View) -> SharedPoolState:
        """A node that another cluster has fenced passes no probe, but can still read the marker."""
        from girginosvm.features.storage.lun_pool.preconditions import require_suitable

        host, pool = self._context.host, view.pool
        await require_suitable(self._context, pool)
        try:
            return await self._probe(pool)
        except HostError:
            if pool.is_marked and any(path.is_up for path in (await host.luns.find(wwid_of(pool.path))).paths):
                self._require_marker((await host.shared_pools.read_notes(pool.path)).get(marker.NOTE, ""), view)
            raise

    def _require_marker(self, found: str, view: _View) -> None:
        if found not in ("", view.marker):
            self._replaced_marker = view.marker
            self._context.hurry("shared_pool")
        marker.require_marker(found, view.marker, view.pool.name)

    async def _measure(self, view: _View, state: SharedPoolState) -> PoolFigures | None:
        context, pool = self._context, view.pool
        if not view.is_surveyor and view.reported == "":
            return None
        facts = await context.host.volumes.facts(pool.path)
        space = facts if facts.capacity_bytes else pool  # disks work while the storage does not tell its space
        return PoolFigures(
            capacity_bytes=space.capacity_bytes,
            free_bytes=space.free_bytes,
            health="warning" if facts.problem and state.health != "error" else state.health,
            health_detail="; ".join(filter(None, (state.health_detail, facts.problem)))[:500],
            is_full=state.is_full,
            lease_s=state.lease_s,
        )

    def _is_news(self, new: PoolFigures | None, old: SharedPool) -> bool:
        if new is None:
            return False
        change = max(abs(new.capacity_bytes - old.capacity_bytes), abs(new.free_bytes - old.free_bytes))
        is_due = self._context.clock.monotonic_ms() - self._reported_at_ms >= _DETAIL_INTERVAL_MS
        return (
            change > max(min(_STEP_BYTES, old.capacity_bytes // 100), old.capacity_bytes // 1000)
            or (new.health, new.is_full, new.lease_s) != (old.health, old.is_full, old.lease_s)
            or (is_due and new.health_detail != old.health_detail)
        )

    async def survey(self) -> None:
        """Report on the disks if that is due, and delete what a crash of this node or an outage has left."""
        context = self._context
        if not self._is_connected or (view := await self._view()) is None or view.reported != "":
            return
        if view.is_surveyor:
            await self._report_survey(view.pool)
        else:
            self._last_survey = None
        if not self._is_cleaned and await context.has_leader():
            vms = await read_after_own_entry(context, partial(vms_only_here, node=context.node))
            for leftover in await context.host.volumes.remove_leftovers(self.pool.path, vms):
                context.log.info("storage.leftover-deleted", path=leftover)
            self._is_cleaned = True

    async def _report_survey(self, pool: SharedPool) -> None:
        """Only what two surveys in a row have found is reported: a disk or a client exists a moment before its row."""
        context, began_ms = self._context, self._context.clock.monotonic_ms()
        sql = "SELECT ifnull(sum(booked_bytes), 0) FROM pool_load WHERE pool = ?"
        booked_bytes, orphans, clients, silent, may_ask = await context.read(
            lambda db: (
                db.value(sql, (pool.id,)),
                records.orphans_in(db, pool.id),
                records.unknown_clients_in(db, pool.id),
                records.silent_clients_in(db, pool.id),
                may_test_locks(db, pool),
            )
        )
        is_due, has_shrunk = began_ms >= self._survey_due_ms, booked_bytes < self._booked_bytes
        self._booked_bytes = booked_bytes
        if not (is_due or has_shrunk):
            return
        volumes = await context.host.volumes.observe(pool.path)
        await report_unused_disks(context, pool, volumes)
        found = await survey(context, pool, volumes, with_clients=is_due and may_ask)
        if not may_ask:
            found = msgspec.structs.replace(found, clients=clients)
        report = msgspec.structs.replace(found, orphans=orphans, clients=clients, silent=silent)
        if is_due:
            before = self._last_survey or report
            seen = {*before.orphans, *before.clients, *before.silent}
            report = msgspec.structs.replace(
                found,
                orphans=tuple(each for each in found.orphans if each in seen)[:MAX_FINDINGS],
                clients=tuple(each for each in found.clients if each in seen)[:MAX_FINDINGS],
                silent=tuple(each for each in found.silent if each in seen)[:MAX_FINDINGS],
            )
            took_ms = context.clock.monotonic_ms() - began_ms
            self._last_survey = found
            self._survey_due_ms = began_ms + max(round(SURVEY_INTERVAL_S * 1000), _SURVEY_PAUSE_FACTOR * took_ms)
        growth = report.allocated_bytes - pool.allocated_bytes
        has_news = (report.orphans, report.clients, report.silent) != (orphans, clients, silent)
        if has_news or not 0 <= growth < _STEP_BYTES:
            await context.propose(report)
        if is_due and may_ask:  # a deletion tests the locks, too
            await self._trial_leftovers.remove(volumes)
        if is_due and pool.kind.fence == "reservation":  # the node that has left a volume unfinished may never return
            for leftover in await context.host.volumes.remove_leftovers(pool.path, ()):
                context.log.info("storage.leftover-deleted", path=leftover)


def spec_of(context: NodeContext, pool: SharedPool) -> SharedPoolSpec:
    """Return what the driver needs to connect to a pool."""
    return SharedPoolSpec(path=pool.path, settings=pool.settings, node=context.node, key=context.decrypt(pool.key))
