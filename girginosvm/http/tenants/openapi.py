"""Generates the OpenAPI document of the tenants' API."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.registry import Registry
from girginosvm.core.tenant_actions import TenantRequest, TenantStreamingRequest
from girginosvm.http import openapi
from girginosvm.http.tenants.credentials import COOKIE, CSRF_HEADER

_SESSION: Final = {
    "type": "apiKey",
    "in": "cookie",
    "name": COOKIE,
    "description": f"The session of a browser. A change also needs the header `{CSRF_HEADER}`, with any value.",
}


def document(registry: Registry) -> dict[str, Any]:
    """Return the document. It names neither the product nor its release, since the portal has the operator's name."""
    described = openapi.describe(registry.tenant_actions, registry.schema_names, title="Tenant API", version="1")
    del described["components"]["headers"]
    described["components"]["securitySchemes"]["session"] = _SESSION
    described["security"].append({"session": []})
    for kind in registry.tenant_actions:
        _adapt_operation(kind, described["paths"][kind.action.path][kind.action.method.lower()])
    return described


def _adapt_operation(kind: type[TenantRequest], operation: dict[str, Any]) -> None:
    """Leave out what only the operators' API has, and add the role."""
    del operation["x-permission"], operation["x-cli"]
    operation["tags"] = [kind.action.path.split("/")[2]]
    operation["parameters"] = [each for each in operation.get("parameters", ()) if each["name"] != "X-Why"]
    if kind.least_role is not None:
        operation["x-role"] = kind.least_role.value
    if kind.needs_session:
        operation["security"] = [{"session": []}]
    for response in operation["responses"].values():
        response.pop("headers", None)
    if issubclass(kind, TenantStreamingRequest):
        response = {"description": kind.action.summary, "content": {kind.media_type: {"schema": {"type": "string"}}}}
        if kind.action.status == 101:
            response = {"description": "The connection continues as a WebSocket."}
        operation["responses"] = {str(kind.action.status): response, "default": operation["responses"]["default"]}
