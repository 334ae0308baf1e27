"""The age of the last leader contact, which every read needs: correct, cheap, and growing without a leader."""

from __future__ import annotations

import asyncio

import pytest

from girginosvm.core.errors import Unavailable
from girginosvm.daemon.agent.leader_contact import CACHE_MS, OUTDATED_AFTER_MS, LeaderContact
from girginosvm.features.cluster.node.placement import UNREACHABLE_AFTER_MS
from girginosvm.raft.status import Status
from tests.support.memory_state_machine import FakeClock


class RaftProcess:
    """A Raft process whose answers the test controls."""

    def __init__(self) -> None:
        self.age_ms: int | None = 0
        self.is_unreachable = False
        self.halt_reason = ""
        self.request_count = 0
        self.is_responding = asyncio.Event()
        self.is_responding.set()

    async def status(self) -> Status:
        self.request_count += 1
        await self.is_responding.wait()
        if self.is_unreachable:
            raise Unavailable("raft-away", "the Raft service of this node does not respond")
        return Status("n1", 1, 1, 1, 1, 0, self.halt_reason, 0, leader_silent_ms=self.age_ms)


@pytest.fixture
def raft() -> RaftProcess:
    return RaftProcess()


@pytest.fixture
def clock() -> FakeClock:
    clock = FakeClock()
    clock.mono = 50_000
    return clock


async def test_age_is_cached_and_grows_between_requests(raft: RaftProcess, clock: FakeClock):
    contact = LeaderContact(raft.status, clock)
    raft.age_ms = 30
    assert await contact.age_ms() == 30
    clock.mono += CACHE_MS - 1
    assert await contact.age_ms() == 30 + CACHE_MS - 1
    assert raft.request_count == 1
    clock.mono += 1
    raft.age_ms = 5
    assert await contact.age_ms() == 5
    assert raft.request_count == 2


async def test_concurrent_reads_share_one_request(raft: RaftProcess, clock: FakeClock):
    contact = LeaderContact(raft.status, clock)
    assert await asyncio.gather(*(contact.age_ms() for _ in range(50))) == [0] * 50
    assert raft.request_count == 1


async def test_age_grows_while_raft_process_is_unreachable(raft: RaftProcess, clock: FakeClock):
    contact = LeaderContact(raft.status, clock)
    await contact.age_ms()
    raft.is_unreachable = True
    clock.mono += 9_000
    assert await contact.age_ms() == 9_000
    clock.mono += 1_000
    assert await contact.age_ms() == 10_000


async def test_hanging_raft_process_delays_one_read_only(raft: RaftProcess, clock: FakeClock):
    contact = LeaderContact(raft.status, clock)
    await contact.age_ms()
    raft.is_responding.clear()
    clock.mono += 9_000
    async with asyncio.timeout(2):
        assert await contact.age_ms() == 9_000
    clock.mono += 1_000
    async with asyncio.timeout(0.1):
        assert [await contact.age_ms() for _ in range(100)] == [10_000] * 100
    raft.is_responding.set()
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert await contact.age_ms() == 0


async def test_age_is_none_without_any_contact(raft: RaftProcess, clock: FakeClock):
    contact = LeaderContact(raft.status, clock)
    raft.age_ms = None
    assert await contact.age_ms() is None


async def test_restarted_raft_process_keeps_earlier_contact(raft: RaftProcess, clock: FakeClock):
    contact = LeaderContact(raft.status, clock)
    await contact.age_ms()
    raft.age_ms = None
    clock.mono += 4_000
    assert await contact.age_ms() == 4_000


async def test_node_is_isolated_after_seconds_without_contact(raft: RaftProcess, clock: FakeClock):
    contact = LeaderContact(raft.status, clock)
    assert not await contact.is_isolated()
    raft.is_unreachable = True
    clock.mono += UNREACHABLE_AFTER_MS - 1
    assert not await contact.is_isolated()
    clock.mono += 1
    assert await contact.is_isolated()


async def test_node_without_any_contact_is_isolated(raft: RaftProcess, clock: FakeClock):
    raft.age_ms = None
    assert await LeaderContact(raft.status, clock).is_isolated()


async def test_node_is_outdated_after_a_minute_without_contact(raft: RaftProcess, clock: FakeClock):
    for age_ms in (0, None):
        contact, raft.age_ms, raft.is_unreachable = LeaderContact(raft.status, clock), age_ms, False
        assert not await contact.is_outdated()
        raft.is_unreachable = True
        clock.mono += OUTDATED_AFTER_MS - 1
        assert not await contact.is_outdated()
        clock.mono += 1
        assert await contact.is_outdated()


async def test_node_that_applies_no_entries_is_cut_off_although_it_has_a_leader(
    raft: RaftProcess, clock: FakeClock
) -> None:
    assert not await LeaderContact(raft.status, clock).is_cut_off()
    raft.halt_reason = "the disk is full"
    contact = LeaderContact(raft.status, clock)
    assert (await contact.is_cut_off(), await contact.is_isolated()) == (True, False)
