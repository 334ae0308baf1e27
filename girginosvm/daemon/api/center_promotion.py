"""Waits until a new center serves its address, so that `cluster center promote` reports an address that cannot
be used."""

from __future__ import annotations

import asyncio
from typing import Final

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.agent.applied_index import AppliedIndex
from girginosvm.features.access.center import service
from girginosvm.features.shared.context import ReadFn
from girginosvm.state.reader import Reader

_REPORT_TIMEOUT_S: Final = 5.0


async def check_center_opened(query_database: ReadFn, applied_index: AppliedIndex, name: str) -> None:
    """Return when the center on node ``name`` is open, or after a few seconds without a report.

    Raises Conflict ``center-port`` if the node cannot listen on the address.
    """

    def fetch(reader: Reader) -> tuple[service.DesiredCenter, int]:
        return service.get_center_of(reader, name), reader.applied_index

    try:
        async with asyncio.timeout(_REPORT_TIMEOUT_S):
            while True:
                center, index = await query_database(fetch)
                if center.reported_problem:
                    raise Conflict(
                        "center-port",
                        phrase(
                            "node {name} is now a center, but cannot open the center's port: {reported_problem}",
                            name=name,
                            reported_problem=center.reported_problem,
                        ),
                        hint=phrase(
                            "stop the program that uses the port, and the center opens within seconds; "
                            "or repeat the command with another address: --bind"
                        ),
                    )
                if center.reported_bind or not center.bind:
                    return
                await applied_index.wait_past(index)
    except TimeoutError:  # the node is unreachable, and opens the center when it is back
        return
