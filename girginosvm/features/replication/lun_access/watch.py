"""Checks every 2 s whether this node may still write to a LUN, and has it admitted when it may not."""

from __future__ import annotations

import contextlib
from typing import Final

from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Problem
from girginosvm.core.storage.lun import RESERVATION_TYPE, FoundLun
from girginosvm.features.replication.lun_access import admission, claim, records
from girginosvm.features.replication.lun_access.access import LunAccess, wait_for
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.features.storage.shared_pool.service import unclaimed_reason
from girginosvm.state.reader import Reader

CHECK_INTERVAL_S: Final = 2.0
# A path that was down at the admission refuses writes. Each is tried when the paths change, and at this interval.
_PATH_INTERVAL_MS: Final = 60_000
_FIRST_RETRY_S: Final = 0.25
_MAX_RETRY_S: Final = 8.0
_FAILURES_WITHOUT_LOG: Final = 3  # the pause stays at a second, since guests wait and nothing fills the log


class LunWatch:
    """One task does all that changes the gate, so no two of these steps overlap."""

    def __init__(self, access: LunAccess) -> None:
        self._access = access
        self._tried_paths: object = None  # the paths and registrations at the last trial
        self._trial_due_ms = 0
        self._failures = 0  # checks in a row that have not found the access in order
        self._has_just_admitted = False

    async def run(self) -> None:
        """Check until this is cancelled."""
        access = self._access
        access.expect_admission()
        try:
            while True:
                look, wanted_checks = access.look.next, access.wanted_checks
                try:
                    await self._check(tries_paths=wanted_checks > access.done_checks)
                except Problem as problem:
                    is_log_away = isinstance(problem.__cause__ or problem, NoQuorum | OutcomeUnknown)
                    self._failures = _FAILURES_WITHOUT_LOG if is_log_away else self._failures + 1
                    if not access.is_admitted:
                        if access.problem is None or access.problem.detail != problem.detail:
                            access.context.log.warning("lun.not-admitted", pool=access.path, detail=problem.detail)
                        access.withdraw(problem)
                if access.done_checks < wanted_checks:
                    access.done_checks = wanted_checks
                    access.changes.send()
                await wait_for(look, self._pause_s())
        finally:
            access.withdraw()

    def _pause_s(self) -> float:
        if self._access.is_admitted:
            return CHECK_INTERVAL_S
        return retry_delay_s(max(self._failures, 1), first_s=_FIRST_RETRY_S, max_s=_MAX_RETRY_S)

    def _load(self, reader: Reader, pool: SharedPool) -> tuple[SharedPool, bool, str]:
        return pool, records.is_claim_due(reader, pool), records.open_admission(reader, pool, self._access.context.node)

    async def _check(self, *, tries_paths: bool) -> None:
        access = self._access
        pool, is_claim_due, address = await access.read(self._load)
        if not pool.is_claimed or is_claim_due:
            access.withdraw()
            await self._guard_open_gate()
            if not pool.is_claimed:
                raise HostError("pool-unclaimed", unclaimed_reason(pool.name))
            await claim.claim(access)
            if (await access.read(self._load))[1]:
                return
        elif address and await self._may_write(address.partition("/")[0], tries_paths=tries_paths):
            self._failures = 0
            if self._has_just_admitted:  # a guest may have noticed its failed write only afterwards
                self._has_just_admitted = False
                await admission.resume_guests(access)
            return
        self._tried_paths = None
        if (await access.luns.gate(access.wwid)).state == "missing":  # the LUN of another cluster gets none
            access.withdraw()
            await admission.require_marker(access, await admission.load_rows(access))
        await admission.admit(access)
        self._has_just_admitted = True

    async def _guard_open_gate(self) -> None:
        """Guests continue while the pool is not claimed, but only as long as a fence would have stopped them."""
        access = self._access
        with contextlib.suppress(HostError):
            is_open = (await access.luns.gate(access.wwid)).state == "open"
            if is_open and (await access.luns.read_reservation(access.wwid)).type != RESERVATION_TYPE:
                await admission.close_gate(access)

    async def _may_write(self, key: str, *, tries_paths: bool) -> bool:
        """Return whether the last admission still holds. Raises HostError, and changes nothing, if the array is away.

        Only an admission opens the gate, so an open one needs none after a restart of the agent."""
        access, luns = self._access, self._access.luns
        gate = await luns.gate(access.wwid)
        if gate.state != "open":
            return False
        access.set_admitted()
        lun, found = await luns.find(access.wwid), await luns.read_reservation(access.wwid)
        if found.type != RESERVATION_TYPE or key not in found.keys:
            return False
        if await self._has_refusing_path(lun, found.keys.count(key), is_wanted=tries_paths):
            return False
        if lun.size_bytes > gate.size_bytes:
            await luns.open_gate(access.wwid)
        return True

    async def _has_refusing_path(self, lun: FoundLun, registrations: int, *, is_wanted: bool) -> bool:
        access, paths = self._access, (lun.paths, registrations)
        now_ms = access.context.clock.monotonic_ms()
        if not is_wanted and paths == self._tried_paths and now_ms < self._trial_due_ms:
            return False
        trials = await access.luns.try_paths(access.wwid)
        self._tried_paths, self._trial_due_ms = paths, now_ms + _PATH_INTERVAL_MS
        return any(trial.result == "refused" for trial in trials)
