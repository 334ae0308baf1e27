"""Workers without processes, for simulations and unit tests."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from typing import Any

import msgspec

from girginosvm.core.backup import contacts
from girginosvm.core.backup.jobs import Job, ReportProgress, Served, Workers, result_type
from girginosvm.core.backup.transfer_rate import TransferMeter
from girginosvm.core.clock import Clock
from girginosvm.core.errors import Problem
from girginosvm.daemon.worker.protocol import find_function


class StandInWorkers(Workers):
    """Calls the real function of a job in the event loop, unless ``answers`` has a coroutine for the job's type.

    Jobs and results are encoded and decoded, as on their way to a process. ``jobs`` lists all that were started.
    """

    def __init__(self, clock: Clock) -> None:
        super().__init__(clock)
        self.answers: dict[type, Callable[[Any, ReportProgress], Awaitable[Any]]] = {}
        self.jobs: list[Job[Any]] = []

    @contextlib.asynccontextmanager
    async def _start(self, job: Job[Any], meter: TransferMeter) -> AsyncIterator[Served[Any]]:
        job = _copy(job, type(job))
        self.jobs.append(job)
        await asyncio.sleep(0)
        answer = self.answers.get(type(job))
        result = await _answer(answer, job, meter) if answer else _call(meter, find_function(job), job, meter.record)
        if not isinstance(result, Generator):
            yield Served(_copy(result, result_type(job)), asyncio.Event().wait)
            return
        with contextlib.closing(result):
            yield Served(_copy(_call(meter, next, result), result_type(job)), asyncio.Event().wait)


def _call(meter: TransferMeter, function: Callable[..., Any], *arguments: Any) -> Any:
    contacts.take()
    try:
        return function(*arguments)
    finally:
        meter.contacts |= {contact.name: contact for contact in contacts.take()}


async def _answer(answer: Callable[..., Awaitable[Any]], job: Job[Any], meter: TransferMeter) -> Any:
    """No destination is opened, so the contacts follow from the result. Of several, an error has to name its own."""
    names = [spec.name for spec in contacts.destinations_in(job)]
    try:
        result = await answer(job, meter.record)
    except Problem as problem:
        fault = {"destination-failed": "unreachable", "destination-full": "full"}.get(problem.code)
        for name in names if fault else ():
            if len(names) == 1 or f"destination {name}" in problem.detail:
                meter.contacts[name] = contacts.Contact(name, 0, fault, problem.detail_message)
        raise
    meter.contacts |= {name: contacts.Contact(name, getattr(job, "size_bytes", 0)) for name in names}
    return result


def _copy(value: object, kind: Any) -> Any:
    return msgspec.msgpack.decode(msgspec.msgpack.encode(value), type=kind)
