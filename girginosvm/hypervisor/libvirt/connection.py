"""A connection to libvirt that reconnects by itself. Blocking calls run in threads, events arrive in asyncio.

libvirt's event loop runs in one thread of the process and passes each event to asyncio with call_soon_threadsafe
(docs/adr/0002 says why not libvirtaio). Calls have timeouts; a call that hangs blocks its thread, never the loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Coroutine
from concurrent import futures
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Final

import libvirt

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DomainEvent
from girginosvm.hypervisor.apparmor import denials
from girginosvm.hypervisor.libvirt.states import Switchovers, event_name

# With five requests in progress libvirtd stops reading from a connection (max_client_requests). It then misses our
# keep-alive messages too, and the connection is lost. A request counts until libvirt has finished it, also when its
# caller was cancelled.
_MAX_CALLS: Final = 4
# When all of these calls have lasted this long, others get connections of their own. libvirtd has 20 threads for all.
_STALLED_AFTER_S: Final = 2.0
_MAX_SPARE_CALLS: Final = 8
# How long ``first_answer`` waits before each further attempt.
_ATTEMPT_PAUSES_S: Final = (3.0, 6.0)
_WORKERS: Final = _MAX_CALLS + 2  # one opens the connection, one closes it
_KEEPALIVE_S: Final = 5
_KEEPALIVE_COUNT: Final = 3
_BACKOFF_S: Final = (0.1, 0.2, 0.5, 1.0, 2.0, 5.0)
_CONNECTION_ERRORS: Final = frozenset({libvirt.VIR_ERR_INVALID_CONN, libvirt.VIR_ERR_NO_CONNECT, libvirt.VIR_ERR_RPC})

_event_lock = threading.Lock()
_event_thread: threading.Thread | None = None


def _run_event_loop() -> None:
    while True:
        libvirt.virEventRunDefaultImpl()


def _no_callback() -> None:
    """The default for ``on_finished``."""


def _keep_errors_through_destructors() -> None:
    """Let no object of libvirt be freed in a thread whose last error may not have been read yet.

    libvirt-python reads the error after the failed call has returned, and freeing an object clears it. The garbage
    collector can run in between. An expected error, such as that of a missing domain, would then lose its code.
    """
    delayed: deque[Callable[[], None]] = deque()

    def delaying(free: Callable[[Any], None]) -> Callable[[Any], None]:
        def destructor(item: Any) -> None:
            delayed.append(partial(free, item))
            with contextlib.suppress(IndexError):
                while libvirt.virGetLastError() is None:
                    delayed.popleft()()

        return destructor

    for kind in vars(libvirt).values():
        if isinstance(kind, type) and (free := vars(kind).get("__del__")):
            kind.__del__ = delaying(free)  # type: ignore[attr-defined]


def _ensure_event_loop() -> None:
    """Start libvirt's event loop. A process has one, registered before the first connection."""
    global _event_thread  # noqa: PLW0603 - the process has one
    with _event_lock:
        if _event_thread is None:
            libvirt.registerErrorHandler(lambda _context, _error: None, None)  # else it prints to stderr
            _keep_errors_through_destructors()
            libvirt.virEventRegisterDefaultImpl()
            # Without any handle or timer libvirt's loop could sleep for ever.
            libvirt.virEventAddTimeout(60_000, lambda _timer, _opaque: None, None)
            _event_thread = threading.Thread(target=_run_event_loop, name="libvirt-events", daemon=True)
            _event_thread.start()


def to_problem(error: libvirt.libvirtError, action: str) -> HostError:
    """Return libvirt's message under a stable code."""
    text = (error.get_error_message() or str(error)).strip()
    code = {
        libvirt.VIR_ERR_NO_DOMAIN: "domain-missing",
        libvirt.VIR_ERR_NO_CONNECT: "libvirt-unreachable",
        libvirt.VIR_ERR_RPC: "libvirt-unreachable",
    }.get(error.get_error_code(), "libvirt-refused")
    return HostError(code, f"{action}: {text}")


