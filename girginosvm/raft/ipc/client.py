"""The agent's end of the local socket.

If the connection is lost during a proposal, its outcome is unknown. It is safe to send the same bytes again, because
they contain the same request id.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Callable
from pathlib import Path
from typing import Final, Literal

import msgspec

from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.errors import Conflict, Invalid, OutcomeUnknown, Problem, Unavailable, problem_from_body
from girginosvm.core.failpoints import failpoint
from girginosvm.core.log_entries import ConfChange
from girginosvm.core.logger import Logger
from girginosvm.core.texts.phrases import phrase
from girginosvm.raft.consensus.recovery import RecoveryRequest
from girginosvm.raft.ipc.protocol import (
    HELLO_TIMEOUT_S,
    MAX_FRAME_BYTES,
    ClientMessage,
    FetchDatabase,
    FrameProtocol,
    GetSilence,
    GetStatus,
    GetTermChange,
    Hello,
    Propose,
    ProposeConfChange,
    ReadBarrier,
    Response,
    Restart,
    ResyncEvent,
    ServerMessage,
    SetElectionRank,
    TablesChangedEvent,
    TransferLeadership,
    decode_server_message,
    encode_frame,
    read_frame,
)
from girginosvm.raft.status import Status, TermChange
from girginosvm.raft.subscriptions import TablesChanged

_BACKOFF_MIN_S: Final = 0.05
_BACKOFF_MAX_S: Final = 1.0
_LOG_UNREACHABLE_AFTER_S: Final = 3.0  # both processes start together, so a short time is normal
# An HTTP request needs three iterations of the event loop from its socket to its proposal.
_QUIET_ITERATIONS: Final = 3
_MAX_GATHER_S: Final = 0.003


async def fetch_status(path: Path, *, release: str) -> Status | None:
    """Request the status of a raft process over a new connection. Returns None if it does not answer."""
    try:
        async with asyncio.timeout(HELLO_TIMEOUT_S):
            reader, writer = await asyncio.open_unix_connection(str(path))
            with contextlib.closing(writer):
                writer.write(encode_frame(Hello(release)) + encode_frame(GetStatus(1)))
                while True:
                    message = decode_server_message(await read_frame(reader))
                    if isinstance(message, Response):
                        return message.status
    except OSError, asyncio.IncompleteReadError, TimeoutError, msgspec.MsgspecError, ValueError:
        return None


class _ServerConnection(FrameProtocol):
    """One connection to the raft process. `closed` gets the error that has ended it."""

    def __init__(self, on_message: Callable[[ServerMessage], None]) -> None:
        super().__init__()
        self._on_message = on_message
        self.hello: asyncio.Future[Hello] = self._loop.create_future()
        self.closed: asyncio.Future[None] = self._loop.create_future()

    def on_frame(self, data: bytes) -> None:
        message = decode_server_message(data)
        if self.hello.done():
            self._on_message(message)
        elif isinstance(message, Hello):
            self.hello.set_result(message)
        else:
            raise ValueError("no hello came first")

    def on_protocol_error(self, error: Exception) -> None:
        self._fail(error)

    def connection_lost(self, error: Exception | None) -> None:
        self._fail(error or ConnectionResetError("the Raft service has closed the connection"))

    def _schedule_flush(self) -> None:
        self._loop.call_soon(self._gather, self._loop.time() + _MAX_GATHER_S, 0, 0)

    def _gather(self, deadline_s: float, known_frames: int, quiet_iterations: int) -> None:
        """Flush once the requests that have already reached the agent have added their frames. This never sleeps.

        Commands that are sent together share a log entry, which costs the nodes more than a command in it does.
        """
        frames = len(self._unsent_frames)
        quiet_iterations = quiet_iterations + 1 if frames == known_frames else 0
        if quiet_iterations >= _QUIET_ITERATIONS or self._loop.time() >= deadline_s:
            self._flush()
        else:
            self._loop.call_soon(self._gather, deadline_s, frames, quiet_iterations)

    def _fail(self, error: Exception) -> None:
        for future in (self.hello, self.closed):
            if not future.done():
                future.set_exception(error)
                future.exception()  # asyncio would otherwise log an error that nothing has awaited


class RaftClient:
    """A connection to the raft process that is opened again whenever it is lost.

    `on_change` is called for each applied entry. It gets None when everything must be read again: after each new
    connection, and when a snapshot has replaced entries.
    """

    def __init__(
        self, path: Path, *, release: str, on_change: Callable[[TablesChanged | None], None], logger: Logger
    ) -> None:
        self._path = path
        self._release = release
        self._on_change = on_change
        self._logger = logger
        self._request_ids = itertools.count(1)
        self._pending: dict[int, asyncio.Future[Response]] = {}
        self._connection: _ServerConnection | None = None
        self._failed_connects = 0
        self._is_disconnected = asyncio.Event()
        self.member = ""  # id of this node, known after the first connection

    async def run(self) -> None:
        """Keep the connection open until this task is cancelled. Raises `Conflict` if the releases differ."""
        loop = asyncio.get_running_loop()
        last_connected_s, is_logged = loop.time(), False
        while True:
            try:
                await self._connect_and_wait()
            except (OSError, TimeoutError, msgspec.MsgspecError, ValueError) as error:
                if self._connection is not None:
                    last_connected_s, is_logged = loop.time(), False
                elif not is_logged and loop.time() - last_connected_s > _LOG_UNREACHABLE_AFTER_S:
                    is_logged = True
                    self._logger.warning("raft.away", socket=str(self._path), fault=repr(error))
            finally:
                self._on_disconnected()
            self._failed_connects += 1
            await asyncio.sleep(retry_delay_s(self._failed_connects, first_s=_BACKOFF_MIN_S, max_s=_BACKOFF_MAX_S))

    async def propose(self, command: bytes, *, deadline_s: float = 15.0) -> bytes:
        """Propose a command and return its result.

        Raises `OutcomeUnknown` if no answer came. After any other problem the command is not applied.
        """
        failpoint("propose:before")
        result = (await self._request(lambda request_id: Propose(request_id, command), deadline_s)).result
        failpoint("propose:after")
        return result

    async def status(self) -> Status:
        """Request the status of the node."""
        response = await self._request(GetStatus, 5.0)
        if response.status is None:
            raise Unavailable("raft-away", phrase("the raft process gave no status"), retry_after_s=1)
        return response.status

    async def propose_conf_change(self, change: ConfChange) -> None:
        """As leader: add, change or remove a member, and return when that is committed.

        After `Unavailable` or `Conflict` nothing has changed.
        """
        await self._request(lambda request_id: ProposeConfChange(request_id, change), 15.0)

    async def transfer_leadership(self, peer: str) -> None:
        """If this node leads, transfer leadership to a peer. `status` shows whether that succeeded."""
        await self._request(lambda request_id: TransferLeadership(request_id, peer), 5.0)

    async def set_election_rank(self, rank: int) -> None:
        """Set how suitable this node is as leader: 0 is best, 2 is last. `Status.election_rank` shows what applies."""
        await self._request(lambda request_id: SetElectionRank(request_id, rank), 5.0)

    async def read_barrier(self) -> None:
        """Return when a local read sees every write that was acknowledged before the call.

        Raises `Unavailable` if no leader confirms it in time.
        """
        await self._request(ReadBarrier, 5.0)

    async def silence_at_leader_ms(self, member: str) -> int:
        """Return for how long the leader has had no message from a member; 0 if there is no answer."""
        try:
            return int((await self._request(lambda request_id: GetSilence(request_id, member), 1.0)).result)
        except Problem:
            return 0

    async def replace_database(self, source: str) -> None:
        """Replace the database by a snapshot of the member `source`, and return when that is installed."""
        await self._request(lambda request_id: FetchDatabase(request_id, source), 3600.0)

    async def change_after_term(self, term: int) -> TermChange | None:
        """Return where this node's log passes from a term to a later one; None if it has no such place."""
        response = await self._request(lambda request_id: GetTermChange(request_id, term), 5.0)
        change: TermChange | None = msgspec.msgpack.decode(response.result, type=TermChange | None)
        return change

    async def restart(self, mode: Literal["open", "again"], address: str = "") -> None:
        """Ask the raft process to start again (see `Restart`). It answers before it does."""
        await self._request(lambda request_id: Restart(request_id, mode, address), 5.0)

    async def recover(self, request: RecoveryRequest) -> None:
        """Ask the raft process to continue as the only member. It answers when that is on its disk.

        Raises a `recover-...` problem if it refuses.
        """
        await self._request(lambda request_id: Restart(request_id, "recover", recovery=request), 15.0)

    async def wait_disconnected(self) -> None:
        """Wait until the present connection is lost."""
        await self._is_disconnected.wait()

    async def _request(self, create_message: Callable[[int], ClientMessage], timeout_s: float) -> Response:
        connection = self._connection
        if connection is None:
            raise Unavailable("raft-away", phrase("the Raft service of this node does not respond"), retry_after_s=1)
        request_id = next(self._request_ids)
        data = encode_frame(create_message(request_id))
        if len(data) > MAX_FRAME_BYTES:
            raise Invalid(
                "command-too-large",
                phrase(
                    "the request is too large: {count} bytes, at most {max_frame_bytes} are possible",
                    count=f"{len(data):,}",
                    max_frame_bytes=f"{MAX_FRAME_BYTES:,}",
                ),
            )
        future: asyncio.Future[Response] = asyncio.get_running_loop().create_future()
        self._pending[request_id] = future
        try:
            connection.write(data)
            failpoint("propose:sent")
            async with asyncio.timeout(timeout_s):
                response = await future
        except TimeoutError as error:
            raise OutcomeUnknown(
                "no-answer", phrase("the Raft service did not respond within {timeout_s} s", timeout_s=f"{timeout_s:g}")
            ) from error
        finally:
            self._pending.pop(request_id, None)
        if response.error is not None:
            raise problem_from_body(response.error)
        return response

    async def _connect_and_wait(self) -> None:
        """Open a connection and wait until it ends, which always raises an error."""
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(HELLO_TIMEOUT_S):
            _, connection = await loop.create_unix_connection(
                lambda: _ServerConnection(self._on_message), str(self._path)
            )
        try:
            async with asyncio.timeout(HELLO_TIMEOUT_S):
                connection.write(encode_frame(Hello(self._release)))
                hello = await connection.hello
            if hello.release != self._release:
                detail = phrase(
                    "the services have different releases: girginosvm-raft {release}, girginosvm {other_release}",
                    release=hello.release,
                    other_release=self._release,
                )
                raise Conflict("release-differs", detail, hint="systemctl restart girginosvm-raft girginosvm")
            self.member, self._connection, self._failed_connects = hello.member, connection, 0
            self._is_disconnected.clear()
            self._on_change(None)
            await connection.closed
        finally:
            connection.close()

    def _on_message(self, message: ServerMessage) -> None:
        match message:
            case Response():
                future = self._pending.get(message.id)
                if future is not None and not future.done():
                    future.set_result(message)
            case TablesChangedEvent():
                self._on_change(message.change)
            case ResyncEvent():
                self._on_change(None)
            case Hello():
                pass  # expected only as the first frame

    def _on_disconnected(self) -> None:
        self._connection = None
        self._is_disconnected.set()
        for future in self._pending.values():
            if not future.done():
                future.set_exception(
                    OutcomeUnknown("connection-lost", phrase("the Raft service stopped before the result was known"))
                )
