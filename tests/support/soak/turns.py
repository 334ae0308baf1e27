"""Runs files of tests side by side, each in a pytest of its own, and records their results."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import Sequence
from pathlib import Path

from tests.support.soak.checkout import Checkout
from tests.support.soak.plan import SoakFile, next_file
from tests.support.soak.results import read_results, record_result

_TEARDOWN_S = 60


class Turns:
    """One run of `make soak`. ``outcomes`` says for each file that has ended whether it has passed."""

    def __init__(self, checkout: Checkout, results: Path, logs: Path) -> None:
        self._checkout = checkout
        self._results = results
        self._logs = logs
        self.outcomes: dict[str, bool] = {}

    async def run(self, files: Sequence[SoakFile], jobs: int, deadline_s: float) -> None:
        """Run up to ``jobs`` files at a time. A file begins only if it is expected to end before the deadline."""
        waiting, results = list(files), read_results(self._results)
        running: dict[int, SoakFile] = {}
        tasks: dict[asyncio.Task[None], int] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                for slot in set(range(jobs)) - set(running):
                    if file := next_file(waiting, running.values(), results, deadline_s - time.monotonic(), jobs):
                        waiting.remove(file)
                        running[slot] = file
                        tasks[group.create_task(self._run_file(file, slot))] = slot
                if not running:
                    return
                for task in (await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED))[0]:
                    del running[tasks.pop(task)]

    async def _run_file(self, file: SoakFile, slot: int) -> None:
        log = self._logs / f"{file.path.removeprefix('tests/').removesuffix('.py')}.log"
        log.parent.mkdir(parents=True, exist_ok=True)
        log.write_text("")
        began = time.monotonic()
        codes = [await self._run_pytest(file, system, slot, log) for system in file.systems]
        seconds, lines = time.monotonic() - began, log.read_text(errors="replace").splitlines()
        # A test that ends its process with the exit code 0 leaves no closing line.
        has_passed = not any(codes) and sum(line.startswith("levels run: ") for line in lines) == len(codes)
        record_result(self._results, file.path, self._checkout.commit, seconds, has_passed=has_passed)
        self.outcomes[file.path] = has_passed
        print(f"{'passed' if has_passed else 'FAILED'} {seconds:5.0f} s  {file.path}", flush=True)
        if not has_passed:
            causes = [line for line in lines if line.startswith("failed: ")] or [
                line for line in lines if line.startswith("E ")
            ]
            print(*(f"    {line}" for line in (*causes[:3], f"output: {log}")), sep="\n", flush=True)

    async def _run_pytest(self, file: SoakFile, system: str, slot: int, log: Path) -> int:
        """Return the exit code. When the run is interrupted, the tests get time to remove their hosts and disks."""
        with log.open("ab") as output:
            process = await asyncio.create_subprocess_exec(
                *self._checkout.test_command(file, system),
                cwd=self._checkout.directory,
                env=self._checkout.environment | {"TEST_PORT_RANGE": str(slot)},
                stdin=asyncio.subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        try:
            return await process.wait()
        except asyncio.CancelledError:
            print(f"interrupting {file.path}, which has {_TEARDOWN_S} s to clean up", flush=True)
            with contextlib.suppress(ProcessLookupError, TimeoutError):
                os.killpg(process.pid, signal.SIGINT)
                await asyncio.wait_for(process.wait(), _TEARDOWN_S)
            raise
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # also what the tests have left running
