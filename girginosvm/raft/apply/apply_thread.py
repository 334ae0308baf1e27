"""The thread that applies entries: a slow transaction delays replies, but no heartbeat."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

import msgspec

from girginosvm.core.failpoints import failpoint
from girginosvm.core.log_entries import AppliedPosition, ApplyHalted, ApplyResult, Entry, SnapshotRejected
from girginosvm.raft.apply.state_machine import StateMachine
from girginosvm.raft.worker import Worker


class InstallSnapshot(msgspec.Struct, frozen=True):
    """Replace the state by the snapshot in this file."""

    path: Path


class CreateCheckpoint(msgspec.Struct, frozen=True):
    """Make the applied state durable."""


class CheckpointDone(msgspec.Struct, frozen=True):
    """The database is durable up to `index`. 0 if it is not; `error` is the reason if it is known."""

    index: int
    error: str = ""


class InstallDone(msgspec.Struct, frozen=True):
    """The database contains the snapshot durably. If it was rejected, `position` is None and nothing has changed."""

    position: AppliedPosition | None
    reject_reason: str = ""


ApplyTask = Entry | InstallSnapshot | CreateCheckpoint
ApplyOutcome = tuple[Entry, ApplyResult] | CheckpointDone | InstallDone


class Applier(Protocol):
    """Applies entries and runs the other tasks, all in the order in which they were submitted."""

    def submit(self, entries: Sequence[Entry]) -> None:
        """Apply entries."""
        ...

    def checkpoint(self) -> None:
        """Make the database durable."""
        ...

    def install(self, path: Path) -> None:
        """Replace the database by the snapshot in `path`."""
        ...

    def take_results(self) -> list[ApplyOutcome]:
        """Results since the last call. ApplyHalted, after all results before it, if this node can apply no more."""
        ...


class ApplyThread:
    """Applies in a thread of its own and calls `wake` from it when no further task waits."""

    def __init__(self, state_machine: StateMachine, wake: Callable[[], None]) -> None:
        self._state_machine = state_machine
        self._worker: Worker[ApplyTask, ApplyOutcome] = Worker("apply", self._run_task, wake, wake_when_idle=True)

    def submit(self, entries: Sequence[Entry]) -> None:
        for entry in entries:
            self._worker.submit(entry)

    def checkpoint(self) -> None:
        self._worker.submit(CreateCheckpoint())

    def install(self, path: Path) -> None:
        self._worker.submit(InstallSnapshot(path))

    def take_results(self) -> list[ApplyOutcome]:
        return self._worker.take_results()

    def close(self) -> None:
        """Finish the submitted tasks."""
        self._worker.close()

    def _run_task(self, task: ApplyTask) -> ApplyOutcome:
        try:
            match task:
                case Entry():
                    failpoint("machine.apply:before")
                    result = self._state_machine.apply(task)
                    failpoint("machine.apply:after")
                    return task, result
                case InstallSnapshot(path):
                    return self._install(path)
                case CreateCheckpoint():
                    return self._checkpoint()
        except ApplyHalted:
            raise
        except Exception as error:  # a bug or a problem of this host: another replica may have applied the entry
            subject = f"entry {task.index}" if isinstance(task, Entry) else "a snapshot"
            raise ApplyHalted(f"{subject} could not be applied: {type(error).__name__}: {error}") from error

    def _install(self, path: Path) -> InstallDone:
        failpoint("machine.install:before")
        try:
            position = self._state_machine.install(path)
        except SnapshotRejected as error:
            return InstallDone(None, str(error))
        failpoint("machine.install:after")
        return InstallDone(position)

    def _checkpoint(self) -> CheckpointDone:
        """An error has no consequence but a longer log: the next checkpoint tries again."""
        try:
            failpoint("machine.checkpoint:before")
            index = self._state_machine.checkpoint()
            failpoint("machine.checkpoint:after")
        except Exception as error:
            return CheckpointDone(0, f"{type(error).__name__}: {error}")
        return CheckpointDone(index)
