"""A raft or agent process that records when a write passes each stage, for `write_stages`.

It is started as `python -m tests.benchmarks.stage_recorder raft|agent ...`. At its end it writes the records (stage,
nanoseconds of the monotonic clock) to `STAGES`/PID.
"""

from __future__ import annotations

import atexit
import functools
import json
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from girginosvm.__main__ import main

_records: list[tuple[str, int]] = []


def record_stage(stage: str) -> None:
    _records.append((stage, time.monotonic_ns()))


def record_calls(owner: Any, method: str, stage: str, *, when: Callable[..., bool] = lambda *_: True) -> None:
    """Record each call of the method."""
    original = getattr(owner, method)

    @functools.wraps(original)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        if when(*args):
            record_stage(stage)
        return original(*args, **kwargs)

    setattr(owner, method, wrapper)


def record_returns(owner: Any, method: str, stage: str) -> None:
    """Record each return of the method."""
    original = getattr(owner, method)

    @functools.wraps(original)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        try:
            return original(*args, **kwargs)
        finally:
            record_stage(stage)

    setattr(owner, method, wrapper)


def record_raft_process() -> None:
    from girginosvm.raft import cluster_node, raw_node
    from girginosvm.raft.apply import apply_thread
    from girginosvm.raft.consensus import proposals
    from girginosvm.raft.ipc import server
    from girginosvm.raft.log import journal_writer
    from girginosvm.state import checkpoints

    record_calls(cluster_node.ClusterNode, "submit", "raft: received from agent")
    record_calls(raw_node.RawNode, "propose", "raft: proposed to node")
    record_calls(journal_writer.JournalWriterThread, "submit", "flush: submitted", when=_has_entries)
    record_calls(
        journal_writer, "write_batch", "flush: started", when=lambda _, records, *__: _has_entries(None, 0, records)
    )
    record_returns(journal_writer, "write_batch", "flush: done")
    record_calls(apply_thread.ApplyThread, "submit", "apply: submitted")
    record_calls(apply_thread.ApplyThread, "_run_task", "apply: started")
    record_returns(apply_thread.ApplyThread, "_run_task", "apply: done")
    record_calls(checkpoints.Checkpoints, "run_if_due", "checkpoint: started")
    record_returns(checkpoints.Checkpoints, "run_if_due", "checkpoint: done")
    record_calls(proposals.ProposalQueue, "on_applied", "raft: applied")
    record_calls(server._ClientConnection, "_send_result", "raft: answered")


def _has_entries(_: Any, __: int, records: Any) -> bool:
    from girginosvm.raft.log.journal_records import AppendRecord

    return any(isinstance(record, AppendRecord) for record in records)


def record_agent() -> None:
    from girginosvm.http import routes
    from girginosvm.raft.ipc import client, protocol

    record_calls(routes.Routes, "_agent_request", "agent: request received")
    record_calls(client.RaftClient, "propose", "agent: proposed")
    record_calls(
        client.RaftClient,
        "_on_message",
        "agent: outcome received",
        when=lambda _, message: isinstance(message, protocol.Response),
    )
    record_calls(routes, "json_response", "agent: answered")


def _save_records() -> None:
    (Path(os.environ["STAGES"]) / str(os.getpid())).write_text(json.dumps(_records))


if __name__ == "__main__":
    {"raft": record_raft_process, "agent": record_agent}[sys.argv[1]]()
    atexit.register(_save_records)
    sys.exit(main())
