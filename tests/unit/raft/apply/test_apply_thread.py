"""The thread that applies entries."""

from __future__ import annotations

import threading

import pytest

from girginosvm.core.log_entries import ApplyHalted, Entry
from girginosvm.raft.apply.apply_thread import ApplyThread, CheckpointDone
from tests.support.memory_state_machine import RecordingStateMachine


def test_results_are_returned_before_the_halt() -> None:
    state_machine = RecordingStateMachine()
    state_machine.halt_at = 3
    woken = threading.Semaphore(0)
    apply_thread = ApplyThread(state_machine, woken.release)
    apply_thread.submit([Entry(index, 1, index, "n1", (b"x",)) for index in range(1, 6)])
    apply_thread.close()
    assert woken.acquire(blocking=False)
    assert [entry.index for entry, _ in apply_thread.take_results()] == [1, 2]
    with pytest.raises(ApplyHalted, match="told to"):
        apply_thread.take_results()


def test_failed_checkpoint_is_reported_with_its_error() -> None:
    class FullDisk(RecordingStateMachine):
        def checkpoint(self) -> int:
            raise OSError(28, "No space left on device")

    woken = threading.Semaphore(0)
    apply_thread = ApplyThread(FullDisk(), woken.release)
    apply_thread.checkpoint()
    apply_thread.submit([Entry(1, 1, 1, "n1", (b"x",))])
    results = []
    while len(results) < 2:
        assert woken.acquire(timeout=5)
        results += apply_thread.take_results()
    checkpoint, (entry, _) = results
    assert checkpoint == CheckpointDone(0, "OSError: [Errno 28] No space left on device")
    assert entry.index == 1
    apply_thread.close()


def test_entries_that_wait_together_wake_the_node_once() -> None:
    all_submitted, woken = threading.Event(), threading.Semaphore(0)

    class Waiting(RecordingStateMachine):
        def apply(self, entry):
            all_submitted.wait()
            return super().apply(entry)

    apply_thread = ApplyThread(Waiting(), woken.release)
    apply_thread.submit([Entry(index, 1, index, "n1", (b"x",)) for index in range(1, 6)])
    all_submitted.set()
    assert woken.acquire(timeout=5)
    assert len(apply_thread.take_results()) == 5
    apply_thread.close()
    assert not woken.acquire(blocking=False)
