"""Programs on the host."""

import sys
import time

import pytest

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.process import run, run_checked


async def test_run_passes_arguments_and_input() -> None:
    ran = await run("cat", "-", stdin=b"$(id)\n")
    assert (ran.code, ran.out) == (0, "$(id)\n")
    assert (await run("printf", "%s", "; rm -rf $HOME")).out == "; rm -rf $HOME"


async def test_run_kills_program_after_timeout() -> None:
    began = time.monotonic()
    with pytest.raises(HostError) as caught:
        await run("tail", "-f", "/dev/null", timeout_s=0.1)
    assert caught.value.code == "program-timeout"
    assert time.monotonic() - began < 5


async def test_run_truncates_endless_output() -> None:
    ran = await run(sys.executable, "-c", "import sys; sys.stdout.write('x' * (3 << 20))")
    assert (ran.code, len(ran.out), ran.truncated) == (0, 1 << 20, True)


async def test_run_checked_refuses_truncated_output() -> None:
    assert await run_checked("printf", "%s", "12345", max_bytes=5) == "12345"
    with pytest.raises(HostError, match="more than 4 bytes"):
        await run_checked("printf", "%s", "12345", max_bytes=4)


async def test_run_reports_missing_and_failing_programs() -> None:
    with pytest.raises(HostError, match="cannot run no-such-program"):
        await run("no-such-program")
    with pytest.raises(HostError, match="No such file"):
        await run_checked("ls", "/no/such/path")


async def test_program_that_makes_no_progress_is_killed() -> None:
    with pytest.raises(HostError, match="made no progress"):
        await run("sleep", "600", timeout_s=600, stall_s=0.05)


async def test_program_that_makes_progress_runs_until_its_time_limit() -> None:
    with pytest.raises(HostError, match="did not finish"):
        await run("dd", "if=/dev/zero", "of=/dev/null", timeout_s=2.5, stall_s=1)
