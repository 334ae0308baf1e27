"""Logs requests that were rejected for lack of permission, with a limited number of lines."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from aiohttp import web

from girginosvm.core.errors import Forbidden, Problem, Unauthenticated
from girginosvm.core.logger import Logger
from girginosvm.http.credentials import client_address

_MAX_LINES: Final = 60
_PERIOD_S: Final = 60.0
# Requests without any credentials, and failed sign-ins, which have a log line of their own with the account.
_NOT_LOGGED: Final = frozenset({"sign-in-needed", "sign-in-failed"})


class RejectionLog:
    """Writes at most 60 lines a minute. The next line after that contains the number of skipped ones."""

    def __init__(
        self,
        log: Logger,
        *,
        now: Callable[[], float] = time.monotonic,
        address_of: Callable[[web.Request], str] = client_address,
    ) -> None:
        self._address_of = address_of
        self._log = log
        self._now = now
        self._period_start_s = now()
        self._written = 0
        self._skipped = 0

    def record(self, request: web.Request, problem: Problem) -> None:
        """Log a request that was rejected because of its caller."""
        if not isinstance(problem, Unauthenticated | Forbidden) or problem.code in _NOT_LOGGED:
            return
        if self._now() - self._period_start_s >= _PERIOD_S:
            self._period_start_s, self._written = self._now(), 0
        if self._written >= _MAX_LINES:
            self._skipped += 1
            return
        skipped_field = {"skipped_lines": self._skipped} if self._skipped else {}
        self._written, self._skipped = self._written + 1, 0
        self._log.warning(
            "request.refused",
            code=problem.code,
            detail=problem.detail,
            method=request.method,
            path=request.path[:200],
            address=self._address_of(request),
            **skipped_field,
        )
