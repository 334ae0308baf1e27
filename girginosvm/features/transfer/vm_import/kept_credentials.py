"""Keeps the credentials of imports in the memory of an agent, and nowhere else (ADR 0075)."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.converter.remote_jobs import RemoteSource
from girginosvm.core.errors import Conflict, Problem
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext, once_per_agent

# Credentials arrive before their import is in the log.
_UNUSED_MS: Final = 60_000
_REFUSED_MS: Final = 10_000  # longer than the time between two imports of a queue


class ImportCredentials:
    """Has each source with its secrets under a ticket, which is all that the log knows of them."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._kept: dict[str, tuple[RemoteSource, int]] = {}
        self._refusals: dict[str, tuple[Problem, int]] = {}

    def __contains__(self, ticket: str) -> bool:
        return ticket in self._kept

    def keep(self, ticket: str, source: RemoteSource) -> None:
        """Remember the credentials of a source."""
        self._kept[ticket] = source, self._clock.monotonic_ms()

    def get(self, ticket: str) -> RemoteSource:
        """Return a source with its credentials. Raises Conflict ``import-credentials-needed``."""
        if ticket not in self._kept:
            detail = phrase(
                "the node has been restarted, and needs the password or the private key of the source again"
            )
            raise Conflict("import-credentials-needed", detail)
        return self._kept[ticket][0]

    @contextlib.contextmanager
    def signing_in(self, ticket: str) -> Iterator[None]:
        """Repeat a recent refusal of these credentials without a further attempt. ESXi locks root after five."""
        now_ms = self._clock.monotonic_ms()
        self._refusals = {key: each for key, each in self._refusals.items() if now_ms - each[1] < _REFUSED_MS}
        try:
            if ticket in self._refusals:
                raise self._refusals[ticket][0].with_traceback(None)
            yield
        except Problem as problem:
            if problem.code == "ssh-denied":
                self._refusals.setdefault(ticket, (problem, self._clock.monotonic_ms()))
            raise

    def forget_all_but(self, tickets: Collection[str]) -> None:
        """Drop the credentials that no import uses, unless they are new."""
        oldest_ms = self._clock.monotonic_ms() - _UNUSED_MS
        self._kept = {ticket: kept for ticket, kept in self._kept.items() if ticket in tickets or kept[1] > oldest_ms}


@once_per_agent
def import_credentials(context: NodeContext) -> ImportCredentials:
    """Return the credentials that this agent has."""
    return ImportCredentials(context.clock)
