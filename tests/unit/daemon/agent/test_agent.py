"""Starting, stopping and restarting the agent."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.core import settings
from girginosvm.core.logger import Logger
from girginosvm.daemon.agent.agent import RESTART, Agent
from girginosvm.state.reader import ReaderPool


@pytest.mark.parametrize("stop_signal", [False, True])
def test_stop_signal_during_a_restart_prevents_the_restart(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stop_signal: bool
) -> None:
    agent = Agent(settings.load(str(tmp_path), {}), Logger(level="error"))

    async def serve(group: Any) -> None:
        agent._request_restart()

    async def close() -> None:
        if stop_signal:
            os.kill(os.getpid(), signal.SIGTERM)
            await asyncio.to_thread(lambda: None)  # when this returns, the event loop has handled the signal

    monkeypatch.setattr(agent, "_serve", serve)
    monkeypatch.setattr(agent, "_close", close)
    assert asyncio.run(agent.run()) == (0 if stop_signal else RESTART)


def test_agent_starts_on_a_host_so_busy_that_each_read_misses_its_deadline(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(ReaderPool.read.__kwdefaults__, "deadline_s", 0)
    config = settings.load(str(tmp_path), {"GIRGINOSVM_BIND": "127.0.0.1"}, fake_host=True)
    agent = Agent(msgspec.structs.replace(config, port=0), Logger(level="error"))
    start_last_part, has_started = agent._start_cluster_reconcilers, []

    def stop_after_last_part(*arguments: Any) -> None:
        start_last_part(*arguments)
        has_started.append(True)
        agent._on_signal()

    monkeypatch.setattr(agent, "_start_cluster_reconcilers", stop_after_last_part)
    with subprocess.Popen([sys.executable, "-m", "girginosvm", "raft", "--root", str(tmp_path)]) as raft:
        try:
            assert asyncio.run(asyncio.wait_for(agent.run(), 60)) == 0
        finally:
            raft.terminate()
    assert has_started
