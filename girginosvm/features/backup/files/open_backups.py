"""The backups that a node keeps open in workers, because starting libguestfs is slow."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from functools import partial
from typing import Final
from weakref import WeakKeyDictionary

from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.core.backup.guest_files import Question, ServeGuestFiles, frame
from girginosvm.core.errors import HostError, Problem, Unavailable, as_problem
from girginosvm.core.host.host_types import Acceleration
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.manifest import disk_file
from girginosvm.features.backup.vm_backup.records import StoredBackup, find_backup
from girginosvm.features.backup.vm_backup.repositories import DAMAGED, read_backup
from girginosvm.features.cluster.node.records import find_node
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader

MAX_OPEN: Final = 2
IDLE_S: Final = 300
WAIT_S: Final = 20  # for the beginning of an answer; clients and proxies often give up after 30 s
DISPLACE_S: Final = 30  # a backup that was not used for so long gives its place to another
OPEN_S: Final = 900
_POLL_S: Final = 1.0
_CHUNK_BYTES: Final = 256 * 1024
# The work that needs a repository for itself.
_CLAIMS_SQL: Final = """SELECT operation, stage FROM backup_check
WHERE destination = ?1 AND repository = ?2 AND stage IN ('repairing', 'pruning')
UNION ALL SELECT id, 'pruning' FROM vm_backup WHERE destination = ?1 AND repository = ?2 AND deleter <> '' ORDER BY 1"""


class _OpenBackup:
    """A worker with one backup. It answers one question at a time."""

    def __init__(self, context: NodeContext, backup: StoredBackup, place: int) -> None:
        self._context = context
        self.backup = self._place = backup
        self.socket = str(context.settings.runtime_path(f"files{place}.sock"))
        self.turn = asyncio.Lock()
        self.has_started = asyncio.Event()  # or has ended
        self.failure: Problem | None = None
        self.is_closing = False
        self.used_ms = context.clock.monotonic_ms()
        self.task = asyncio.create_task(self._run())

    def idle_s(self) -> float:
        return 0 if self.turn.locked() else (self._context.clock.monotonic_ms() - self.used_ms) / 1000

    def close(self) -> None:
        if not self.is_closing:  # a second cancellation would interrupt the cleanup
            self.is_closing = True
            self.task.cancel()

    async def _run(self) -> None:
        try:
            async with asyncio.TaskGroup() as group:
                watching = group.create_task(self._close_when_due())
                try:
                    await self._serve_any_place()
                except Exception as error:
                    self.failure = as_problem(error)
                    self._context.log.warning("backup.files-failed", backup=self.backup.id, detail=self.failure.detail)
                watching.cancel()
        finally:
            self.is_closing = True
            self.has_started.set()

    async def _serve_any_place(self) -> None:
        try:
            await read_backup(self._context, self.backup, self._serve)
        except HostError as error:
            if error.code != DAMAGED:
                raise
            # No place is intact, but most files may be.
            await read_backup(self._context, self.backup, partial(self._serve, bears_damage=True))

    async def _serve(self, place: StoredBackup, repository: RepositorySpec, *, bears_damage: bool = False) -> None:
        node = await self._context.read(lambda reader: find_node(reader, self._context.node))
        self._place = place
        job = ServeGuestFiles(
            repository=repository,
            snapshot=self._place.snapshot,
            disks=tuple(disk_file(disk.number) for disk in self.backup.spec.disks),
            socket=self.socket,
            uses_kvm=node is not None and node.acceleration == Acceleration.KVM.value,
            bears_damage=bears_damage,
        )
        try:
            async with asyncio.timeout(OPEN_S) as limit, self._context.workers.serve(job) as served:
                limit.reschedule(None)
                self.used_ms = self._context.clock.monotonic_ms()
                self.has_started.set()
                await served.wait()
        except TimeoutError:
            reason = phrase("no answer within {seconds} s", seconds=OPEN_S)
            raise HostError("program-timeout", phrase("libguestfs has failed: {reason}", reason=reason)) from None
        finally:
            self.has_started.clear()  # requests wait for the next place

    async def _close_when_due(self) -> None:
        """Give way to the backup's deletion and to a repair at once, and to a prune between two questions.

        Work that was there first is ignored: it holds the repository's lock, for which the worker waits.
        """
        _, earlier = await self._context.read(self._load)
        while self.idle_s() < IDLE_S:
            await asyncio.sleep(_POLL_S)
            try:
                is_usable, claims = await self._context.read(self._load)
            except Unavailable:  # a slow read is no reason to end a download
                continue
            except RuntimeError:  # the agent is stopping, and has ended the threads that read
                break
            stages = {stage for _, stage in claims.items() - earlier.items()}
            if not is_usable or "repairing" in stages or (stages and not self.turn.locked()):
                break
        self.close()

    def _load(self, reader: Reader) -> tuple[bool, dict[str, str]]:
        row = find_backup(reader, self.backup.id)
        claims = reader.mapping(_CLAIMS_SQL, (self._place.destination, self._place.repository))
        return row is not None and not row.deleter, claims


_PLACES: Final[WeakKeyDictionary[NodeContext, dict[int, _OpenBackup]]] = WeakKeyDictionary()


@contextlib.asynccontextmanager
async def ask_worker(
    context: NodeContext, backup: StoredBackup, question: Question
) -> AsyncIterator[AsyncIterator[bytes]]:
    """Open a backup if necessary, and enter the block with the bytes of the answer as soon as it has begun.

    Raises Unavailable ``backup-opening`` if that takes too long. The worker continues, so a repetition gets further.
    """
    places = _PLACES.setdefault(context, {})
    opened = places[place := _find_place(context, places, backup)]
    async with contextlib.AsyncExitStack() as stack:
        reason = phrase("backup {backup} is being opened", backup=backup.id)
        try:
            async with asyncio.timeout(WAIT_S):
                opened.used_ms = context.clock.monotonic_ms()
                await opened.has_started.wait()
                if opened.failure:
                    if places.get(place) is opened:
                        del places[place]
                    raise opened.failure
                if opened.turn.locked():
                    reason = phrase("another request is reading backup {backup}", backup=backup.id)
                await stack.enter_async_context(opened.turn)
                stack.callback(lambda: setattr(opened, "used_ms", context.clock.monotonic_ms()))
                if opened.is_closing:  # its socket may be that of another backup by now
                    raise _try_again(reason)
                reader, writer = await asyncio.open_unix_connection(opened.socket, limit=_CHUNK_BYTES)
                stack.callback(writer.close)
                writer.write(frame(question))
                first = await reader.read(_CHUNK_BYTES)
                if not first:  # the worker has met damage; the repetition gets the next place, or the error
                    raise _try_again(reason)
        except OSError:  # the time is over, or the worker has just ended
            raise _try_again(reason) from None
        yield _chunks(first, reader)


def _find_place(context: NodeContext, places: dict[int, _OpenBackup], backup: StoredBackup) -> int:
    """Return the place of the backup's worker, or of its recent failure. Starts a worker if there is neither."""
    for place, opened in list(places.items()):
        if opened.task.done() and (opened.failure is None or opened.idle_s() > DISPLACE_S):
            del places[place]
        elif opened.backup.id == backup.id and (opened.failure or not opened.is_closing):
            return place
    if (free := next((place for place in range(MAX_OPEN) if place not in places), None)) is not None:
        places[free] = _OpenBackup(context, backup, free)
        return free
    unused = max(places.values(), key=_OpenBackup.idle_s)
    if unused.idle_s() > DISPLACE_S and not any(opened.is_closing for opened in places.values()):
        unused.close()
    raise _try_again(phrase("node {name} has {count} other backups open", name=context.node_name, count=MAX_OPEN))


async def _chunks(chunk: bytes, reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
    with contextlib.suppress(ConnectionError):  # the messages show that the answer is incomplete
        while chunk:
            yield chunk
            chunk = await reader.read(_CHUNK_BYTES)


def _try_again(reason: Message | str) -> Unavailable:
    return Unavailable("backup-opening", reason, retry_after_s=2)
