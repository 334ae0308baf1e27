"""Workers as real processes: results, errors, priority, and that nothing outlives them."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from girginosvm.core.backup.jobs import Workers
from girginosvm.core.clock import SystemClock
from girginosvm.core.errors import Conflict, HostError, InternalError
from girginosvm.core.system.child_process import own_command
from girginosvm.daemon.worker.client import ProcessWorkers
from tests.support.stand_in_workers import StandInWorkers
from tests.support.worker_jobs import Echo, Fail, KeepFiles, Processes, RunScript, Serve, Work

SECRET = "planted-secret-4711"


@pytest.fixture
def workers(tmp_path: Path) -> Workers:
    return ProcessWorkers(SystemClock(), tmp_path / "worker.sock", lowers_priority=False)


@pytest.fixture(params=["process", "stand-in"])
def any_workers(request: pytest.FixtureRequest, workers: Workers) -> Workers:
    return workers if request.param == "process" else StandInWorkers(SystemClock())


def living(processes: Processes) -> list[int]:
    def lives(process: int) -> bool:
        try:
            return Path(f"/proc/{process}/stat").read_text().rpartition(") ")[2][0] != "Z"
        except OSError:
            return False

    return [process for process in msgspec.structs.astuple(processes) if lives(process)]


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(60):
        while not condition():  # noqa: ASYNC110 - other processes change it
            await asyncio.sleep(0.02)


async def test_a_large_job_and_its_typed_result_arrive_unchanged(any_workers: Workers):
    data = os.urandom(3 << 20)
    assert (await any_workers.run(Echo(data))).data == data


async def test_the_problem_of_a_job_is_raised_with_its_translation(any_workers: Workers):
    with pytest.raises(Conflict) as raised:
        await any_workers.run(Fail("problem"))
    assert (raised.value.code, raised.value.hint) == ("vm-busy", "wait")
    assert raised.value.detail_message is not None


async def test_a_worker_has_low_priority_and_shows_its_job_to_no_other_process(tmp_path: Path):
    result = await ProcessWorkers(SystemClock(), tmp_path / "none").run(Echo(SECRET.encode()))
    assert result.niceness == min(19, os.nice(0) + 10)
    assert result.io_priority == "best-effort: prio 7"
    assert SECRET.encode() not in result.visible_to_others


async def test_a_job_that_hangs_fails_and_is_ended(tmp_path: Path):
    workers = ProcessWorkers(SystemClock(), tmp_path / "none", stall_s=0.3)
    with pytest.raises(HostError, match=r"has read and written nothing for 0\.3 s"):
        await asyncio.wait_for(workers.run(Work(str(tmp_path / "cleaned"))), 60)
    assert (tmp_path / "cleaned").exists()


async def test_a_job_does_not_hang_while_its_program_works_or_while_it_serves(tmp_path: Path):
    workers = ProcessWorkers(SystemClock(), tmp_path / "none", lowers_priority=False, stall_s=1.5)
    script = "for _ in $(seq 25); do echo >/dev/null; sleep 0.1; done; echo done"
    async with workers.serve(Serve(str(tmp_path / "cleaned"))) as served:
        assert (await workers.run(RunScript(script))).strip() == "done"
        os.kill(served.ready.job, signal.SIGKILL)
        with pytest.raises(HostError, match="killed by signal 9"):
            await served.wait()


async def test_a_full_disk_is_named(workers: Workers):
    with pytest.raises(HostError, match="No space left") as raised:
        await workers.run(Fail("full"))
    assert raised.value.code == "disk-full"


async def test_a_bug_is_logged_without_its_text(workers: Workers, capfd: pytest.CaptureFixture[str]):
    job = Fail("bug", SECRET)
    with pytest.raises(InternalError, match="ValueError") as raised:
        await workers.run(job)
    log = capfd.readouterr().err
    assert "worker_jobs.py" in log
    assert SECRET not in f"{log} {raised.value.body()} {job}"


async def test_a_cancelled_job_has_shown_progress_and_cleans_up(workers: Workers, tmp_path: Path):
    task = asyncio.create_task(workers.run(Work(str(tmp_path / "cleaned")), operation="op"))
    await until(lambda: workers.transfer_of("op"))
    assert workers.transfer_of("op").percent == 25
    task.cancel()
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert (tmp_path / "cleaned").exists()
    assert workers.transfer_of("op") is None


@pytest.mark.parametrize("hangs", [False, True])
async def test_a_serving_job_ends_with_its_programs_when_the_block_is_left(workers: Workers, tmp_path: Path, hangs):
    async with workers.serve(Serve(str(tmp_path / "cleaned"), hangs=hangs)) as served:
        assert len(living(served.ready)) == 3
    assert living(served.ready) == []
    assert (tmp_path / "cleaned").exists() != hangs


@pytest.mark.parametrize(
    ("victim", "number", "message"),
    [
        ("job", signal.SIGKILL, "killed by signal 9"),
        ("keeper", signal.SIGKILL, "was stopped"),
        ("keeper", signal.SIGTERM, "was stopped"),
    ],
)
async def test_a_killed_worker_fails_and_leaves_nothing(workers: Workers, tmp_path: Path, victim, number, message):
    async with workers.serve(Serve(str(tmp_path / "cleaned"), detaches=victim == "job")) as served:
        os.kill(getattr(served.ready, victim), number)
        with pytest.raises(HostError, match=message):
            await served.wait()
    await until(lambda: not living(served.ready))


async def test_the_files_of_a_killed_job_are_deleted_and_those_of_another_job_stay(workers: Workers):
    async with workers.serve(KeepFiles()) as other:
        async with workers.serve(KeepFiles()) as killed:
            os.kill(killed.ready[0], signal.SIGKILL)
        assert [await asyncio.to_thread(os.path.isdir, job.ready[1]) for job in (killed, other)] == [False, True]
        os.kill(other.ready[0], signal.SIGKILL)


AGENT = """
import asyncio, msgspec, pathlib, sys
from girginosvm.core.clock import SystemClock
from girginosvm.daemon.worker.client import ProcessWorkers
from tests.support.worker_jobs import Serve

