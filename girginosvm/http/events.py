"""The live event stream: one server-sent event per log entry.

A client resumes with the id of its last event. The hub keeps the last entries in memory. If it still has all entries
after that id, the client gets them. Otherwise it gets ``reset``: it must read everything again, and continue from the
id of that event. The events of an entry are read from the database when the first client needs them, and then
cached. Users of single projects share one frame for an entry that concerns none of their projects.
"""

from __future__ import annotations

import asyncio
import re
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any, Final

import msgspec
from aiohttp import web

from girginosvm.core.access import Actor, Role, needs_grant
from girginosvm.core.action import AgentRequest
from girginosvm.core.errors import Invalid, Problem
from girginosvm.core.texts.phrases import phrase
from girginosvm.http.backend import Backend, Caller
from girginosvm.http.credentials import AccessRecheck
from girginosvm.http.limits import ConcurrencyLimit
from girginosvm.http.pages.static import SECURITY_HEADERS

HEARTBEAT_S: Final = 15.0
_QUEUE_SIZE: Final = 256
# Most changes do not concern a user of single projects. So such a stream pauses after each write, and gathers them.
_PAUSE_S: Final = 0.25
_MAX_SUBSCRIBERS: Final = 200  # open streams in total, and of one user
_MAX_PER_USER: Final = 20
_WRITE_TIMEOUT_S: Final = 10.0
_MAX_CACHED_FRAMES: Final = 256
_EVENT_ID: Final = re.compile(r"([A-Za-z0-9-]{1,64})\.([0-9]{1,18})\.([0-9]{1,9})")


class AppliedChange(msgspec.Struct, frozen=True):
    """The tables that one log entry changed."""

    index: int
    tables: tuple[str, ...]


class _ChangeEvent(msgspec.Struct, frozen=True):
    """A change as sent to clients, with the events of the entry."""

    index: int
    tables: tuple[str, ...]
    events: tuple[Any, ...]


LoadEvents = Callable[[int], Awaitable[tuple[Any, ...]]]
LoadAudience = Callable[[int], Awaitable[frozenset[str]]]
LoadProjectEvents = Callable[[int, Actor], Awaitable[tuple[Any, ...]]]
FilterEvents = Callable[[tuple[Any, ...], Role], tuple[Any, ...]]
# A change of these tables may have ended the session or a grant of a subscriber.
ACCESS_TABLES: Final = frozenset(
    {"user", "external_user", "session", "token", "second_factor", "second_factor_role", "passkey"}
    | {"access_grant", "user_group"}
)


def _unfiltered(events: tuple[Any, ...], role: Role) -> tuple[Any, ...]:
    return events


async def _no_events(*_: object) -> tuple[Any, ...]:
    return ()


async def _nobody(index: int) -> frozenset[str]:
    return frozenset()


class Subscriber:
    """One open stream with a bounded queue. A client that reads too slowly is disconnected, and resumes."""

    def __init__(self, queue_size: int) -> None:
        self.too_slow = False
        self._queue_size = queue_size
        self._queue: list[AppliedChange] = []
        self._is_urgent = False
        self._is_pausing = False
        self._waiter: asyncio.Future[None] | None = None

    def enqueue(self, change: AppliedChange, *, is_urgent: bool = False) -> None:
        """Add a change, or mark the subscriber as too slow. An urgent change ends a pause."""
        if len(self._queue) < self._queue_size:
            self._queue.append(change)
        else:
            self.too_slow = True
        self._is_urgent |= is_urgent or 4 * len(self._queue) >= self._queue_size
        if self._is_urgent or not self._is_pausing:
            self._wake()

    async def take(self, timeout_s: float) -> list[AppliedChange]:
        """Return all queued changes. If there is none, wait for one; the list is empty after the timeout."""
        if not self._queue:
            await self._wait(timeout_s)
        changes, self._queue, self._is_urgent = self._queue, [], False
        return changes

    async def pause(self, seconds: float) -> None:
        """Let changes gather."""
        if not self._is_urgent:
            self._is_pausing = True
            await self._wait(seconds)
            self._is_pausing = False

    async def _wait(self, seconds: float) -> None:
        loop = asyncio.get_running_loop()
        self._waiter, timer = loop.create_future(), loop.call_later(seconds, self._wake)
        try:
            await self._waiter
        finally:
            timer.cancel()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)


