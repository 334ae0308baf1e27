"""Creates the REST routes from the registry, with the conventions that all of them share."""

from __future__ import annotations

import contextlib
import re
import typing
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, Final
from urllib.parse import quote, unquote

import msgspec
from aiohttp import web

from girginosvm.core import access
from girginosvm.core.access import Actor
from girginosvm.core.action import (
    AgentRequest,
    Command,
    ListParameters,
    ListQuery,
    Precondition,
    Query,
    Request,
    StreamedQuery,
    StreamingRequest,
)
from girginosvm.core.errors import Invalid, NotFound, PreconditionFailed, Problem
from girginosvm.core.field_selection import selected_fields
from girginosvm.core.registry import Registry
from girginosvm.core.texts.phrases import phrase
from girginosvm.http import credentials, decode, request_body
from girginosvm.http.backend import Backend, Caller, Result
from girginosvm.http.etags import client_has, tagged_json
from girginosvm.http.large_responses import send_compressed_json
from girginosvm.http.limits import ConcurrencyLimit
from girginosvm.http.listener import mark_authenticated
from girginosvm.http.problems import invalid_header

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]
# Answers a streaming request: gets the HTTP request, the decoded request (names are not resolved), caller and backend.
StreamingHandler = Callable[[web.Request, AgentRequest, Caller, Backend], Awaitable[web.StreamResponse]]

# The join token at the start of a body. Every release writes it first.
_JOIN_TOKEN: Final = re.compile(rb'\s*\{\s*"token"\s*:\s*"([\w.-]{1,200})"')
_PRINTABLE: Final = re.compile(r"[\x20-\x7e]{1,200}")
_MAX_REASON_LENGTH: Final = 200
_MAX_WAIT_S: Final = 300
_CONFINED_ACTOR: Final = web.RequestKey("confined_actor", Actor)


