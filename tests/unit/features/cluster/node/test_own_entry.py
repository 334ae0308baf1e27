"""A node reads whether an action is still wanted after an entry of its own has gone through the log."""

from __future__ import annotations

import asyncio

import pytest

from girginosvm.core.errors import NoQuorum, PreconditionFailed, Unavailable
from girginosvm.core.feature_levels import LEVELS
from girginosvm.core.node_control import RaftView
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.member_records import FIRST, SECOND, add_member


def member(engine, tmp_path, *others):
    for number, node in enumerate((FIRST, *others)):
        add_member(engine, node, f"n{number}")
    return ReconcilerHarness(engine, tmp_path, node=FIRST).context


def applied_index(context):
    return read_after_own_entry(context, lambda reader: reader.applied_index)


@pytest.mark.parametrize("level", LEVELS)
async def test_concurrent_callers_share_one_entry_at_each_level(level, tmp_path):
    engine = Engine(level=level)
    context, before = member(engine, tmp_path, SECOND), engine.reader.applied_index
    assert await asyncio.gather(*(applied_index(context) for _ in range(20))) == [before + 1] * 20
    assert await applied_index(context) == before + 2
    engine.close()


async def test_caller_does_not_rely_on_an_entry_that_was_proposed_before_its_call(engine, tmp_path):
    context, is_committed, answer = member(engine, tmp_path, SECOND), asyncio.Event(), asyncio.Event()
    propose, before = context.propose, engine.reader.applied_index

    async def answer_late(command):
        await propose(command)
        is_committed.set()
        await answer.wait()

    context.propose = answer_late
    first = asyncio.create_task(applied_index(context))
    await is_committed.wait()
    later = asyncio.gather(applied_index(context), applied_index(context))
    await asyncio.sleep(0)
    answer.set()
    assert (await first, await later) == (before + 1, [before + 2] * 2)


async def test_nothing_is_read_without_a_quorum(engine, tmp_path):
    context, reads = member(engine, tmp_path, SECOND), []

    async def refuse(command):
        raise NoQuorum("no-leader", "no leader was found in time")

    context.propose = refuse
    calls = (read_after_own_entry(context, reads.append) for _ in range(2))
    errors = await asyncio.gather(*calls, return_exceptions=True)
    assert [(type(error), error.code) for error in errors] == [(Unavailable, "start-unsure")] * 2
    assert not reads


async def test_report_that_the_log_calls_late_counts_as_an_entry(engine, tmp_path):
    context = member(engine, tmp_path, SECOND)

    async def refuse(command):
        raise PreconditionFailed("report-late", "the Raft process has sent a newer report")

    context.propose = refuse
    assert await applied_index(context) == engine.reader.applied_index


async def test_only_member_needs_no_entry_unless_raft_knows_another_voter(engine, tmp_path):
    context, before = member(engine, tmp_path), engine.reader.applied_index
    assert await applied_index(context) == before

    async def view():
        return RaftView(leader="", voters=frozenset({FIRST, SECOND}))

    context.control.view = view
    assert await applied_index(context) == before + 1
