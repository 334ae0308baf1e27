"""Errors at the start of the agent: one log line and an exit code for each kind, never a traceback."""

import asyncio
import contextlib
import fcntl
import json
import os
import pty
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import Conflict, HostError, find_problem
from girginosvm.raft.ipc.protocol import Hello, encode_frame, read_frame

REPO = Path(__file__).parents[4]


async def run_agent(root: Path, *arguments: str) -> tuple[int, list[dict[str, Any]]]:
    """Run an agent process that must end by itself, and return its exit code and log."""
    environment = {name: text for name, text in os.environ.items() if not name.startswith("GIRGINOSVM_")}
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "girginosvm",
        "agent",
        "--fake-host",
        "--root",
        str(root),
        *arguments,
        cwd=REPO,
        env=environment,
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        async with asyncio.timeout(30):
            _, err = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
    return process.returncode or 0, [json.loads(line) for line in err.decode().splitlines()]


@contextlib.asynccontextmanager
async def fake_raft_process(root: Path, release: str) -> AsyncIterator[None]:
    """Listen on the Raft socket and greet like another release."""

    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await read_frame(reader)
        writer.write(encode_frame(Hello(release, "other-member")))
        await writer.drain()
        writer.close()

    path = root / "run/girginosvm/raft.sock"
    path.parent.mkdir(parents=True)
    server = await asyncio.start_unix_server(greet, path)
    try:
        yield
    finally:
        server.close()


async def test_raft_process_of_another_release_is_rejected(tmp_path: Path) -> None:
    async with fake_raft_process(tmp_path, "9.9.9"):
        code, lines = await run_agent(tmp_path)
    assert code == Conflict.exit_code
    assert lines[-1]["code"] == "release-differs"
    assert "9.9.9" in lines[-1]["detail"]


@pytest.mark.soak
async def test_occupied_port_is_named(tmp_path: Path) -> None:
    raft = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "girginosvm", "raft", "--root", str(tmp_path), cwd=REPO, stderr=asyncio.subprocess.DEVNULL
    )
    try:
        with socket.create_server(("127.0.0.1", 0)) as taken:
            port = str(taken.getsockname()[1])
            code, lines = await run_agent(tmp_path, "--port", port)
    finally:
        raft.terminate()
        await raft.wait()
    assert code == HostError.exit_code
    assert (lines[-1]["code"], port in lines[-1]["detail"]) == ("port-taken", True)


@pytest.mark.soak
async def test_agent_with_raft_process_ends_if_port_is_occupied(tmp_path: Path) -> None:
    """It used to start the agent again and again."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        code, lines = await run_agent(tmp_path, "--dev", "--port", port)
    assert (code, lines[-1]["code"]) == (HostError.exit_code, "port-taken")
    assert not (tmp_path / "var/lib/girginosvm/raft").exists()


def test_refused_start_ends_with_sentence_on_terminal(tmp_path: Path) -> None:
    terminal, stderr = pty.openpty()
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        words = [sys.executable, "-m", "girginosvm", "agent", "--dev", "--fake-host", "--root", str(tmp_path)]
        process = subprocess.run([*words, "--port", port], cwd=REPO, stderr=stderr, timeout=60, check=False)
    lines = os.read(terminal, 65536).decode().splitlines()
    os.close(terminal)
    os.close(stderr)
    assert process.returncode == HostError.exit_code
    assert lines[-2] == f"girginosvm agent: cannot listen on 0.0.0.0:{port}: Address already in use (port-taken)"
    assert lines[-1].startswith("  hint: to see which process uses the port: ss -ltnp")


async def test_second_agent_ends_and_keeps_the_socket_of_the_first(tmp_path: Path) -> None:
    """Otherwise the command line could not reach the first agent any more."""
    run = tmp_path / "run/girginosvm"
    run.mkdir(parents=True)
    with socket.socket(socket.AF_UNIX) as first, open(run / "agent.lock", "w") as lock:  # noqa: ASYNC230
        first.bind(str(run / "agent.sock"))
        fcntl.flock(lock, fcntl.LOCK_EX)
        before = (run / "agent.sock").stat().st_ino
        code, lines = await run_agent(tmp_path)
        assert (code, lines[-1]["code"]) == (HostError.exit_code, "agent-running")
        assert (run / "agent.sock").stat().st_ino == before


@pytest.mark.soak
async def test_raft_process_uses_the_log_level_of_the_settings(tmp_path: Path) -> None:
    raft = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "girginosvm",
        "raft",
        "--root",
        str(tmp_path),
        cwd=REPO,
        stderr=asyncio.subprocess.PIPE,
        env={**os.environ, "GIRGINOSVM_LOG_LEVEL": "error"},
    )
    async with asyncio.timeout(30):
        while not (tmp_path / "run/girginosvm/raft.sock").exists():  # noqa: ASYNC110 - another process makes it
            await asyncio.sleep(0.01)
        raft.terminate()
        _, stderr = await raft.communicate()
    assert stderr == b""


def test_exception_group_without_a_problem_is_a_bug() -> None:
    inner = ExceptionGroup("tasks", [ValueError("a bug"), ExceptionGroup("more", [HostError("x-y", "detail")])])
    assert isinstance(find_problem(inner), HostError)
    assert find_problem(ExceptionGroup("tasks", [ValueError("a bug")])) is None
