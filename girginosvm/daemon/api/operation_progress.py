"""The progress of running operations. It is not replicated: other nodes are asked for that of their work."""

from __future__ import annotations

import asyncio
from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.backup.transfer_rate import Transfer
from girginosvm.core.errors import Problem
from girginosvm.core.peers import ForwardedRequest
from girginosvm.features.cluster.operation.queries import ListOperations
from girginosvm.features.cluster.operation.responses import Operation, Operations
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader

_MAX_AGE_MS: Final = 1_000
# A node that does not answer in time delays no list, and is asked again later.
_TIMEOUT_S: Final = 0.5
_RETRY_MS: Final = 10_000


class _Item(msgspec.Struct, frozen=True):
    id: str
    progress: int | None = None
    transfer: Transfer | None = None


class _Answer(msgspec.Struct, frozen=True):
    items: list[_Item]


class _Known(msgspec.Struct, frozen=True):
    """What a node has answered: its operations by their id. It is not asked again before ``until_ms``."""

    items: dict[str, _Item]
    until_ms: int


class OperationProgress:
    """Adds the progress to operations that the database returned."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._known: dict[str, _Known] = {}  # by the name of the node

    async def refresh(self, value: Any, actor: Actor) -> None:
        """Ask the nodes of the running operations in ``value``, in the name of ``actor``."""
        names = {operation.node for operation in _running(value)} - {self._context.node_name}
        now = self._context.clock.monotonic_ms()
        names = {name for name in names if name not in self._known or self._known[name].until_ms <= now}
        if not names:
            return

        def load_ids(reader: Reader) -> dict[str, str]:
            return {row["name"]: row["id"] for row in reader.all("SELECT id, name FROM node ORDER BY id")}

        ids = await self._context.read(load_ids)
        await asyncio.gather(*(self._ask(name, ids[name], actor) for name in sorted(names & ids.keys())))

    async def _ask(self, name: str, node: str, actor: Actor) -> None:
        before = self._known[name].items if name in self._known else {}
        now = self._context.clock.monotonic_ms()
        self._known[name] = _Known(before, now + _MAX_AGE_MS)  # other requests do not ask meanwhile
        # No fields are selected, because an older release would refuse one that it does not know.
        query = urlencode({"filter": f"state=running,node={name}", "limit": 1000})
        request = ForwardedRequest(actor=actor, path=f"{ListOperations.action.path}?{query}")
        try:
            async with asyncio.timeout(_TIMEOUT_S), self._context.peers.forward(node, request) as chunks:
                answer = msgspec.json.decode(b"".join([chunk async for chunk in chunks]), type=_Answer)
        except Problem, TimeoutError, msgspec.MsgspecError:
            self._known[name] = _Known({}, now + _RETRY_MS)
            return
        self._known[name] = _Known({item.id: item for item in answer.items}, now + _MAX_AGE_MS)

    def add_to(self, value: Any) -> Any:
        """Return an operation or a list of them with the progress that is known now; any other value as it is."""
        if isinstance(value, Operations):
            return msgspec.structs.replace(value, items=[self.add_to(operation) for operation in value.items])
        if not isinstance(value, Operation) or value.state != "running":
            return value
        item = self._find(value)
        return msgspec.structs.replace(value, progress=item.progress, transfer=item.transfer) if item else value

    def _find(self, operation: Operation) -> _Item | None:
        if transfer := self._context.workers.transfer_of(operation.id):
            return _Item(operation.id, transfer.percent, transfer)
        if operation.node == self._context.node_name:
            return _Item(operation.id, self._context.progress.get(operation.subject_id))
        known = self._known.get(operation.node)
        return known.items.get(operation.id) if known else None


def _running(value: Any) -> list[Operation]:
    operations = value.items if isinstance(value, Operations) else [value] if isinstance(value, Operation) else []
    return [operation for operation in operations if operation.state == "running"]
