"""The progress of operations on other nodes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from girginosvm.core.backup.transfer_rate import Transfer
from girginosvm.core.errors import Unavailable
from girginosvm.daemon.api.operation_progress import OperationProgress
from girginosvm.features.cluster.operation.responses import Operation, Operations
from tests.support.feature_engine import ADMIN


class Peer:
    """The node n2, which moves the VM v2, and the context of n1, which moves v1."""

    def __init__(self) -> None:
        self.requests: list[str] = []
        self.now_ms = 0
        self.answer: Callable[[], Any] = lambda: b'{"items":[{"id":"op-v2","progress":42}],"next":""}'
        self.context: Any = SimpleNamespace(
            node_name="n1",
            progress={"v1": 7},
            workers=SimpleNamespace(transfer_of={}.get),
            peers=SimpleNamespace(forward=self._forward),
            read=self._read,
            clock=SimpleNamespace(monotonic_ms=lambda: self.now_ms),
        )

    async def _read(self, load: Callable[[Any], Any]) -> Any:
        return load(SimpleNamespace(all=lambda sql: [{"id": "id-1", "name": "n1"}, {"id": "id-2", "name": "n2"}]))

    @asynccontextmanager
    async def _forward(self, node: str, request: Any) -> AsyncIterator[AsyncIterator[bytes]]:
        self.requests.append(f"{node} {request.path.partition('?')[0]}")
        answer = self.answer()

        async def chunks() -> AsyncIterator[bytes]:
            yield answer if isinstance(answer, bytes) else await answer

        yield chunks()


def operation(vm: str, node: str, state: str = "running") -> Operation:
    texts = dict.fromkeys(("subject_name", "step", "actor", "created_at"), "")
    return Operation(
        id=f"op-{vm}",
        kind="vm.migrate",
        noun="vm",
        subject_id=vm,
        node=node,
        state=state,
        step_said=None,
        progress=None,
        problem=None,
        finished_at=None,
        **texts,
    )


OPERATIONS = Operations([operation("v1", "n1"), operation("v2", "n2"), operation("v2", "n2", "done")], "", 1)


async def shown(progress: OperationProgress) -> list[int | None]:
    await progress.refresh(OPERATIONS, ADMIN)
    return [item.progress for item in progress.add_to(OPERATIONS).items]


async def test_other_node_is_asked_once_a_second() -> None:
    peer = Peer()
    progress = OperationProgress(peer.context)
    assert await shown(progress) == [7, 42, None]
    peer.now_ms = 999
    assert await shown(progress) == [7, 42, None]
    assert peer.requests == ["id-2 /v1/operations"]
    peer.now_ms = 1000
    await shown(progress)
    assert len(peer.requests) == 2


async def test_transfer_of_a_worker_is_shown_on_its_node_and_on_the_others() -> None:
    transfer = Transfer(250, 1000, 50, 15)
    own, other = Peer(), Peer()
    own.context.node_name, own.context.workers.transfer_of = "n2", {"op-v2": transfer}.get
    answer = OperationProgress(own.context).add_to(Operations([operation("v2", "n2")], "", 1))
    other.answer = lambda: msgspec.json.encode(answer)
    progress = OperationProgress(other.context)
    assert await shown(progress) == [7, 25, None]
    assert [item.transfer for item in progress.add_to(OPERATIONS).items] == [None, transfer, None]


def refuse() -> Any:
    raise Unavailable("node-unreachable", "no route")


@pytest.mark.parametrize("answer", [refuse, lambda: b"<html>", lambda: asyncio.Event().wait()])
async def test_failing_node_leaves_progress_unknown_and_is_asked_later(answer: Callable[[], Any]) -> None:
    peer = Peer()
    peer.answer = answer
    progress = OperationProgress(peer.context)
    assert await shown(progress) == [7, None, None]
    peer.now_ms = 9_999
    await shown(progress)
    assert len(peer.requests) == 1
