"""The last test of a host in its turn: it has to have everything that it had before."""

from __future__ import annotations

import asyncio
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.features.administration.host_run.belongings.stored import (
    Belonging,
    belongings_of,
    describe_missing,
    missing_of,
)
from girginosvm.features.administration.host_run.belongings.survey import Survey
from girginosvm.features.administration.host_run.records import find_run, find_turn, has_own_step
from girginosvm.features.administration.host_run.reports import ReportHostStep
from girginosvm.features.administration.host_run.work import HostWork
from girginosvm.state.reader import Reader

# Links and mounts come late in a boot, and a start that has failed is repeated within a minute.
PATIENCE_MS: Final = 90_000
# For VMs that wait for others in their start order.
START_PATIENCE_MS: Final = 15 * 60_000
_FIRST_POLL_S, _LAST_POLL_S = 0.1, 3.0


async def find_belongings(work: HostWork) -> tuple[Belonging, ...]:
    """Return what a host has now. A change of the network may take a free card on purpose."""
    return await Survey(work.context, with_free_devices=work.reboots).belongings()


async def require_belongings(work: HostWork) -> None:
    """Wait until a host has what it had before its turn.

    Raises HostError ``host-incomplete`` if that does not come in time, or before the run ends the step.
    """
    context = work.context
    if not (had := belongings_of(work.turn)):
        return
    survey, reported = Survey(context, with_free_devices=work.reboots), missing_of(work.turn)
    began_ms, poll_s = context.clock.monotonic_ms(), _FIRST_POLL_S
    context.trigger("passthrough")  # a VM gets a repaired device only after this has reported it
    while missing := await survey.missing(had):
        if not await context.read(lambda reader: _is_due(reader, work)):
            break  # the log ignores the report of this step
        waited_ms = context.clock.monotonic_ms() - began_ms
        is_late = waited_ms >= (START_PATIENCE_MS if all(each.is_starting for each in missing) else PATIENCE_MS)
        if missing != reported and (is_late or poll_s == _LAST_POLL_S):
            await context.propose(
                ReportHostStep(node=context.node, step_index=work.turn.step_index, result="begun", missing=missing)
            )
            reported = missing
        if is_late:
            break
        await asyncio.sleep(poll_s)
        poll_s = min(1.5 * poll_s, _LAST_POLL_S)
    if missing:
        raise HostError("host-incomplete", describe_missing(missing))


def _is_due(reader: Reader, work: HostWork) -> bool:
    run, turn = find_run(reader), find_turn(reader, work.context.node)
    return bool(run and turn and has_own_step(run, turn) and turn.step_index == work.turn.step_index)
