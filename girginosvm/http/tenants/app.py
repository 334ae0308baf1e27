"""Builds the aiohttp application for tenants. It has their routes and no others, and tells nothing of the cluster."""

from __future__ import annotations

from functools import partial
from typing import Final

import msgspec
from aiohttp import web

from girginosvm.core.logger import Logger
from girginosvm.core.registry import Registry
from girginosvm.core.tenant_actions import TenantListQuery, TenantRequest, TenantStreamingRequest
from girginosvm.http import decode, request_body
from girginosvm.http.app import error_middleware, generated_json
from girginosvm.http.etags import client_has, etag
from girginosvm.http.routes import idempotency_key, select_fields
from girginosvm.http.tenants import credentials, openapi
from girginosvm.http.tenants.backend import TenantBackend, TenantResult
from girginosvm.http.tenants.streams import TenantStreams

_MAX_BODY_BYTES: Final = 256 * 1024


def create_tenant_app(registry: Registry, backend: TenantBackend, log: Logger) -> web.Application:
    """Return the application with the tenant routes of the registry, and their OpenAPI document."""
    app = web.Application(
        middlewares=[error_middleware(log, address_of=credentials.address_of, replace=backend.filter_error)]
    )
    app.on_response_prepare.append(credentials.add_customer_header)
    streams = TenantStreams(backend)
    # Literal paths come first, so that none of them is taken for the name of an object.
    for kind in sorted(registry.tenant_actions, key=lambda kind: len(kind.action.path_fields)):
        app.router.add_route(kind.action.method, kind.action.path, partial(_answer, kind, backend, streams))
    app.router.add_get("/v1/openapi.json", generated_json(partial(openapi.document, registry)))
    app.on_shutdown.append(streams.disconnect_all)
    return app


async def _answer(
    kind: type[TenantRequest], backend: TenantBackend, streams: TenantStreams, request: web.Request
) -> web.StreamResponse:
    tenant = await credentials.identify(request, backend, is_public=kind.action.public, acts=kind.acts())
    backend.authorize(kind, tenant)  # before reading the body
    key = idempotency_key(request, kind)
    body = await _read_body(kind, request)
    if kind.acts():
        backend.count_change(tenant, len(body))
    decoded = _decode(kind, request, body)
    if isinstance(decoded, TenantStreamingRequest):
        return await streams.serve(request, decoded, tenant)
    result = await backend.handle(decoded, tenant, idempotency_key=key if kind.idempotent else "")
    if isinstance(decoded, TenantListQuery):
        result = result._replace(value=select_fields(result.value, decoded.fields, kind.action.response))
    return _json_response(request, result, kind.action.status)


async def _read_body(kind: type[TenantRequest], request: web.Request) -> bytes:
    if request.method == "GET":
        return b""
    decode.reject_query(request.query)
    limit = request_body.MAX_UNAUTHENTICATED_BYTES if kind.action.public else _MAX_BODY_BYTES
    return await request_body.read_json(request, limit=limit)


def _decode(kind: type[TenantRequest], request: web.Request, body: bytes) -> TenantRequest:
    if request.method == "GET":
        return decode.decode_request(kind, request.match_info, decode.parse_query(request.query), from_text=True)
    return decode.decode_body(kind, request.match_info, body)


def _json_response(request: web.Request, result: TenantResult, status: int) -> web.Response:
    response = web.Response(status=204, headers={"Cache-Control": "no-store"})
    if result.replayed:
        response.headers["Idempotency-Replayed"] = "true"
    if result.session is not None:
        credentials.set_session(response, result.session)
    if result.value is None:
        return response
    data = msgspec.json.encode(result.value)
    if request.method == "GET":
        response.headers["ETag"] = etag(data)
        if client_has(request, response.headers["ETag"]):
            response.set_status(304)
            return response
    response.set_status(status)
    response.body, response.content_type, response.charset = data, "application/json", "utf-8"
    return response