class Routes:
    """Creates one handler per action. ``streaming_handlers`` contains those of streaming requests by action name."""

    def __init__(
        self, registry: Registry, backend: Backend, streaming_handlers: Mapping[str, StreamingHandler]
    ) -> None:
        self._registry = registry
        self._backend = backend
        self._streaming_handlers = streaming_handlers
        self._queries_by_path = {kind.action.path: kind for kind in registry.queries.values()}
        self._streamed_queries = ConcurrencyLimit(
            phrase("large requests"), "too-many-large-requests", maximum=8, max_per_actor=2
        )

    def routes(self) -> list[web.RouteDef]:
        """Return all routes. Literal paths come first, so that ``/v1/images/pull`` is not taken for an image name."""
        kinds = sorted(self._registry.actions, key=lambda kind: len(kind.action.path_fields))
        return [web.route(kind.action.method, kind.action.path, self._with_adapted_errors(kind)) for kind in kinds]

    def _with_adapted_errors(self, kind: type[Request]) -> Handler:
        handler = self._handler(kind)

        async def handle(request: web.Request) -> web.StreamResponse:
            try:
                return await handler(request)
            except Problem as problem:
                if (actor := request.get(_CONFINED_ACTOR)) is None:
                    raise
                raise self._backend.adapt_problem(problem, actor, kind) from problem

        return handle

    def _handler(self, kind: type[Request]) -> Handler:
        if issubclass(kind, Command):
            return partial(self._command, kind)
        if issubclass(kind, Query):
            return partial(self._query, kind)
        if issubclass(kind, StreamingRequest):
            return partial(self._streaming_request, kind)
        if issubclass(kind, AgentRequest):
            return partial(self._agent_request, kind)
        raise TypeError(f"{kind.__name__} is neither a command, a query nor an agent request")

    async def _authenticate(self, request: web.Request, kind: type[Request]) -> Caller:
        action = kind.action
        caller = await credentials.authenticate(
            request, self._backend, public=action.public, permission=action.permission
        )
        if caller.actor is not None:
            mark_authenticated(request, caller.actor.id)
            if caller.actor.is_confined:
                request[_CONFINED_ACTOR] = caller.actor
            if access.needs_grant(caller.actor, action.permission):
                self._backend.authorize_action(caller.actor, kind)
        return caller

    async def _query(self, kind: type[Query], request: web.Request) -> web.StreamResponse:
        caller = await self._authenticate(request, kind)
        parameters = decode.parse_query(request.query)
        options = decode.take_read_options(kind, parameters)
        query = decode.decode_request(kind, request.match_info, parameters, from_text=True)
        run = partial(self._backend.query, query, _actor(caller), min_index=_min_index(request), fresh=options.fresh)
        if isinstance(query, StreamedQuery):
            with self._streamed_queries.acquire(_actor(caller)):
                result = await run()
                headers = _result_headers(result, await self._backend.leader_age_ms())
                return await send_compressed_json(request, result.value, headers)
        result = await run()
        value = select_fields(result.value, options.fields or getattr(query, "fields", ""), kind.action.response)
        return json_response(
            request, result, value, kind.action.status, leader_age_ms=await self._backend.leader_age_ms()
        )

    async def _command(self, kind: type[Command], request: web.Request) -> web.Response:
        actor = _actor(await self._authenticate(request, kind))
        access.authorize_somewhere(actor, kind.action.permission)  # before reading the body, which may be large
        decode.reject_query(request.query)
        if kind.body_field:
            body = await request_body.read_json_or_file(request, kind.body_field, kind.__struct_encode_fields__)
        else:
            body = await request_body.read_json(request)
        command = decode.decode_body(kind, request.match_info, body)
        precondition = self._precondition(request, kind)
        key, reason = idempotency_key(request, kind), change_reason(request)
        result = await self._backend.command(
            command, actor, idempotency_key=key, reason=reason, precondition=precondition
        )
        response = json_response(request, result, msgspec.to_builtins(result.value), kind.action.status)
        return await self._wait_for_operation(request, response, result, actor)

    async def _agent_request(self, kind: type[AgentRequest], request: web.Request) -> web.StreamResponse:
        caller = await self._authenticate(request, kind)
        key, reason = idempotency_key(request, kind), change_reason(request)
        if kind.action.method == "GET":
            decoded = decode.decode_request(kind, request.match_info, decode.parse_query(request.query), from_text=True)
        else:
            decode.reject_query(request.query)
            decoded = decode.decode_body(
                kind, request.match_info, await self._read_agent_request_body(kind, request, caller)
            )
        result = await self._backend.handle(decoded, caller, idempotency_key=key, reason=reason)
        age_ms = await self._backend.leader_age_ms() if kind.action.method == "GET" else None
        wanted = decoded.fields if isinstance(decoded, ListParameters) else ""
        value = msgspec.to_builtins(select_fields(result.value, wanted, kind.action.response))
        return json_response(request, result, value, kind.action.status, leader_age_ms=age_ms)

    async def _streaming_request(self, kind: type[StreamingRequest], request: web.Request) -> web.StreamResponse:
        caller = await self._authenticate(request, kind)
        idempotency_key(request, kind), change_reason(request)
        fields = decode.parse_query(request.query)
        decoded = decode.decode_request(kind, request.match_info, fields, from_text=True)
        return await self._streaming_handlers[kind.action.name](request, decoded, caller, self._backend)

    async def _read_agent_request_body(self, kind: type[AgentRequest], request: web.Request, caller: Caller) -> bytes:
        """Read the body. Unauthenticated clients may send little, unless the body begins with a valid join token."""
        if caller.actor is not None:
            access.authorize_somewhere(caller.actor, kind.action.permission)
            return await request_body.read_json(request)
        check = self._check_join_token if kind.max_bytes_with_token else None
        return await request_body.read_json(
            request,
            limit=request_body.MAX_UNAUTHENTICATED_BYTES,
            checked_limit=kind.max_bytes_with_token,
            check_start=check,
        )

    async def _check_join_token(self, start: bytes) -> None:
        match = _JOIN_TOKEN.match(start)
        if match is None:
            raise Invalid(
                "body-too-large",
                phrase("a body of more than {count} bytes must begin with a join token", count=f"{len(start):,}"),
            )
        await self._backend.check_join_token(match[1].decode())

    def _precondition(self, request: web.Request, kind: type[Command]) -> Precondition | None:
        """Return the condition of ``If-Match`` (RFC 9110, 13.1.1): GET on the same path still returns this ETag."""
        header = request.headers.get("If-Match")
        if header is None or header == "*":
            return None
        path = kind.action.path
        while path and path not in self._queries_by_path:
            path = path.rpartition("/")[0]
        query = self._queries_by_path.get(path)
        if query is None or issubclass(query, ListQuery) or query.action.path_fields != kind.action.path_fields:
            raise Invalid("if-match-meaningless", phrase("If-Match is not supported for {path}", path=kind.action.path))
        expected = [tag.strip() for tag in header.split(",")]

        def check(value: Any) -> None:
            current = tagged_json(value).tag
            if current not in expected:
                raise PreconditionFailed(
                    "etag-mismatch",
                    phrase(
                        "the object was changed in the meantime: its ETag is {current}, not {header}",
                        current=current,
                        header=header[:200],
                    ),
                    hint=phrase("read it again, then repeat the change"),
                )

        return Precondition(decode.decode_request(query, request.match_info, {}, from_text=True), check)

    async def _wait_for_operation(
        self, request: web.Request, response: web.Response, result: Result, actor: Actor
    ) -> web.Response:
        """Add the Location of a long operation to the response.

        With ``Prefer: wait=N`` (RFC 7240, 4.3) wait for its end, and return the operation instead.
        """
        value = result.value
        operation = value.get("operation", "") if isinstance(value, dict) else getattr(value, "operation", "")
        if response.status != 202 or not operation:
            return response
        response.headers["Location"] = f"/v1/operations/{operation}"
        wait_s = _preferred_wait_s(request)
        if wait_s:
            ended = await self._backend.wait_for_operation(operation, actor, wait_s=wait_s)
            if ended is not None:
                response = json_response(request, ended, msgspec.to_builtins(ended.value), 200)
                response.headers["Content-Location"] = f"/v1/operations/{operation}"
            response.headers["Preference-Applied"] = f"wait={wait_s}"
        return response