class EventHub:
    """Passes applied log entries on to all open event streams.

    The daemon calls ``publish`` once per entry, in order. ``load_events`` returns the events of an entry,
    ``filter_events`` those of them that a role may read, and ``load_project_events`` those that grants cover.
    It is asked only for the actors whose IDs ``load_audience`` returns for the entry.
    """

    def __init__(
        self,
        incarnation: str,
        index: int,
        *,
        max_recent: int = 4096,
        queue_size: int = _QUEUE_SIZE,
        heartbeat_s: float = HEARTBEAT_S,
        load_events: LoadEvents = _no_events,
        filter_events: FilterEvents = _unfiltered,
        load_audience: LoadAudience = _nobody,
        load_project_events: LoadProjectEvents = _no_events,
    ) -> None:
        # Interval of keep-alive comments, and of the checks whether the caller may still read the stream.
        self.heartbeat_s = heartbeat_s
        self.pause_s = _PAUSE_S
        self.incarnation = incarnation
        self.index = index
        self._queue_size = queue_size
        self._recent: deque[AppliedChange] = deque(maxlen=max_recent)
        # All changes after this index are in memory.
        self._oldest_index = index
        self._subscribers: set[Subscriber] = set()
        self._limit = ConcurrencyLimit(
            phrase("live streams"), "too-many-listeners", maximum=_MAX_SUBSCRIBERS, max_per_actor=_MAX_PER_USER
        )
        self._load_events = load_events
        self._load_audience = load_audience
        self._load_project_events = load_project_events
        self._filter_events = filter_events
        self._frame_cache: dict[tuple[int, Role], bytes] = {}  # by index and role
        self._audiences: dict[int, frozenset[str]] = {}  # by index
        self.access_changes = 0  # number of changes of users, sessions, tokens and grants

    def publish(self, change: AppliedChange) -> None:
        """Send the change of an applied entry to all subscribers. Entries that were published before are ignored."""
        if change.index <= self.index:
            return
        if len(self._recent) == self._recent.maxlen and self._recent:
            self._oldest_index = self._recent[0].index
        self._recent.append(change)
        self.index = change.index
        changes_access = not ACCESS_TABLES.isdisjoint(change.tables)
        self.access_changes += changes_access
        if changes_access or "vm" in change.tables:  # a VM may be in another project now
            self._audiences = {}
        for subscriber in self._subscribers:
            subscriber.enqueue(change, is_urgent=changes_access)

    def reset(self, incarnation: str, index: int) -> None:
        """Make all clients read everything again, because changes may be missing.

        This happens after a restored database, and after a lost connection to the Raft process.
        """
        self.incarnation, self.index, self._oldest_index = incarnation, index, index
        self._recent.clear()
        self._frame_cache.clear()
        self._audiences = {}
        self.access_changes += 1
        self.disconnect_all()

    def disconnect_all(self) -> None:
        """End all streams. The clients resume with their last event id."""
        for subscriber in self._subscribers:
            subscriber.too_slow = True
            subscriber.enqueue(AppliedChange(self.index, ()), is_urgent=True)

    def subscribe(self) -> Subscriber:
        """Add a subscriber."""
        subscriber = Subscriber(self._queue_size)
        self._subscribers.add(subscriber)
        return subscriber

    def unsubscribe(self, subscriber: Subscriber) -> None:
        """Remove a subscriber."""
        self._subscribers.discard(subscriber)

    def changes_since(self, event_id: str) -> list[AppliedChange] | None:
        """Return all changes after this event id, or None if some of them are no longer in memory."""
        match = _EVENT_ID.fullmatch(event_id)
        if match is None:
            raise Invalid(
                "event-id-invalid", phrase("invalid event ID; use the id of the last event that was received")
            )
        incarnation, index = match[1], int(match[2])
        if incarnation != self.incarnation or not self._oldest_index <= index <= self.index:
            return None
        return [change for change in self._recent if change.index > index]

    def event_id(self, index: int) -> str:
        """Return the id of the event for a log entry."""
        return f"{self.incarnation}.{index}.0"

    async def serve_stream(
        self, request: web.Request, agent_request: AgentRequest, caller: Caller, backend: Backend
    ) -> web.StreamResponse:
        """Answer ``GET /v1/events/stream``. A client resumes with ``Last-Event-ID`` or ``?since=``."""
        assert caller.actor is not None
        await backend.authorize(agent_request, caller.actor)
        with self._limit.acquire(caller.actor):
            return await self._serve_subscriber(
                request,
                agent_request,
                self.create_recheck(request, agent_request.action.permission, caller, backend),
                caller.actor,
            )

    def create_recheck(
        self, request: web.Request, permission: str, caller: Caller, backend: Backend, vm: str = ""
    ) -> AccessRecheck:
        """Return the check whether the caller may still receive a long response, which may be about a VM."""
        # Any entry may take the VM out of its project.
        by_grant = bool(vm) and caller.actor is not None and needs_grant(caller.actor, permission)
        return AccessRecheck(
            request,
            caller,
            backend,
            permission=permission,
            interval_s=self.heartbeat_s,
            count_access_changes=lambda: self.index if by_grant else self.access_changes,
            vm=vm,
        )

    async def _serve_subscriber(
        self, request: web.Request, agent_request: AgentRequest, recheck: AccessRecheck, actor: Actor
    ) -> web.StreamResponse:
        last_id = request.headers.get("Last-Event-ID") or str(getattr(agent_request, "since", ""))
        # There is no await between these two calls, so no entry is lost between memory and queue.
        missed = self.changes_since(last_id) if last_id else []
        subscriber = self.subscribe()
        index = self.index
        try:
            response = _new_response()
            await response.prepare(request)
            if request.method == "HEAD":
                return response
            if not await recheck.still_valid():  # the access may have ended before the subscription
                return response
            kind = "reset" if missed is None else "ready"
            await _send(response, _frame(self.event_id(index), kind, {"index": index}) if not missed else b":\n\n")
            for change in missed or ():
                await _send(response, await self._event_frame(change, actor))
            await self._send_changes(response, subscriber, recheck, actor)
        except TimeoutError, ConnectionError, Problem:
            return response  # the client disconnected, or a timeout: it resumes with its last event id
        finally:
            self.unsubscribe(subscriber)
        return response

    async def _send_changes(
        self, response: web.StreamResponse, subscriber: Subscriber, recheck: AccessRecheck, actor: Actor
    ) -> None:
        while not subscriber.too_slow:
            changes = await subscriber.take(recheck.remaining_s)
            if not await recheck.still_valid() or subscriber.too_slow:
                return
            frames = [await self._event_frame(change, actor) for change in changes]
            await _send(response, b"".join(frames) or b": alive\n\n")
            if actor.role is Role.NONE:
                await subscriber.pause(min(self.pause_s, recheck.remaining_s))

    async def _event_frame(self, change: AppliedChange, actor: Actor) -> bytes:
        if actor.role is not Role.NONE or "event" not in change.tables or actor.id not in await self._audience(change):
            return await self._shared_frame(change, actor.role)
        event_id = self.event_id(change.index)
        visible = self._filter_events(await self._load_project_events(change.index, actor), actor.role)
        return _frame(event_id, "change", _ChangeEvent(change.index, change.tables, visible))

    async def _audience(self, change: AppliedChange) -> frozenset[str]:
        audiences = self._audiences  # if it is replaced meanwhile, the result is not kept
        if (audience := audiences.get(change.index)) is None:
            audience = await self._load_audience(change.index)
            if len(audiences) >= _MAX_CACHED_FRAMES:
                audiences.clear()
            audiences[change.index] = audience
        return audience

    async def _shared_frame(self, change: AppliedChange, role: Role) -> bytes:
        if (change.index, role) in self._frame_cache:
            return self._frame_cache[change.index, role]
        event_id, incarnation = self.event_id(change.index), self.incarnation
        events = await self._load_events(change.index) if "event" in change.tables and role is not Role.NONE else ()
        frame = _frame(event_id, "change", _ChangeEvent(change.index, change.tables, self._filter_events(events, role)))
        if incarnation == self.incarnation:  # after a reset, this index may belong to another entry
            if len(self._frame_cache) >= _MAX_CACHED_FRAMES:
                self._frame_cache.clear()
            self._frame_cache[change.index, role] = frame
        return frame


def _new_response() -> web.StreamResponse:
    headers = {"Content-Type": "text/event-stream", "Cache-Control": "no-store", "X-Accel-Buffering": "no"}
    return web.StreamResponse(headers={**headers, **SECURITY_HEADERS})


def _frame(event_id: str, kind: str, value: Any) -> bytes:
    return b"id: %s\nevent: %s\ndata: %s\n\n" % (event_id.encode(), kind.encode(), msgspec.json.encode(value))


async def _send(response: web.StreamResponse, data: bytes) -> None:
    async with asyncio.timeout(_WRITE_TIMEOUT_S):
        await response.write(data)
