"""Tasks share a read, but never get one that is older than their call."""

from __future__ import annotations

import asyncio

import pytest

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.drbd.shared_read import SharedRead


class Source:
    """A read returns its number when ``may_end`` is set. Those in ``failing`` fail."""

    def __init__(self, *failing: int) -> None:
        self.has_begun, self.may_end = asyncio.Event(), asyncio.Event()
        self._failing, self._count = failing, 0

    async def read(self) -> int:
        self._count += 1
        self.has_begun.set()
        await self.may_end.wait()
        if self._count in self._failing:
            raise HostError("program-failed", "drbdsetup has failed")
        return self._count


async def test_callers_share_the_first_read_that_begins_after_their_call() -> None:
    source = Source()
    read = SharedRead(source.read)
    early = asyncio.gather(*(read() for _ in range(200)))
    await source.has_begun.wait()
    late = asyncio.gather(*(read() for _ in range(200)))
    source.may_end.set()
    assert (set(await early), set(await late), await read()) == ({1}, {2}, 3)


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_read_that_ends_without_a_result_is_repeated_for_the_others(is_cancelled: bool) -> None:
    source = Source(1)
    read = SharedRead(source.read)
    first, others = asyncio.create_task(read()), asyncio.gather(read(), read())
    await source.has_begun.wait()
    if is_cancelled:
        first.cancel()
    source.may_end.set()
    with pytest.raises(asyncio.CancelledError if is_cancelled else HostError):
        await first
    assert await others == [2, 2]
