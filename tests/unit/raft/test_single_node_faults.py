"""Errors and crashes of a cluster of one member."""

from __future__ import annotations

import asyncio
import errno
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from girginosvm.core.errors import HostError, Invalid, OutcomeUnknown, Unavailable
from girginosvm.core.log_entries import ApplyHalted, ApplyResult, Entry
from girginosvm.raft.log.disk import DirectoryDisk
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.single_node import SingleNode
from tests.support.memory_state_machine import LOG, FakeClock, RecordingStateMachine, single_node
from tests.support.power_loss_disk import PowerLossDisk

SMALL = 8192


async def finish(node: SingleNode) -> None:
    async with asyncio.timeout(5):
        await node.stop()


class FailingStateMachine(RecordingStateMachine):
    """Raises errors that a `StateMachine` must not raise."""

    def __init__(self, error: Exception, method: str) -> None:
        super().__init__()
        self.error, self.method = error, method

    def apply(self, entry: Entry) -> ApplyResult:
        if self.method == "apply":
            raise self.error
        return super().apply(entry)

    def checkpoint(self) -> int:
        if self.method == "checkpoint":
            raise self.error
        return super().checkpoint()


@pytest.mark.parametrize("error", [OSError(errno.EIO, "Input/output error"), RuntimeError("no such thing")])
async def test_failed_checkpoint_does_not_fail_commands(error: Exception) -> None:
    state_machine = FailingStateMachine(error, "checkpoint")
    node = SingleNode(Journal(PowerLossDisk()), state_machine, FakeClock(), LOG, node="n1", compact_after_entries=1)
    await node.start()
    async with asyncio.timeout(5):
        assert await node.propose(b"x") == b"did x"
        assert await node.propose(b"y") == b"did y"
    assert state_machine.commands == [b"x", b"y"]
    await finish(node)


@pytest.mark.parametrize("error", [OSError(errno.EIO, "Input/output error"), RuntimeError("a bug")])
async def test_any_apply_error_halts_the_node(error: Exception) -> None:
    node = single_node(PowerLossDisk(), FailingStateMachine(error, "apply"))
    await node.start()
    async with asyncio.timeout(5):
        with pytest.raises(OutcomeUnknown):
            await node.propose(b"x")
        with pytest.raises(Unavailable):
            await node.propose(b"y")
    assert node.status().halt_reason
    await finish(node)


async def test_too_large_command_is_refused() -> None:
    state_machine = RecordingStateMachine()
    node = single_node(PowerLossDisk(), state_machine)
    await node.start()
    async with asyncio.timeout(5):
        with pytest.raises(Invalid, match="bytes"):
            await node.propose(bytes(5 * 1024 * 1024))
        assert await node.propose(b"y") == b"did y"
    await finish(node)


class BlockingStateMachine(RecordingStateMachine):
    """Blocks in `apply` until `go` is set, then halts."""

    def __init__(self) -> None:
        super().__init__()
        self.entered, self.go = threading.Event(), threading.Event()

    def apply(self, entry: Entry) -> ApplyResult:
        self.entered.set()
        self.go.wait(5)
        raise ApplyHalted("told to")


async def test_halt_during_stop_answers_the_caller() -> None:
    state_machine = BlockingStateMachine()
    node = single_node(PowerLossDisk(), state_machine)
    await node.start()
    proposal = asyncio.create_task(node.propose(b"x"))
    assert await asyncio.to_thread(state_machine.entered.wait, 5)
    stopping = asyncio.create_task(node.stop())
    await asyncio.sleep(0)
    state_machine.go.set()
    async with asyncio.timeout(5):
        await stopping
        with pytest.raises(OutcomeUnknown, match="told to"):
            await proposal


async def apply_commands(disk: PowerLossDisk, count: int) -> RecordingStateMachine:
    """Write `count` entries to the disk, and return the state machine that has applied them."""
    state_machine = RecordingStateMachine()
    node = single_node(disk, state_machine)
    await node.start()
    for number in range(count):
        await node.propose(b"c%d" % number)
    await finish(node)
    return state_machine


