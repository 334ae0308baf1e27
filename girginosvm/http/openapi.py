"""Generates the OpenAPI 3.1 document and the form schemas from the registry."""

from __future__ import annotations

import inspect
import typing
from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from girginosvm.core.action import AgentRequest, Command, Query, Request, StreamedQuery, StreamingRequest
from girginosvm.core.fields import field_metadata
from girginosvm.core.registry import Registry
from girginosvm.core.texts.command_names import shown
from girginosvm.core.texts.messages import Message
from girginosvm.http.decode import ReadOptions, read_option_names

_REF: Final = "#/components/schemas/{name}"
_BINARY: Final = {"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}}
_TEXT: Final = {"schema": {"type": "string"}}
_UPLOADED: Final = {"type": "object", "additionalProperties": {"type": "string"}}
_OPERATION_PATH: Final = "/v1/operations/{operation}"
_RESPONSE_HEADERS: Final[dict[str, Any]] = {
    "X-Applied-Index": {
        "description": "Log index of the state in the answer. Send it as `X-Min-Index` to get at least this state from "
        "another node.",
        "schema": {"type": "integer"},
    },
    "X-Leader-Age-Ms": {
        "description": "Time in ms since the node's last contact with a leader; about 0 on the leader. The answer may "
        "be out of date by this time. Missing if there was no contact since the node started.",
        "schema": {"type": "integer"},
    },
    "X-Outdated": {
        "description": "`true` while the node gets no changes from the cluster, so that stored values may be outdated.",
        "schema": {"type": "string"},
    },
}
_PROBLEM: Final[dict[str, Any]] = {
    "type": "object",
    "required": ["type", "title", "status", "detail", "code", "family"],
    "properties": {
        "type": {"type": "string"},
        "title": {"type": "string"},
        "status": {"type": "integer"},
        "detail": {"type": "string"},
        "code": {"type": "string"},
        "family": {"type": "string"},
        "instance": {"type": "string"},
        "hint": {"type": "string"},
        "detail_said": {"$ref": _REF.format(name="Said")},
        "hint_said": {"$ref": _REF.format(name="Said")},
        "retry_after_s": {"type": "integer"},
        "errors": {
            "type": "array",
            "items": {
                "type": "object",
                "properties": {
                    "pointer": {"type": "string"},
                    "detail": {"type": "string"},
                    "detail_said": {"anyOf": [{"$ref": _REF.format(name="Said")}, {"type": "null"}]},
                },
            },
        },
    },
}


def document(registry: Registry, *, version: str) -> dict[str, Any]:
    """Return the OpenAPI document. Actions that only nodes use (``*.report``) are left out."""
    kinds = [kind for kind in registry.actions if not kind.action.permission.endswith(".report")]
    return describe(kinds, registry.schema_names, title="girginosvm", version=version)


def describe(
    kinds: Sequence[type[Request]], schema_names: Mapping[str, str], *, title: str, version: str
) -> dict[str, Any]:
    """Return the OpenAPI document of these requests. ``schema_names`` has the public names of types."""
    types: list[Any] = list(kinds) + [
        _schema_type(kind.action.response) for kind in kinds if kind.action.response is not None
    ]
    types.append(Message)  # part of problems, which no action returns
    # Encoding and decoding turns default values (tuples, structs) into arrays and objects.
    generated = msgspec.json.schema_components(types, ref_template=_REF)
    schemas, components = _with_public_names(msgspec.json.decode(msgspec.json.encode(generated)), schema_names)
    components = _with_portable_tuples(components)
    answering = [kind for kind in kinds if kind.action.response is not None]
    responses = dict(zip(answering, _with_portable_tuples(schemas[len(kinds) :]), strict=False))
    ended = next((responses[kind] for kind in answering if kind.action.path == _OPERATION_PATH), {"type": "object"})
    read_options_schema = msgspec.json.schema(ReadOptions)["$defs"]["ReadOptions"]
    paths: dict[str, dict[str, Any]] = {}
    for kind, request_schema in zip(kinds, schemas, strict=False):
        paths.setdefault(kind.action.path, {})[kind.action.method.lower()] = _operation(
            kind,
            _resolve_reference(request_schema, components),
            _responses(kind, responses.get(kind), ended),
            read_options_schema,
        )
    for kind in kinds:
        components.pop(kind.action.name, None)
    components["Problem"] = _PROBLEM
    security = {"token": {"type": "http", "scheme": "bearer"}}
    return {
        "openapi": "3.1.0",
        "info": {"title": title, "version": version},
        "paths": paths,
        "components": {"schemas": components, "headers": _RESPONSE_HEADERS, "securitySchemes": security},
        "security": [{"token": []}],
    }


def form_schemas(registry: Registry) -> dict[str, Any]:
    """Return what a form needs for each command.

    That is its JSON schema with our ``x-`` members, method, path and permission, whether it is destructive, and the
    equivalent CLI command.
    """
    forms: dict[str, Any] = {}
    for kind in registry.actions:
        if not issubclass(kind, Command | AgentRequest) or kind.action.permission.endswith(".report"):
            continue
        action = kind.action
        schema = _with_public_names(msgspec.json.schema(kind), registry.schema_names)
        forms[kind.action.name] = {
            "method": action.method,
            "path": action.path,
            "cli": action.cli,
            "noun": action.resource,
            "permission": action.permission,
            "summary": action.summary,
            "destroys": action.destructive,
            "path_fields": list(action.path_fields),
            "positionals": [*action.path_fields, *action.positionals],
            "order": list(kind.__struct_encode_fields__),
            "refs": {name: metadata["ref"] for name, metadata in field_metadata(kind).items() if metadata.get("ref")},
            "schema": {**schema["$defs"][kind.action.name], "$defs": schema["$defs"]},
        }
        _use_shown_name(forms[kind.action.name])
    return forms


def _use_shown_name(form: dict[str, Any]) -> None:
    """Give a form the name under which its command is shown, and the option that selects the command."""
    command = shown(form["cli"])
    form["cli"] = command.listed if command.option else command.name
    for name, field in form["schema"].get("properties", {}).items() if command.option else ():
        key = "x-file" if "x-file" in field else "x-flag"
        if field.get(key, name.replace("_", "-")) == command.option:
            field[key] = command.selector[2:]
            form["positionals"] = [other for other in form["positionals"] if other != name]


def _with_public_names(schema: Any, names: Mapping[str, str]) -> Any:
    """Replace the names of types by their names in the API, in keys, titles and references."""
    if isinstance(schema, list | tuple):
        return [_with_public_names(part, names) for part in schema]
    if not isinstance(schema, dict):
        return schema
    renamed = {names.get(key, key): _with_public_names(value, names) for key, value in schema.items()}
    if isinstance(renamed.get("description"), str):  # a docstring, which is indented before Python 3.13
        renamed["description"] = inspect.cleandoc(renamed["description"])
    if isinstance(title := renamed.get("title"), str):
        renamed["title"] = names.get(title, title)
    if isinstance(reference := renamed.get("$ref"), str):
        base, _, name = reference.rpartition("/")
        renamed["$ref"] = f"{base}/{names.get(name, name)}"
    return renamed


def _with_portable_tuples(schema: Any) -> Any:
    """Describe arrays of a fixed length without ``"items": false``, which client generators cannot read.

    ``maxItems`` already excludes further entries.
    """
    if isinstance(schema, list):
        return [_with_portable_tuples(part) for part in schema]
    if not isinstance(schema, dict):
        return schema
    result = {key: _with_portable_tuples(value) for key, value in schema.items()}
    if result.get("items") is False:
        first, *others = result["prefixItems"]
        if all(other == first for other in others):
            result["items"] = result.pop("prefixItems")[0]
        else:
            result["items"] = {"anyOf": result["prefixItems"]}
    return result


def _operation(
    kind: type[Request], schema: dict[str, Any], responses: dict[str, Any], read_options_schema: dict[str, Any]
) -> dict[str, Any]:
    action = kind.action
    parameters = [_parameter(name, schema, "path") for name in action.path_fields]
    other_fields = [name for name in kind.__struct_encode_fields__ if name not in action.path_fields]
    in_query = issubclass(kind, Query) or action.method == "GET"
    operation: dict[str, Any] = {
        "operationId": kind.action.name,
        "summary": action.summary,
        "description": inspect.cleandoc(kind.__doc__ or ""),
        "tags": [action.resource],
        "x-permission": action.permission,
        "x-cli": action.cli,
        "responses": responses,
    }
    if in_query:
        parameters += [_parameter(name, schema, "query") for name in other_fields]
        if issubclass(kind, Query):
            parameters += [_parameter(name, read_options_schema, "query") for name in read_option_names(kind)]
    elif issubclass(kind, StreamingRequest) and kind.is_upload:
        parameters += [_parameter(name, schema, "query") for name in other_fields]
        operation["requestBody"] = {"required": True, "content": _BINARY}
    elif other_fields:
        operation["requestBody"] = _body(schema, other_fields)
        if getattr(kind, "body_field", ""):
            operation["requestBody"]["content"] |= _BINARY
    parameters += _headers(kind)
    if parameters:
        operation["parameters"] = parameters
    if action.public:
        operation["security"] = []
    return operation


def _headers(kind: type[Request]) -> list[dict[str, Any]]:
    names: dict[str, str] = {}
    if kind.idempotent:
        names = {
            "Idempotency-Key": "A request that is repeated with the same key is executed only once.",
            "X-Why": "Reason for the change, shown in the event log. UTF-8, or percent-encoded.",
        }
    if issubclass(kind, Command):
        names["If-Match"] = "Change the object only if it still has this ETag."
        if _can_wait(kind):
            names["Prefer"] = "`wait=N`: answer when the operation has ended, at the latest after N seconds."
    elif issubclass(kind, Query):
        names = {"X-Min-Index": "Wait until the node has applied this log index."}
    if _has_etag(kind):
        names["If-None-Match"] = "Answer with status 304 if the ETag is still the same."
    return [
        {"name": name, "in": "header", "description": text, "schema": {"type": "string"}}
        for name, text in names.items()
    ]


def _can_wait(kind: type[Request]) -> bool:
    return issubclass(kind, Command) and kind.action.status == 202


def _has_etag(kind: type[Request]) -> bool:
    return kind.action.method == "GET" and not issubclass(kind, (StreamingRequest, StreamedQuery))


def _responses(kind: type[Request], schema: Any, operation_schema: Any) -> dict[str, Any]:
    """Return each status that a route answers with. ``schema`` is None if the action declares no response."""
    if issubclass(kind, StreamingRequest):
        responses = _streaming_responses(kind)
    else:
        responses = {kind.action.status if schema is not None else 204: _response(kind, schema)}
    for status, description in kind.other_statuses if issubclass(kind, AgentRequest) else ():
        responses[status] = _response(kind, schema) | {"description": description}
    if _can_wait(kind):
        description = "The operation, which has ended within the time of `Prefer: wait`. It may have failed."
        responses[200] = _response(kind, operation_schema) | {"description": description}
    if _has_etag(kind):
        responses[304] = {"description": "The ETag still matches `If-None-Match`."}
    problem = {"application/problem+json": {"schema": {"$ref": _REF.format(name="Problem")}}}
    error = {"description": "An error (RFC 9457).", "content": problem}
    return {str(status): responses[status] for status in sorted(responses)} | {"default": error}


def _streaming_responses(kind: type[StreamingRequest]) -> dict[int, Any]:
    if kind.action.status == 101:
        return {101: {"description": "The connection continues as a WebSocket."}}
    content = {"application/json": {"schema": _UPLOADED}} if kind.is_upload else {kind.media_type: _TEXT}
    if kind.media_type in _BINARY:
        return {kind.action.status: {"description": kind.action.summary, "content": _BINARY}}
    return {kind.action.status: {"description": kind.action.summary, "content": content}}


def _response(kind: type[Request], schema: Any) -> dict[str, Any]:
    response: dict[str, Any] = {"description": kind.action.summary}
    if kind.action.method == "GET":
        names = (name for name in _RESPONSE_HEADERS if name != "ETag" or _has_etag(kind))
        response["headers"] = {name: {"$ref": f"#/components/headers/{name}"} for name in names}
    if schema is not None:
        response["content"] = {"application/json": {"schema": schema}}
    return response


def _parameter(name: str, request_schema: dict[str, Any], location: str) -> dict[str, Any]:
    schema = dict(request_schema["properties"][name])
    description = schema.pop("description", "")
    required = location == "path" or name in request_schema.get("required", ())
    return {"name": name, "in": location, "required": required, "description": description, "schema": schema}


def _body(request_schema: dict[str, Any], names: list[str]) -> dict[str, Any]:
    schema = {
        "type": "object",
        "properties": {name: request_schema["properties"][name] for name in names},
        "additionalProperties": False,
    }
    required = [name for name in names if name in request_schema.get("required", ())]
    if required:
        schema["required"] = required
    return {"required": bool(required), "content": {"application/json": {"schema": schema}}}


def _resolve_reference(schema: dict[str, Any], components: dict[str, Any]) -> dict[str, Any]:
    name = schema["$ref"].rpartition("/")[2] if "$ref" in schema else ""
    component: dict[str, Any] = components[name] if name else schema
    return component


def _schema_type(response_type: Any) -> Any:
    return response_type if typing.get_origin(response_type) or isinstance(response_type, type) else Any
