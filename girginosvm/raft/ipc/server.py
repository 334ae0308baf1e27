"""The raft process's end of the local socket: serves the agent's requests, and reports applied entries to it."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, Protocol

import msgspec

from girginosvm.core.errors import OutcomeUnknown, Problem, Unavailable
from girginosvm.core.log_entries import ConfChange
from girginosvm.core.logger import Logger
from girginosvm.core.texts.phrases import phrase
from girginosvm.raft.consensus import proposals
from girginosvm.raft.ipc.protocol import (
    HELLO_TIMEOUT_S,
    MAX_FRAME_BYTES,
    FetchDatabase,
    FrameProtocol,
    GetSilence,
    GetStatus,
    GetTermChange,
    Hello,
    Propose,
    ProposeConfChange,
    ReadBarrier,
    Request,
    Response,
    Restart,
    ResyncEvent,
    SetElectionRank,
    TablesChangedEvent,
    TransferLeadership,
    decode_client_message,
    encode_frame,
)
from girginosvm.raft.status import Status, TermChange
from girginosvm.raft.subscriptions import Subscriber, TablesChanged

_MAX_UNSENT_BYTES: Final = 8 * MAX_FRAME_BYTES  # an agent that reads too slowly is disconnected, and reads all again


class RaftService(Protocol):
    """What the server needs of a node. `ClusterNode` and `SingleNode` provide it."""

    def submit(self, command: bytes, callback: proposals.ResultCallback) -> None: ...

    def subscribe(self, subscriber: Subscriber) -> Callable[[], None]: ...

    def status(self) -> Status: ...

    async def propose_conf_change(self, change: ConfChange) -> None: ...

    def transfer_leadership(self, peer: str) -> None: ...

    async def read_barrier(self) -> None: ...

    async def silence_at_leader_ms(self, member: str) -> int: ...

    async def replace_database(self, source: str) -> None: ...
    def change_after_term(self, term: int) -> TermChange | None: ...


class ServerHooks(msgspec.Struct, frozen=True):
    """Requests that the process handles instead of the node."""

    restart: Callable[[Restart], None]  # returns before the restart, or raises a problem
    on_request: Callable[[], None]  # called for each request
    set_election_rank: Callable[[int], None]


def _restart_unsupported(request: Restart) -> None:
    raise Unavailable("no-turn", phrase("this Raft service does not support the mode {mode}", mode=repr(request.mode)))


async def start_server(
    path: Path,
    raft: RaftService,
    *,
    release: str,
    member: str,
    logger: Logger,
    on_restart: Callable[[Restart], None] = _restart_unsupported,
    on_request: Callable[[], None] = lambda: None,
    set_election_rank: Callable[[int], None] = lambda rank: None,
) -> asyncio.AbstractServer:
    """Listen on a socket file that only its owner may use. See `ServerHooks` for the last three arguments.

    Each connection gets applied entries from its `Hello` on.
    """
    os.makedirs(path.parent, exist_ok=True)
    path.unlink(missing_ok=True)
    hooks, hello = ServerHooks(on_restart, on_request, set_election_rank), Hello(release, member)
    previous_umask = os.umask(0o177)
    try:
        loop = asyncio.get_running_loop()
        return await loop.create_unix_server(lambda: _ClientConnection(raft, hooks, hello, logger), path)
    finally:
        os.umask(previous_umask)


class _ClientConnection(FrameProtocol):
    """The connection of one agent. It subscribes to applied entries."""

    def __init__(self, raft: RaftService, hooks: ServerHooks, hello: Hello, logger: Logger) -> None:
        super().__init__()
        self._raft, self._hooks, self._hello, self._logger = raft, hooks, hello, logger
        self._has_greeted = False
        self._tasks: set[asyncio.Task[None]] = set()
        self._hello_timer = self._loop.call_later(HELLO_TIMEOUT_S, self.close)
        self._unsubscribe: Callable[[], None] = lambda: None

    def connection_lost(self, _: Exception | None) -> None:
        self._hello_timer.cancel()
        self._unsubscribe()
        for task in self._tasks:
            task.cancel()

    def on_protocol_error(self, error: Exception) -> None:
        self._logger.warning("raft.socket-garbage", fault=str(error))

    def on_frame(self, data: bytes) -> None:
        message = decode_client_message(data)
        if not self._has_greeted:
            self._on_hello(message)
        elif isinstance(message, Propose):
            self._hooks.on_request()
            self._propose(message)
        elif not isinstance(message, Hello):
            self._hooks.on_request()
            task = asyncio.create_task(self._serve(message))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    def _on_hello(self, message: Hello | Request) -> None:
        self.write(encode_frame(self._hello))
        if not isinstance(message, Hello) or message.release != self._hello.release:
            self._logger.warning(
                "raft.socket-refused", theirs=getattr(message, "release", "?"), ours=self._hello.release
            )
            self.close()
            return
        self._has_greeted = True
        self._hello_timer.cancel()
        self._unsubscribe = self._raft.subscribe(self)

    # Called by the node.

    def on_change(self, change: TablesChanged) -> None:
        if self.unsent_bytes > _MAX_UNSENT_BYTES:
            self.close()
        else:
            self.write(encode_frame(TablesChangedEvent(change)))

    def on_resync(self) -> None:
        self.write(encode_frame(ResyncEvent()))

    def on_close(self) -> None:
        self.close()

    # Requests.

    def _propose(self, message: Propose) -> None:
        callback = partial(self._send_result, message.id)
        try:
            self._raft.submit(message.command, callback)
        except Problem as problem:
            callback(problem)

    def _send_result(self, request_id: int, result: bytes | Problem) -> None:
        if isinstance(result, Problem):
            self._respond(Response(request_id, error=result.body()))
        else:
            self._respond(Response(request_id, result=result))

    def _respond(self, response: Response) -> None:
        data = encode_frame(response)
        if len(data) > MAX_FRAME_BYTES:
            detail = phrase(
                "the request was applied, but its answer is too large ({count} bytes)", count=f"{len(data):,}"
            )
            data = encode_frame(Response(response.id, error=OutcomeUnknown("answer-too-long", detail).body()))
        self.write(data)

    async def _serve(self, message: Request) -> None:
        result = b""
        try:
            match message:
                case ProposeConfChange(change=change):
                    await self._raft.propose_conf_change(change)
                case TransferLeadership(peer=peer):
                    self._raft.transfer_leadership(peer)
                case SetElectionRank(rank=rank):
                    self._hooks.set_election_rank(rank)
                case ReadBarrier():
                    await self._raft.read_barrier()
                case GetSilence(member=member):
                    result = b"%d" % await self._raft.silence_at_leader_ms(member)
                case FetchDatabase(source=source):
                    await self._raft.replace_database(source)
                case GetTermChange(term=term):
                    result = msgspec.msgpack.encode(self._raft.change_after_term(term))
                case Restart():
                    self._hooks.restart(message)
                case GetStatus():
                    pass  # every response has the status
        except Problem as problem:
            self._respond(Response(message.id, error=problem.body()))
        else:
            self._respond(Response(message.id, result, status=self._raft.status()))
