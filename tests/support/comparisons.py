"""Lets a cluster of real processes compare its databases now, and changes a row in one of them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from girginosvm import __version__
from girginosvm.core import codec
from girginosvm.core.clock import SystemClock, SystemRandomSource, new_request_id
from girginosvm.core.errors import Problem
from girginosvm.core.logger import Logger
from girginosvm.features.administration.cluster.comparison_commands import StartComparison
from girginosvm.raft.ipc.client import RaftClient
from girginosvm.state import sqlite
from tests.support.node_processes import Node


def database_of(node: Node) -> Path:
    return node.root / "var/lib/girginosvm/db/state.db"


def read_rows(database: Path, sql: str) -> list[sqlite.Row]:
    with contextlib.closing(sqlite.open_reader(database)) as db:
        return sqlite.fetch_all(db, sql)


def change_by_hand(node: Node, sql: str) -> None:
    """Change one row in the database of a running node, past the log."""
    with contextlib.closing(sqlite.open_writer(database_of(node))) as db:
        db.execute(sql)
        assert db.changes() == 1


async def _start_comparison(node: Node) -> int:
    """Propose what the leader proposes once an hour. Returns the entry, or 0 if that is not possible now."""
    connected, path = asyncio.Event(), node.root / "run/girginosvm/raft.sock"
    client = RaftClient(path, release=__version__, on_change=lambda _: connected.set(), logger=Logger(level="error"))
    connection = asyncio.create_task(client.run())
    try:
        await asyncio.wait_for(connected.wait(), 30)
        now_ms = (await client.status()).last_timestamp_ms
        request_id = new_request_id(SystemClock(), SystemRandomSource(), not_before_ms=now_ms)
        body = codec.encode(StartComparison())
        command = codec.encode_node_command(client.member, request_id, StartComparison.action.name, body, level=4)
        outcome = codec.decode_outcome(await client.propose(command))
        return 0 if outcome.problem else outcome.index
    except Problem:
        return 0
    finally:
        connection.cancel()


def wait_for_comparison(nodes: Sequence[Node]) -> list[str]:
    """Wait until all nodes have all reports of the newest comparison. Returns what `doctor` says on each, as a code."""
    for node in nodes:
        node.call("GET", "/v1/nodes?fresh=1")
        sql = "SELECT member FROM comparison JOIN comparison_report USING (log_index)"
        node.wait_until(lambda: len(read_rows(database_of(node), sql)) == len(nodes), "all digests")  # noqa: B023
    return [comparison_check(node)["code"].removeprefix("comparison.") for node in nodes]


def compare(nodes: Sequence[Node]) -> list[str]:
    """Run a comparison of all members of a cluster. Returns what `doctor` says on each, as a code."""
    for node in nodes:  # one that gets the entry only as part of a snapshot would miss it
        node.call("GET", "/v1/nodes?fresh=1")
    nodes[0].wait_until(lambda: asyncio.run(_start_comparison(nodes[0])), "the start of a comparison")
    return wait_for_comparison(nodes)


def comparison_check(node: Node) -> Any:
    (check,) = [check for check in node.call("GET", "/v1/doctor")["checks"] if check["name"] == "comparison"]
    return check