async def main():
    workers = ProcessWorkers(SystemClock(), pathlib.Path(sys.argv[1]), lowers_priority=False)
    async with workers.serve(Serve(sys.argv[1])) as served:
        print(msgspec.json.encode(served.ready).decode(), flush=True)
        await served.wait()

asyncio.run(main())
"""


async def test_a_worker_ends_with_a_killed_agent(tmp_path: Path):
    agent = await asyncio.create_subprocess_exec(
        sys.executable, "-c", AGENT, str(tmp_path / "cleaned"), stdout=subprocess.PIPE
    )
    processes = msgspec.json.decode(await agent.stdout.readline(), type=Processes)
    agent.kill()
    await agent.wait()
    await until(lambda: not living(processes))
    assert (tmp_path / "cleaned").exists()


async def test_a_socket_without_a_service_is_an_error(workers: Workers, tmp_path: Path):
    with socket.socket(socket.AF_UNIX) as unused:
        unused.bind(str(tmp_path / "worker.sock"))
    with pytest.raises(HostError, match="cannot start a worker: Connection refused"):
        await workers.run(Echo(b""))


async def test_two_long_jobs_run_at_a_time_and_the_others_in_their_order(workers: Workers):
    entered, release = [], asyncio.Event()

    async def hold(number: int) -> None:
        async with workers.slot():
            entered.append(number)
            await release.wait()

    tasks = [asyncio.create_task(hold(number)) for number in range(5)]
    await asyncio.sleep(0)
    assert (entered, workers.has_free_slot()) == ([0, 1], False)
    release.set()
    await asyncio.gather(*tasks)
    assert entered == [0, 1, 2, 3, 4]


def test_a_worker_that_is_started_by_hand_explains_itself():
    result = subprocess.run(
        own_command("worker"), stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    assert (result.returncode, "The agent starts it" in result.stderr) == (2, True)
