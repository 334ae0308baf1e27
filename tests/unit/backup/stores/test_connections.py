"""Open destinations share the connections of a node. Each stands for a worker here, since their locks are the same."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from girginosvm.backup.stores import connections
from girginosvm.backup.stores.connections import Connections
from girginosvm.backup.stores.files import TransferError

Open = Callable[..., Connections]
TIMEOUT_S = 20


@pytest.fixture
def threads() -> Iterator[ThreadPoolExecutor]:
    with ThreadPoolExecutor(8) as pool:
        yield pool


@pytest.fixture
def open_share(threads: ThreadPoolExecutor, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Open]:
    monkeypatch.setattr(connections, "_STEP_S", 0.005)
    monkeypatch.setattr(connections, "TURN_S", 0.02)
    with contextlib.ExitStack() as stack:
        yield lambda limit, disconnect=lambda: None: stack.enter_context(
            contextlib.closing(Connections(tmp_path / "nas", limit, disconnect))
        )


def wait_for_queue(directory: Path, length: int) -> None:
    for _ in range(TIMEOUT_S * 200):
        if len(list(directory.glob("waiting-*"))) == length:
            return
        threading.Event().wait(0.005)
    pytest.fail(f"the queue has not reached {length}")


def test_one_worker_gets_all_connections(open_share: Open, threads: ThreadPoolExecutor):
    share, together = open_share(3), threading.Barrier(3, timeout=TIMEOUT_S)

    def meet(_: int) -> int:
        with share.use():
            return together.wait()

    assert sorted(threads.map(meet, range(3))) == [0, 1, 2]


def test_waiting_workers_follow_in_order_when_the_step_has_ended_and_its_connection_is_closed(
    open_share: Open, threads: ThreadPoolExecutor, tmp_path: Path
):
    events, waiting = [], []

    def use(name: str) -> None:
        with open_share(1).use():
            events.append(name)

    with open_share(1, lambda: events.append("closed")).use():
        for name in "abc":
            waiting.append(threads.submit(use, name))
            wait_for_queue(tmp_path / "nas", len(waiting))
        events.append("ended")
    for each in waiting:
        each.result(TIMEOUT_S)
    assert events == ["ended", "closed", "a", "b", "c"]


def test_worker_that_never_pauses_gives_way(open_share: Open, threads: ThreadPoolExecutor):
    """Fails if the other worker gets no connection."""
    busy, has_begun, is_done = open_share(1), threading.Event(), threading.Event()

    def work() -> None:
        while not is_done.is_set():
            with busy.use():
                has_begun.set()
                is_done.wait(0.002)

    def use() -> None:
        with open_share(1).use():
            is_done.set()

    working = [threads.submit(work) for _ in range(2)]
    has_begun.wait(TIMEOUT_S)
    for each in (threads.submit(use), *working):
        each.result(TIMEOUT_S)


def test_place_of_a_killed_worker_holds_nobody_back(open_share: Open, tmp_path: Path):
    (tmp_path / "nas").mkdir()
    (tmp_path / "nas/waiting-0-killed").touch()
    with open_share(1).use():
        assert [file.name for file in (tmp_path / "nas").iterdir()] == ["0"]


def test_closing_ends_the_wait(open_share: Open, threads: ThreadPoolExecutor, tmp_path: Path):
    with open_share(1).use():
        second = open_share(1)
        waiting = threads.submit(second.use().__enter__)
        wait_for_queue(tmp_path / "nas", 1)
        second.close()
        assert isinstance(waiting.exception(TIMEOUT_S), TransferError)
        wait_for_queue(tmp_path / "nas", 0)


def test_directory_that_cannot_be_made_fails_the_step(open_share: Open, tmp_path: Path):
    (tmp_path / "nas").touch()
    with pytest.raises(TransferError, match="File exists"), open_share(1).use():
        pass
