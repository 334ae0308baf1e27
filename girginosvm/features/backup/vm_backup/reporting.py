"""Sends the reports of long work."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from girginosvm.core.action import Command
from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.features.shared.context import NodeContext

_RETRY_S: Final = 1.0


async def deliver(context: NodeContext, report: Command) -> None:
    """Propose a report until the log has it, so that a missing quorum does not repeat hours of work.

    Raises PreconditionFailed if the log has ended the work meanwhile.
    """
    while True:
        with contextlib.suppress(NoQuorum, OutcomeUnknown, Unavailable):
            await context.propose(report)
            return
        await asyncio.sleep(_RETRY_S)
