"""Builds the aiohttp application: API routes, the panel's files, and error responses."""

from __future__ import annotations

import asyncio
import secrets
import traceback
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
from aiohttp import web
from multidict import CIMultiDict

from girginosvm import __version__
from girginosvm.core.errors import InternalError, Invalid, Problem
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Registry
from girginosvm.core.texts.phrases import phrase
from girginosvm.http import consoles, credentials, openapi, problems, streams
from girginosvm.http.backend import Backend
from girginosvm.http.etags import etag
from girginosvm.http.events import EventHub
from girginosvm.http.pages import documentation, problem_pages, static
from girginosvm.http.rejected_requests import RejectionLog
from girginosvm.http.routes import Handler, Routes, route_not_found


def create_app(
    registry: Registry, backend: Backend, hub: EventHub, log: Logger, *, assets: Path, docs: Path
) -> web.Application:
    """Return the application with the routes of the registry, OpenAPI document, form schemas, help pages and the panel.

    ``assets`` contains the files of the panel in ``web`` and the help pages in ``problems``, and ``docs`` the
    documentation.
    """
    files = static.load_files(assets / "web")
    app = web.Application(middlewares=[error_middleware(log)])
    console_server = consoles.ConsoleServer(hub)
    app.router.add_routes(Routes(registry, backend, streams.handlers(hub, console_server)).routes())
    app.router.add_get(consoles.PEER_PATH, partial(console_server.serve_node, backend))
    app.router.add_get("/v1/peer/images/{image}", partial(streams.send_image, backend))
    with_release, without_release = (
        generated_json(partial(openapi.document, registry, version=version)) for version in (__version__, "1")
    )

    async def openapi_document(request: web.Request) -> web.Response:
        """Return the OpenAPI document. Only authenticated callers see which release the node runs."""
        try:
            await credentials.authenticate(request, backend, public=False, permission="self.read")
        except Problem:
            return await without_release(request)
        return await with_release(request)

    app.router.add_get("/v1/openapi.json", openapi_document)
    app.router.add_get("/v1/schema", generated_json(partial(openapi.form_schemas, registry)))
    app.router.add_routes(problem_pages.routes(assets / "problems"))
    app.router.add_routes(documentation.routes(docs))

    async def serve_file_or_error(request: web.Request) -> web.StreamResponse:
        response = static.serve(request, files) if request.method in ("GET", "HEAD") else None
        if response is None:
            await _check_method(request, app)
            raise route_not_found(request)
        return response

    app.router.add_route("*", "/{path:.*}", serve_file_or_error)

    async def disconnect_streams(_: web.Application) -> None:
        hub.disconnect_all()

    app.on_shutdown.extend((disconnect_streams, console_server.disconnect_all))
    return app


async def _check_method(request: web.Request, app: web.Application) -> None:
    """Raise HTTPMethodNotAllowed if the path exists with another method only."""
    allowed: set[str] = set()
    for resource in list(app.router.resources())[:-1]:  # the last resource matches every path and method
        allowed |= (await resource.resolve(request))[1]
    if allowed:
        raise web.HTTPMethodNotAllowed(request.method, allowed)


def error_middleware(
    log: Logger,
    *,
    address_of: Callable[[web.Request], str] = credentials.client_address,
    replace: Callable[[Problem], Problem] = lambda problem: problem,
) -> Any:
    """Return the middleware that turns every error into a problem response. It sends what ``replace`` returns."""
    rejections = RejectionLog(log, address_of=address_of)
    security_headers = CIMultiDict(static.SECURITY_HEADERS)

    def respond(request: web.Request, problem: Problem) -> web.Response:
        return problems.problem_response(replace(problem), instance=request.rel_url.raw_path)

    @web.middleware
    async def handle_errors(request: web.Request, handler: Handler) -> web.StreamResponse:
        try:
            response = await handler(request)
        except Problem as problem:
            rejections.record(request, problem)
            response = respond(request, problem)
        except web.HTTPMethodNotAllowed as error:
            allowed = ", ".join(sorted(error.allowed_methods))
            invalid = Invalid(
                "method-not-allowed",
                phrase("{method} is not supported for this URL; use {allowed}", method=request.method, allowed=allowed),
            )
            response = respond(request, invalid)
            response.headers["Allow"] = allowed
        except web.HTTPNotFound:
            response = respond(request, route_not_found(request))
        except web.HTTPException as error:
            invalid = Invalid("request-invalid", phrase("{status} {reason}", status=error.status, reason=error.reason))
            response = respond(request, invalid)
        except (ConnectionError, asyncio.CancelledError) as error:
            if not _awaits_answer(request):
                raise
            response = respond(request, _internal_error(request, error, log))
        except Exception as error:
            response = respond(request, _internal_error(request, error, log))
        if not response.prepared:
            response.headers.update(security_headers)
            response.headers.setdefault("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
        return response

    return handle_errors


def _awaits_answer(request: web.Request) -> bool:
    """Return whether the client is still there, has got nothing yet, and its request is not being cancelled.

    A lost connection or a cancellation then belongs to other work, and aiohttp would close without an answer."""
    task, transport = asyncio.current_task(), request.transport
    is_connected = transport is not None and not transport.is_closing()
    return is_connected and not request.writer.output_size and not (task and task.cancelling())


def _internal_error(request: web.Request, error: BaseException, log: Logger) -> Problem:
    """Log an unexpected exception and return a problem with its reference number."""
    reference = secrets.token_hex(4)
    stack = "".join(traceback.format_exception(error))[-4000:]
    log.error("http.internal-error", reference=reference, method=request.method, path=request.path, stack=stack)
    detail = phrase(
        "internal error; details are in the log of this node under reference {reference}", reference=reference
    )
    return InternalError("internal-error", detail)


def generated_json(generate: Callable[[], object]) -> Callable[[web.Request], Awaitable[web.Response]]:
    """Return a handler that generates its document at the first request: it takes as long as a third of the start."""
    encoded: list[bytes] = []

    async def send_document(request: web.Request) -> web.Response:
        if not encoded:
            encoded.append(await asyncio.to_thread(lambda: msgspec.json.encode(generate())))
        body = encoded[0]
        tag = etag(body)
        headers = {"ETag": tag, "Cache-Control": "no-cache", "Vary": "Authorization"}
        if tag in request.headers.get("If-None-Match", ""):
            return web.Response(status=304, headers=headers)
        return web.Response(body=body, content_type="application/json", headers=headers)

    return send_document