def _result_headers(result: Result, leader_age_ms: int | None) -> dict[str, str]:
    headers = {"X-Applied-Index": str(result.index), "Cache-Control": "no-store"}
    if leader_age_ms is not None:
        headers["X-Leader-Age-Ms"] = str(leader_age_ms)
    if result.is_outdated:
        headers["X-Outdated"] = "true"
    if result.replayed:
        headers["Idempotency-Replayed"] = "true"
    return headers


def json_response(
    request: web.Request, result: Result, value: Any, status: int, *, leader_age_ms: int | None = None
) -> web.Response:
    """Return the result as JSON.

    The response to a GET has an ETag; it is 304 if the client has the same one (RFC 9110, 13.1.2, weak comparison).
    ``leader_age_ms`` tells the client how old the data may be.
    """
    headers = _result_headers(result, leader_age_ms)
    if value is None:
        return web.Response(status=204, headers=headers)
    if request.method in ("GET", "HEAD"):
        data, headers["ETag"] = result.json if value is result.value else tagged_json(value)
        headers["Cache-Control"] = "private, no-cache"
        if client_has(request, headers["ETag"]):
            return web.Response(status=304, headers=headers)
    else:
        data = msgspec.json.encode(value)
    headers["Content-Type"] = "application/json; charset=utf-8"
    return web.Response(body=data, status=result.status or status, headers=headers)


def select_fields(value: Any, wanted: str, response_type: Any) -> Any:
    """Return only the fields in ``wanted`` (separated by commas), for lists those of each item.

    Raises Invalid for unknown ones.
    """
    if not wanted:
        return value
    is_struct = isinstance(response_type, type) and issubclass(response_type, msgspec.Struct)
    hints = typing.get_type_hints(response_type) if is_struct else {}
    item = typing.get_args(hints["items"])[0] if "items" in hints else response_type
    has_fields = isinstance(item, type) and issubclass(item, msgspec.Struct)
    names = selected_fields(wanted, item.__struct_encode_fields__ if has_fields else None)
    data = msgspec.to_builtins(value)
    if "items" in hints:
        return {**data, "items": [{name: row[name] for name in names if name in row} for row in data["items"]]}
    return {name: data[name] for name in names if name in data}


