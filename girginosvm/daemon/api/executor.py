"""Runs commands and queries: authorizes the user, resolves names, protects secrets, proposes commands to the log."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple

import msgspec

from girginosvm.core import access, codec
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import SINGLETON_KEY, Command, Precondition, Query, Request, StreamedQuery
from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.clock import Clock, RandomSource, new_request_id
from girginosvm.core.codec import Envelope, ExpectedRows, Outcome
from girginosvm.core.errors import (
    Invalid,
    NoQuorum,
    OutcomeUnknown,
    PreconditionFailed,
    Problem,
    Unavailable,
    problem_from_body,
)
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.core.registry import Registry
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api.command_fields import (
    check_readable,
    fields_with,
    protect_secrets,
    reject_nul,
    without_repeats,
)
from girginosvm.daemon.api.duration_fields import with_stored_durations
from girginosvm.daemon.api.name_resolver import NameResolver
from girginosvm.daemon.api.project_rights.admission import admit, authorize_action
from girginosvm.daemon.api.project_rights.change_limit import TeamChangeLimit
from girginosvm.daemon.api.project_rights.values import require_open_values
from girginosvm.daemon.api.repeated_requests import RequestDeduplicator, key_reused
from girginosvm.daemon.api.right_of_way import RightOfWay
from girginosvm.daemon.api.streamed_queries import fetch_as_gzip
from girginosvm.daemon.secrets import HashingLimiter, Keyring
from girginosvm.http.backend import Result
from girginosvm.state import sqlite as dbs
from girginosvm.state.reader import Reader, ReaderPool, Viewpoint

_MAX_CACHED_ROWS: Final = 200
_STREAMED_QUERY_DEADLINE_S: Final = 120.0
_OPERATOR_KINDS: Final = ("local", "session", "token")
_MAX_ATTEMPTS: Final = 5
_FIRST_RETRY_S: Final = 0.25
# Replaces a command by what enters the log, or raises the problem that keeps it out.
PreflightCheck = Callable[[Any, Actor], Awaitable[Command]]


class _PreparedCommand(NamedTuple):
    """A command with ids in place of names, and the state of the database that it was prepared with."""

    command: Any
    log_time_ms: int
    feature_level: int
    expected_rows: tuple[ExpectedRows, ...]


class _Sender(NamedTuple):
    """The actor of a command, and a function that returns the rows which authorize it."""

    actor: Actor
    authorizing_rows: Callable[[Reader], tuple[ExpectedRows, ...]]


async def _no_barrier() -> None:
    """The database of a single node is always up to date."""


def _no_rows(reader: Reader, actor: Actor) -> tuple[ExpectedRows, ...]:
    """Every actor stays authorized."""
    return ()


async def _no_viewpoint() -> Viewpoint:
    """Answers do not depend on the node."""
    return Viewpoint()


class Executor:
    """Runs the commands and queries of one agent.

    ``propose`` sends an encoded command to the Raft process and returns the encoded outcome. ``read_barrier`` returns
    once the local database has every write that any node acknowledged before the call. ``authorizing_rows`` returns the
    rows that authorize an actor, such as the user's own; a command is rejected if they have changed when it is applied.
    """

    def __init__(
        self,
        registry: Registry,
        readers: ReaderPool,
        propose: Callable[[bytes], Awaitable[bytes]],
        *,
        keyring: Keyring,
        hash_password: Callable[[str], str],
        clock: Clock,
        random_source: RandomSource,
        hashing_limiter: HashingLimiter | None = None,
        read_barrier: Callable[[], Awaitable[None]] = _no_barrier,
        viewpoint: Callable[[], Awaitable[Viewpoint]] = _no_viewpoint,
        authorizing_rows: Callable[[Reader, Actor], tuple[ExpectedRows, ...]] = _no_rows,
    ) -> None:
        self._names = NameResolver(registry)
        self._readers = readers
        self._propose = propose
        self.read_barrier = read_barrier
        self.viewpoint = viewpoint
        self._authorizing_rows = authorizing_rows
        self._last_actor_rows: tuple[object, tuple[ExpectedRows, ...]] = (None, ())
        self._keyring = keyring
        self._hash = hash_password
        self._hashing_limiter = hashing_limiter or HashingLimiter()
        self._clock = clock
        self._team_limit = TeamChangeLimit(clock, readers)
        self._random_source = random_source
        # One at a time: several would take all threads that read the database.
        self._streamed_query_lock = asyncio.Lock()
        self._deduplicator: RequestDeduplicator[Result] = RequestDeduplicator()
        self.preflight_checks: dict[type[Command], PreflightCheck] = {}
        self.right_of_way = RightOfWay()

    async def execute(
        self,
        command: Command,
        actor: Actor,
        *,
        idempotency_key: str = "",
        reason: str = "",
        precondition: Precondition | None = None,
        original: Request | None = None,
    ) -> Result:
        """Run a command and return its result once it is applied on this node.

        ``precondition`` is checked before the command is proposed, and again when it is applied. Pass the user's
        request as ``original`` if ``command`` contains generated values (ids, secrets): the idempotency ``key``
        compares that one.

        Raises the problem that rejected the command. After OutcomeUnknown it may have been applied.
        """
        authorize_action(actor, type(command))
        if precondition is not None:
            authorize_action(actor, type(precondition.query))
        sender = _Sender(actor, lambda reader: self._rows_of_actor(reader, actor))
        with self.right_of_way.take() if actor.kind in _OPERATOR_KINDS else contextlib.nullcontext():
            return await self._execute(command, sender, idempotency_key, reason, precondition, original or command)

    async def execute_for_tenant(
        self,
        command: Command,
        actor: Actor,
        authorizing_rows: Callable[[Reader], tuple[ExpectedRows, ...]],
        *,
        idempotency_key: str,
        original: Request,
    ) -> Result:
        """Run a command for a tenant, as ``execute`` does for an operator.

        A tenant has no permissions: the route has checked its role, and has built the command from ``original``.
        """
        return await self._execute(command, _Sender(actor, authorizing_rows), idempotency_key, "", None, original)

    async def recorded_result(self, actor: Actor, idempotency_key: str, original: Request) -> Result | None:
        """Return the result of the earlier request with this key, or None if there was none. Raises its problem."""
        recorded = await self._readers.read_inline(lambda reader: _find_recorded(reader, actor, idempotency_key))
        return None if recorded is None else _replay(recorded, self._digest(original))

    def _rows_of_actor(self, reader: Reader, actor: Actor) -> tuple[ExpectedRows, ...]:
        """Return the rows that authorize an actor. Its successive commands share them until the next log entry."""
        key = (actor, reader.incarnation, reader.applied_index)
        last_key, rows = self._last_actor_rows
        if key != last_key:
            rows = self._authorizing_rows(reader, actor)
            self._last_actor_rows = (key, rows)
        return rows

    def _digest(self, request: Request) -> bytes:
        return self._keyring.digest(type(request).action.name.encode() + b"\0" + codec.encode(request))

    async def _execute(
        self,
        command: Command,
        sender: _Sender,
        idempotency_key: str,
        reason: str,
        precondition: Precondition | None,
        original: Request,
    ) -> Result:
        reject_nul(command)
        command = with_stored_durations(command)
        command.validate()
        digest = self._digest(original)

        async def run() -> Result:
            return await self._prepare_and_propose(command, sender, idempotency_key, digest, reason, precondition)

        if not idempotency_key:
            return await run()
        result, replayed = await self._deduplicator.run_once(sender.actor.id, idempotency_key, digest, run)
        return msgspec.structs.replace(result, replayed=True) if replayed else result

    async def query(self, query: Query, actor: Actor) -> Result:
        """Run a query on the local database, in one transaction. A streamed one returns JSON in the format gzip."""
        authorize_action(actor, type(query))
        query = with_stored_durations(query)
        viewpoint = await self.viewpoint()

        def fetch(reader: Reader) -> Result:
            reader.viewpoint, reader.role = viewpoint, actor.role
            resolved = self._names.resolve_for(actor, query, reader)
            value = fetch_as_gzip(resolved, reader) if isinstance(resolved, StreamedQuery) else resolved.fetch(reader)
            return Result(value=value, index=reader.applied_index, is_outdated=viewpoint.cut_off)

        if isinstance(query, StreamedQuery):
            async with self._streamed_query_lock:
                return await self._readers.read(fetch, deadline_s=_STREAMED_QUERY_DEADLINE_S)
        if query.computes_long:
            return await self._readers.read(fetch)
        # The result depends on the query, the database, the viewpoint and the role only. Large pages would take too
        # much memory, and what a billing system may read depends on its token. Grants differ for each actor.
        cacheable = getattr(query, "limit", 0) <= _MAX_CACHED_ROWS and actor.role is not Role.BILLING
        asker = actor if access.needs_grant(actor, query.action.permission) else actor.role
        cache_key = (type(query), query, viewpoint, asker) if cacheable else None
        return await self._readers.read_inline(fetch, cache_key=cache_key)

    async def authorize_and_resolve(self, request: Request, actor: Actor) -> Any:
        """Authorize a request that the agent answers itself, and return it with ids in place of names."""
        authorize_action(actor, type(request))
        request = with_stored_durations(request)
        resolved = await self._readers.read_inline(lambda reader: self._names.resolve_for(actor, request, reader))
        await self._team_limit.count(actor, resolved)
        return resolved

    async def _prepare_and_propose(
        self,
        command: Command,
        sender: _Sender,
        idempotency_key: str,
        digest: bytes,
        reason: str,
        precondition: Precondition | None,
    ) -> Result:
        actor = sender.actor
        # Only the query of a precondition depends on the viewpoint.
        viewpoint = Viewpoint() if precondition is None else await self.viewpoint()

        def prepare(reader: Reader) -> _PreparedCommand | dbs.Row:
            """The prepared command, or the row of the request that already used this key."""
            if (recorded := _find_recorded(reader, actor, idempotency_key)) is not None:
                return recorded
            reader.viewpoint, reader.role = viewpoint, actor.role
            rows = (*self._check_precondition(precondition, actor, reader), *sender.authorizing_rows(reader))
            return _PreparedCommand(
                self._names.resolve_for(actor, command, reader), reader.log_time_ms, reader.level, rows
            )

        try:
            prepared = await self._readers.read_inline(prepare)
        except Problem:
            # This node may be behind: the objects may exist, or the request may have been applied already.
            await self.read_barrier()
            prepared = await self._readers.read_inline(prepare)
        if not isinstance(prepared, _PreparedCommand):
            return _replay(prepared, digest)
        prepared = prepared._replace(command=await self._run_preflight_check(prepared.command, actor))
        data = await self._encode(prepared, actor, idempotency_key, digest, reason)
        await self._team_limit.count(actor, prepared.command, len(data))
        try:
            return await self._propose_with_retry(data)
        except PreconditionFailed:
            # If the actor lost the permission meanwhile, this raises the better error.
            await self._readers.read_inline(sender.authorizing_rows)
            raise

    async def _run_preflight_check(self, command: Command, actor: Actor) -> Command:
        preflight_check = self.preflight_checks.get(type(command))
        if preflight_check is None:
            return command
        checked = await preflight_check(command, actor)
        if access.needs_grant(actor, command.action.permission):  # the check may have read values from a file
            await self._readers.read_inline(lambda reader: require_open_values(reader, checked, actor))
        return checked

    async def _encode(
        self, prepared: _PreparedCommand, actor: Actor, idempotency_key: str, digest: bytes, reason: str
    ) -> bytes:
        command = without_repeats(prepared.command)
        if self._needs_hashing(command):
            command = await self._hashing_limiter.run(self._protect_secrets, command)
        else:
            command = self._protect_secrets(command)
        versioned = encode_for_level(command, prepared.feature_level)
        check_readable(type(command), versioned.body)
        envelope = Envelope(
            request_id=new_request_id(self._clock, self._random_source, not_before_ms=prepared.log_time_ms),
            actor=actor,
            reason=reason,
            name=type(command).action.name,
            version=versioned.version,
            body=msgspec.Raw(versioned.body),
            idempotency_key=idempotency_key,
            request_digest=digest,
            expected_rows=prepared.expected_rows,
            feature_level=versioned.required_level,
        )
        data = codec.encode(envelope)
        if len(data) > codec.MAX_COMMAND_BYTES:
            raise Invalid(
                "command-too-large",
                phrase(
                    "the request has {count} bytes; at most {max_command_bytes} are allowed",
                    count=f"{len(data):,}",
                    max_command_bytes=f"{codec.MAX_COMMAND_BYTES:,}",
                ),
            )
        return data

    async def _propose_with_retry(self, data: bytes) -> Result:
        """Propose an encoded command, up to 5 times while its outcome is unknown.

        Retries are safe: the log applies a request id once. After an attempt without an answer, a rejected retry does
        not prove that the first attempt failed, so the outcome stays unknown.
        """
        unknown: OutcomeUnknown | None = None
        for attempt in range(1, _MAX_ATTEMPTS + 1):
            try:
                outcome = await self._propose(data)
            except OutcomeUnknown as problem:
                unknown = problem
            except Unavailable, NoQuorum:
                if unknown is None:
                    raise
            else:
                return _result(codec.decode_outcome(outcome))
            if attempt < _MAX_ATTEMPTS:
                await asyncio.sleep(retry_delay_s(attempt, first_s=_FIRST_RETRY_S))
        assert unknown is not None
        raise unknown

    def _needs_hashing(self, command: Command) -> bool:
        """Whether the command has a password. Hashing is slow, encryption is not."""
        return any(method == "hash" and getattr(command, name) for name, method in fields_with("secret", type(command)))

    def mac(self, data: bytes) -> bytes:
        """Return a MAC made with the cluster key, which is the same on every node."""
        return self._keyring.digest(data)

    def _protect_secrets(self, command: Command) -> Command:
        return protect_secrets(command, {"hash": self._hash, "seal": self._keyring.encrypt})

    def _check_precondition(
        self, precondition: Precondition | None, actor: Actor, reader: Reader
    ) -> tuple[ExpectedRows, ...]:
        """Check the precondition and return the rows that it depends on."""
        if precondition is None:
            return ()
        if access.needs_grant(actor, precondition.query.action.permission):
            query = admit(reader, precondition.query, actor, self._names.resolve)
        else:
            query = self._names.resolve(precondition.query, reader)
        precondition.check(query.fetch(reader))
        reader.row_filter = None
        path_fields = type(query).action.path_fields
        row_key = getattr(query, path_fields[0]) if path_fields else SINGLETON_KEY
        rows = [(table, column) for table, column in query.etag_rows if reader.has_table(table)]
        return tuple(reader.row_version(table, column, row_key) for table, column in rows)


def _find_recorded(reader: Reader, actor: Actor, idempotency_key: str) -> dbs.Row | None:
    """The row of the request that has used this key before."""
    sql = "SELECT digest, outcome FROM request WHERE actor = ? AND key = ?"
    return reader.one(sql, (actor.id, idempotency_key)) if idempotency_key else None


def _replay(recorded: dbs.Row, digest: bytes) -> Result:
    """The result of the earlier request with the same key."""
    if recorded["digest"] != digest:
        raise key_reused()
    return _result(msgspec.structs.replace(codec.decode_outcome(recorded["outcome"]), replayed=True))


def _result(outcome: Outcome) -> Result:
    if outcome.problem is not None:
        raise problem_from_body(outcome.problem)
    value = msgspec.msgpack.decode(outcome.value) if outcome.value else None
    return Result(value=value, index=outcome.index, replayed=outcome.replayed)