async def test_start_applies_missing_entries_once() -> None:
    disk = PowerLossDisk()
    complete = await apply_commands(disk, 9)
    state_machine = RecordingStateMachine()
    state_machine.entries = complete.entries[:4]
    node = single_node(disk, state_machine)
    assert state_machine.entries == complete.entries
    await node.start()
    await node.propose(b"next")
    assert [entry.index for entry in state_machine.entries] == list(range(1, 11))
    assert state_machine.entries[-1].timestamp_ms >= state_machine.entries[-2].timestamp_ms
    await finish(node)


async def test_start_fails_if_the_journal_begins_after_the_database() -> None:
    disk = PowerLossDisk()
    await apply_commands(disk, 400)
    journal = Journal(disk, segment_bytes=SMALL)
    while len(disk.durable) < 3:
        journal.append(Entry(journal.last_index + 1, 1, 1, "n1", (bytes(3000),)))
    journal.flush()
    assert journal.compact(journal.last_index) > 0
    with pytest.raises(HostError, match="the Raft log begins at") as caught:
        single_node(disk, RecordingStateMachine())
    assert caught.value.code == "database-behind"


async def test_failed_flush_ends_all_writes() -> None:
    class Failing(PowerLossDisk):
        def flush(self, name: str) -> None:
            if self.broken:
                raise OSError(errno.EIO, "Input/output error")
            super().flush(name)

        broken = False

    disk, state_machine = Failing(), RecordingStateMachine()
    node = single_node(disk, state_machine)
    await node.start()
    await node.propose(b"a")
    disk.broken = True
    with pytest.raises(OutcomeUnknown, match="could not be written"):
        await node.propose(b"b")
    disk.broken = False
    with pytest.raises(Unavailable, match="could not be written"):
        await node.propose(b"c")
    assert state_machine.commands == [b"a"]
    await finish(node)


CHILD = """
import asyncio, sys
from pathlib import Path
from tests.support.memory_state_machine import LOG, RecordingStateMachine, FakeClock
from girginosvm.core import failpoints
from girginosvm.raft.single_node import SingleNode
from girginosvm.raft.log.disk import DirectoryDisk
from girginosvm.raft.log.journal import Journal

async def main():
    failpoints.enable_failpoints("raft")
    journal = Journal(DirectoryDisk(Path(sys.argv[1])), segment_bytes=8192)
    node = SingleNode(journal, RecordingStateMachine(), FakeClock(), LOG, node="n1")
    await node.start()
    for number in range(200):
        await node.propose(b"c%03d" % number + bytes(200))
        print(number, flush=True)

asyncio.run(main())
"""


@pytest.mark.parametrize(
    "point",
    [
        "journal.write:before#90",
        "journal.write:after#90",
        "journal.flush:before#90",
        "journal.flush:after#90",
        "machine.apply:before#90",
        "machine.apply:after#90",
    ],
)
def test_killed_process_loses_no_acknowledged_command(tmp_path: Path, point: str) -> None:
    repository = Path(__file__).parents[3]
    child = subprocess.run(
        [sys.executable, "-c", CHILD, str(tmp_path / "journal")],
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
        env={"PYTHONPATH": str(repository), "GIRGINOSVM_POINTS_KILL": f"raft/{point}"},
    )
    assert child.returncode == -signal.SIGKILL, child.stderr
    acknowledged = len(child.stdout.split())
    assert acknowledged > 50
    journal = Journal(DirectoryDisk(tmp_path / "journal"), segment_bytes=SMALL)
    assert acknowledged <= len(journal.recovered_entries) <= acknowledged + 1
    assert [entry.commands[0][:4] for entry in journal.recovered_entries] == [
        b"c%03d" % n for n in range(len(journal.recovered_entries))
    ]
    journal.close()