async def first_answer[AnswerT](ask: Callable[[], Coroutine[Any, Any, AnswerT]]) -> AnswerT:
    """Ask a question about all domains, and again while the answer is late. Return the answer that comes first.

    An attempt gets stuck at a QEMU that has only just begun to hang. The next one sees that it is busy."""
    attempts: list[asyncio.Task[AnswerT]] = []
    try:
        for pause_s in (*_ATTEMPT_PAUSES_S, None):
            attempts.append(asyncio.create_task(ask()))
            done, _ = await asyncio.wait(attempts, timeout=pause_s, return_when=asyncio.FIRST_COMPLETED)
            if done:
                break
        return done.pop().result()
    finally:
        for attempt in attempts:
            attempt.cancel()
        await asyncio.gather(*attempts, return_exceptions=True)


class LibvirtConnection:
    """Created outside of any event loop, used in one. The first call opens the connection."""

    def __init__(self, uri: str) -> None:
        self.uri = uri
        self._pool = ThreadPoolExecutor(_WORKERS, thread_name_prefix="libvirt")
        self._connection: libvirt.virConnect | None = None
        self._callbacks: list[int] = []
        self._opening = asyncio.Lock()
        self._listeners: set[asyncio.Queue[DomainEvent]] = set()
        self._reconnecting: asyncio.Task[None] | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._closed = False
        self._free_calls = asyncio.Semaphore(_MAX_CALLS)
        self._spare_calls = asyncio.Semaphore(_MAX_SPARE_CALLS)
        self._last_call_s = 0.0  # when the newest call on this connection began
        self._switchovers = Switchovers()
        # Domains whose QEMU was last ended by a signal, not by the guest.
        self.ended_by_host: set[str] = set()
        # Called in asyncio with the ID of the domain, and libvirt's numbers of the event and its detail.
        self.lifecycle_handlers: list[Callable[[str, int, int], None]] = []

    async def call[AnswerT](
        self,
        action: str,
        work: Callable[[Any], AnswerT],
        *,
        timeout_s: float = 30,
        on_finished: Callable[[], None] = _no_callback,
    ) -> AnswerT:
        """Run ``work(connection)`` in a thread. Raises HostError with libvirt's message, or ``libvirt-timeout``.

        ``on_finished`` is called once, when libvirt has really finished the call. That is later than this returns when
        libvirt hangs or the caller is cancelled."""
        try:
            async with asyncio.timeout(timeout_s):
                slots = await self._take_slot()
        except TimeoutError as error:
            on_finished()
            raise HostError("libvirt-timeout", f"{action}: too many earlier libvirt calls have not finished") from error
        except BaseException:
            on_finished()
            raise

        def release() -> None:
            slots.release()
            on_finished()

        if slots is self._spare_calls:
            return await self.call_separately(action, work, timeout_s=timeout_s, on_finished=release)
        try:
            connection = await self._open(action)
        except BaseException:
            release()
            raise
        began_s = time.time()
        try:
            return await self._run_in_thread(action, lambda: work(connection), timeout_s, release)
        except libvirt.libvirtError as error:
            if error.get_error_code() in _CONNECTION_ERRORS or not _is_alive(connection):
                self._on_lost(connection)
                raise HostError("libvirt-unreachable", f"{action}: {error.get_error_message()}") from error
            raise await denials.with_cause(to_problem(error, action), began_s) from error

    async def _take_slot(self) -> asyncio.Semaphore:
        """Wait for the turn of a call, and return the semaphore that it has acquired."""
        while True:
            is_stalled = self._free_calls.locked() and time.monotonic() - self._last_call_s >= _STALLED_AFTER_S
            if is_stalled and not self._spare_calls.locked():
                await self._spare_calls.acquire()
                return self._spare_calls
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_STALLED_AFTER_S):
                    await self._free_calls.acquire()
                self._last_call_s = time.monotonic()
                return self._free_calls

    async def call_separately[AnswerT](
        self,
        action: str,
        work: Callable[[Any], AnswerT],
        *,
        timeout_s: float = 30,
        on_finished: Callable[[], None] = _no_callback,
    ) -> AnswerT:
        """Like ``call``, on a new connection and in a new thread, so that no other call that hangs delays it."""

        def run() -> AnswerT:
            _ensure_event_loop()
            connection = None
            try:
                connection = libvirt.open(self.uri)
                return work(connection)
            except libvirt.libvirtError as error:
                if connection is None or not _is_alive(connection):
                    raise HostError("libvirt-unreachable", f"{action}: {error.get_error_message()}") from error
                raise
            finally:
                if connection is not None:
                    with contextlib.suppress(libvirt.libvirtError):  # libvirt has ended
                        connection.close()

        pool = ThreadPoolExecutor(1, thread_name_prefix="libvirt-separate")
        self._loop = asyncio.get_running_loop()
        began_s, call = time.time(), pool.submit(run)
        call.add_done_callback(lambda _: self._in_event_loop(on_finished))
        try:
            async with asyncio.timeout(timeout_s):
                return await asyncio.wrap_future(call)
        except TimeoutError as error:
            raise HostError("libvirt-timeout", f"{action}: libvirt did not answer within {timeout_s:g} s") from error
        except libvirt.libvirtError as error:
            raise await denials.with_cause(to_problem(error, action), began_s) from error
        finally:
            pool.shutdown(wait=False)

    def wait_for[AnswerT](self, work: Coroutine[Any, Any, AnswerT]) -> AnswerT:
        """Run ``work`` in the event loop, and wait for it. Only the thread of a call may do this."""
        assert self._loop is not None
        result = asyncio.run_coroutine_threadsafe(work, self._loop)
        while not futures.wait([result], timeout=1).done and not result.done():
            if self._loop.is_closed():  # the process could not end with this thread
                raise futures.CancelledError
        return result.result()

    async def events(self) -> AsyncIterator[DomainEvent]:
        """Yield events from now on, and one with an empty id after each new connection."""
        queue: asyncio.Queue[DomainEvent] = asyncio.Queue()
        self._listeners.add(queue)
        try:
            if self._connection is None:
                self._reconnect()
            while True:
                yield await queue.get()
        finally:
            self._listeners.discard(queue)

    async def close(self) -> None:
        """Close the connection. Calls in progress end by themselves."""
        self._closed = True
        if self._reconnecting is not None:
            self._reconnecting.cancel()
            await asyncio.gather(self._reconnecting, return_exceptions=True)
        connection, self._connection = self._connection, None
        if connection is not None:
            with contextlib.suppress(libvirt.libvirtError, HostError):  # libvirtd hangs or has ended
                await self._run_in_thread("closing", lambda: _release(connection, self._callbacks), 5)
        self._pool.shutdown(wait=False, cancel_futures=True)

    async def _run_in_thread[AnswerT](
        self, action: str, work: Callable[[], AnswerT], timeout_s: float, on_finished: Callable[[], None] = _no_callback
    ) -> AnswerT:
        call = self._pool.submit(work)
        call.add_done_callback(lambda _: self._in_event_loop(on_finished))
        try:
            async with asyncio.timeout(timeout_s):
                return await asyncio.wrap_future(call)
        except TimeoutError as error:
            raise HostError("libvirt-timeout", f"{action}: libvirt did not answer within {timeout_s:g} s") from error

    async def _open(self, action: str) -> Any:
        async with self._opening:
            if self._connection is not None:
                return self._connection
            if self._closed:
                raise HostError("libvirt-unreachable", f"{action}: the connection was closed")
            self._loop = asyncio.get_running_loop()
            try:
                self._connection = await self._run_in_thread("connecting", self._connect, 15)
            except libvirt.libvirtError as error:
                detail = f"{action}: {self.uri}: {error.get_error_message()}"
                raise HostError("libvirt-unreachable", detail) from error
            self._publish(DomainEvent("", "connected"))
            return self._connection

    def _connect(self) -> Any:
        """Runs in a thread: connect, and register for events and for the loss of the connection."""
        _ensure_event_loop()
        connection = libvirt.open(self.uri)
        with contextlib.suppress(libvirt.libvirtError):  # local drivers have no keep-alive
            connection.setKeepAlive(_KEEPALIVE_S, _KEEPALIVE_COUNT)
        connection.registerCloseCallback(self._on_close, None)
        self._callbacks = [
            connection.domainEventRegisterAny(None, kind, callback, None)
            for kind, callback in (
                (libvirt.VIR_DOMAIN_EVENT_ID_LIFECYCLE, self._on_lifecycle),
                (libvirt.VIR_DOMAIN_EVENT_ID_REBOOT, self._on_reboot),
                (libvirt.VIR_DOMAIN_EVENT_ID_AGENT_LIFECYCLE, self._on_agent),
                (libvirt.VIR_DOMAIN_EVENT_ID_DEVICE_REMOVED, self._on_device_removed),
            )
        ]
        return connection

    # Called in the thread of libvirt's event loop:

    def _on_close(self, connection: Any, _reason: int, _opaque: object) -> None:
        self._in_event_loop(partial(self._on_lost, connection))

    def _on_lifecycle(self, _c: Any, domain: Any, event: int, detail: int, _opaque: object) -> None:
        if event == libvirt.VIR_DOMAIN_EVENT_SHUTDOWN and detail == libvirt.VIR_DOMAIN_EVENT_SHUTDOWN_HOST:
            self.ended_by_host.add(domain.UUIDString())
        elif event in (libvirt.VIR_DOMAIN_EVENT_SHUTDOWN, libvirt.VIR_DOMAIN_EVENT_STARTED):
            self.ended_by_host.discard(domain.UUIDString())
        is_switchover = self._switchovers.note_event(domain.UUIDString(), event, detail)
        self._in_event_loop(partial(self._publish, DomainEvent(domain.UUIDString(), event_name(event), is_switchover)))
        for handler in self.lifecycle_handlers:
            self._in_event_loop(partial(handler, domain.UUIDString(), event, detail))

    def _on_device_removed(self, _c: Any, domain: Any, alias: str, _opaque: object) -> None:
        self._in_event_loop(partial(self._publish, DomainEvent(domain.UUIDString(), f"removed {alias}")))

    def _on_reboot(self, _c: Any, domain: Any, _opaque: object) -> None:
        self._in_event_loop(partial(self._publish, DomainEvent(domain.UUIDString(), "rebooted")))

    def _on_agent(self, _c: Any, domain: Any, _state: int, _reason: int, _opaque: object) -> None:
        self._in_event_loop(partial(self._publish, DomainEvent(domain.UUIDString(), "agent")))

    def _in_event_loop(self, callback: Callable[[], None]) -> None:
        with contextlib.suppress(RuntimeError):  # the loop has ended
            if self._loop is not None:
                self._loop.call_soon_threadsafe(callback)

    # Called in the thread of asyncio:

    def _publish(self, event: DomainEvent) -> None:
        for queue in self._listeners:
            queue.put_nowait(event)

    def _on_lost(self, connection: Any) -> None:
        """Reconnect, unless the message is about an earlier connection."""
        if self._connection is None or self._connection.c_pointer() != connection.c_pointer():
            return
        self._connection = None
        self._reconnect()

    def _reconnect(self) -> None:
        if not self._closed and (self._reconnecting is None or self._reconnecting.done()):
            self._reconnecting = asyncio.get_running_loop().create_task(self._try_until_connected())

    async def _try_until_connected(self) -> None:
        attempt = 0
        while not self._closed:
            with contextlib.suppress(HostError):  # callers get this error; here the next attempt follows
                await self._open("reconnecting")
                return
            await asyncio.sleep(_BACKOFF_S[min(attempt, len(_BACKOFF_S) - 1)])
            attempt += 1


def _is_alive(connection: Any) -> bool:
    try:
        return bool(connection.isAlive())
    except libvirt.libvirtError:
        return False


def _release(connection: Any, callbacks: list[int]) -> None:
    """Deregister the callbacks and close. While a callback is registered, close() does not close the connection."""
    for callback in callbacks:
        with contextlib.suppress(libvirt.libvirtError):  # libvirtd has ended
            connection.domainEventDeregisterAny(callback)
    with contextlib.suppress(libvirt.libvirtError):
        connection.unregisterCloseCallback()
    connection.close()