def route_not_found(request: web.Request) -> NotFound:
    """Return the problem for an unknown path."""
    hint = phrase("GET /v1/openapi.json lists all URLs")
    if request.path.startswith("/v1/") and request.path.endswith("/"):
        hint = phrase("remove the slash at the end: {value}", value=request.path.rstrip("/")[:200])
    return NotFound("route-missing", phrase("the URL {path} does not exist", path=request.path[:200]), hint=hint)


def _actor(caller: Caller) -> Actor:
    if caller.actor is None:
        raise TypeError("a public command or query has no actor: derive it from AgentRequest")
    return caller.actor


def _single_header(request: web.Request, name: str) -> str:
    """Return the value of a header. Raises Invalid ``header-invalid`` if it is given with several different ones."""
    first, *others = request.headers.getall(name)
    if any(other != first for other in others):
        raise invalid_header(name, phrase("occurs twice"))
    return first


def _min_index(request: web.Request) -> int:
    if "X-Min-Index" not in request.headers:
        return 0
    text = _single_header(request, "X-Min-Index")
    if not re.fullmatch(r"[0-9]{1,18}", text):
        raise invalid_header("X-Min-Index", phrase("must be a log index"))
    return int(text)


def change_reason(request: web.Request) -> str:
    """Return the reason of a change from ``X-Why``, or an empty string.

    Non-ASCII characters are sent as UTF-8, or percent-encoded by clients that can only send ASCII (browsers). Text that
    is ASCII after decoding is not decoded, since it may be meant as it is. The module for WHMCS of release 0.3.0
    encodes that, too. It is recognized by its form: no ``User-Agent``, and no blank or punctuation left unencoded.
    """
    if "X-Why" not in request.headers:
        return ""
    text = _single_header(request, "X-Why")
    with contextlib.suppress(UnicodeDecodeError):
        decoded = unquote(text, errors="strict")
        if not decoded.isascii() or ("User-Agent" not in request.headers and quote(decoded, safe="") == text):
            text = decoded
    if len(text) > _MAX_REASON_LENGTH or not text.isprintable():
        raise invalid_header(
            "X-Why",
            phrase(
                "must have at most {max_reason_length} printable characters, as UTF-8 or percent-encoded",
                max_reason_length=_MAX_REASON_LENGTH,
            ),
        )
    return text


def ascii_header(request: web.Request, name: str) -> str:
    """Return the value of a header, or an empty string.

    Raises Invalid ``header-invalid`` if it is not printable ASCII.
    """
    if name not in request.headers:
        return ""
    text = _single_header(request, name)
    if not _PRINTABLE.fullmatch(text):
        raise invalid_header(name, phrase("must have 1 to 200 printable ASCII characters"))
    return text


def idempotency_key(request: web.Request, kind: type[Request]) -> str:
    """Return the Idempotency-Key, or an empty string.

    Raises Invalid ``key-meaningless`` for changes that do not support it: ignoring the key would execute a repeated
    request twice.
    """
    key = ascii_header(request, "Idempotency-Key")
    if key and not kind.idempotent and kind.action.method != "GET":
        detail = phrase(
            "{method} {path} does not support Idempotency-Key", method=kind.action.method, path=kind.action.path
        )
        raise Invalid(
            "key-meaningless",
            detail,
            hint=phrase("send the request without the key; before you repeat it, check whether the change was made"),
        )
    return key


def _preferred_wait_s(request: web.Request) -> int:
    match = re.search(r"(?:^|[,;\s])wait=([0-9]{1,6})", request.headers.get("Prefer", ""))
    return min(int(match[1]), _MAX_WAIT_S) if match else 0
