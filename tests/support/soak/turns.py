"""Runs files of tests side by side, each in a pytest of its own, and records their results and what they use."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.support.soak.checkout import ENVIRONMENT, Checkout, pytest_command
from tests.support.soak.plan import SoakFile, next_file
from tests.support.soak.processor_time import ProcessorTime
from tests.support.soak.records import RECORDS, Record, group_paths, read_records, write_records
from tests.support.soak.repository import Repository
from tests.support.soak.results import RESULTS, Result, record_result
from tests.support.soak.slot import Slot

_TEARDOWN_S = 60


class Turns:
    """One run of `make soak` for the repository ``root``, or with ``is_quick`` of `make record`, which has no results.

    ``outcomes`` says for each file that has ended whether it has passed.
    """

    def __init__(self, root: Path, checkout: Checkout, *, is_quick: bool) -> None:
        self._root = root
        self._checkout = checkout
        self._is_quick = is_quick
        self._paths = sorted(Repository(checkout.directory).paths_at(checkout.commit) or ())
        self._slots: dict[int, Slot] = {}
        self.outcomes: dict[str, bool] = {}

    async def run(self, files: Sequence[SoakFile], results: Mapping[str, Result], jobs: int, deadline_s: float) -> None:
        """Run up to ``jobs`` files at a time. A file begins only if it is expected to end before the deadline."""
        waiting, cores = list(files), len(os.sched_getaffinity(0))
        running: dict[int, SoakFile] = {}
        tasks: dict[asyncio.Task[None], int] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                for number in sorted(set(range(jobs)) - set(running)):
                    if file := next_file(waiting, running.values(), results, deadline_s - time.monotonic(), cores):
                        waiting.remove(file)
                        running[number] = file
                        tasks[group.create_task(self._run_file(file, number))] = number
                if not running:
                    return
                for task in (await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED))[0]:
                    del running[tasks.pop(task)]

    def _prepare_slot(self, number: int) -> Slot:
        if number not in self._slots:
            directory = self._checkout.directory.with_name(f"slot-{number}")
            self._slots[number] = Slot(self._checkout.directory, directory, self._paths)
            if number == 0 and not self._slots[number].has_access_times:
                print(f"The files stay due: {directory} keeps no access times. Mount it without `noatime`", flush=True)
        self._slots[number].forget_reads()
        return self._slots[number]

    async def _run_file(self, file: SoakFile, number: int) -> None:
        slot = self._prepare_slot(number)
        log = slot.directory.with_name("logs") / f"{file.path.removeprefix('tests/').removesuffix('.py')}.log"
        log.parent.mkdir(parents=True, exist_ok=True)
        log.write_text("")
        began = time.monotonic()
        with ProcessorTime(str(number)) as counter:
            commands = [pytest_command(file, system, is_quick=self._is_quick) for system in file.systems]
            codes = [await self._run_pytest(file, counter.command(command), number, log) for command in commands]
            seconds, processor_s = time.monotonic() - began, counter.seconds()
        lines = log.read_text(errors="replace").splitlines()
        # A test that ends its process with the exit code 0 leaves no closing line.
        has_passed = not any(codes) and sum(line.startswith("levels run: ") for line in lines) == len(codes)
        commit = self._checkout.commit
        if not self._is_quick:
            record_result(self._root / RESULTS, file.path, commit, seconds, processor_s, has_passed=has_passed)
        if has_passed and slot.has_access_times:
            record = Record(commit, not self._is_quick, group_paths(slot.paths_read(), self._paths))
            write_records(self._root / RECORDS, read_records(self._root / RECORDS) | {file.path: record})
        self.outcomes[file.path] = has_passed
        processor = "" if processor_s is None else f", {processor_s:5.0f} s of processor time"
        print(f"{'passed' if has_passed else 'FAILED'} {seconds:5.0f} s{processor}  {file.path}", flush=True)
        if not has_passed:
            causes = [line for line in lines if line.startswith("failed: ")] or [
                line for line in lines if line.startswith("E ")
            ]
            print(*(f"    {line}" for line in (*causes[:3], f"output: {log}")), sep="\n", flush=True)

    async def _run_pytest(self, file: SoakFile, command: Sequence[str], number: int, log: Path) -> int:
        """Return the exit code. When the run is interrupted, the tests get time to remove their hosts and disks."""
        with log.open("ab") as output:
            process = await asyncio.create_subprocess_exec(
                *command,
                cwd=self._slots[number].directory,
                env=ENVIRONMENT | {"TEST_PORT_RANGE": str(number), "FAILED_LOGS": f"{self._root}/.cache/failed-logs"},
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
