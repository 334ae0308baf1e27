"""Decodes path, query string and body into a request struct. Errors name each wrong field with a JSON pointer."""

from __future__ import annotations

import functools
import json
import re
import typing
from collections import Counter
from collections.abc import Mapping
from itertools import islice
from typing import Annotated, Any, Final

import msgspec
from multidict import MultiMapping

from girginosvm.core.action import Query, Request
from girginosvm.core.errors import FieldError, Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.core.texts.validation_messages import describe_type, describe_validation_error

MAX_DEPTH: Final = 32
_MAX_DEPTH_CHECK_BYTES: Final = 64 * 1024
# Maximum number of fields, and of values inside one field.
_MAX_VALUES: Final = 10_000
_ONE_JSON_LEVEL: Final[Any] = list[msgspec.Raw] | dict[str, msgspec.Raw] | str | int | float | None
_ANY_JSON: Final = msgspec.json.Decoder(msgspec.Raw)
_JSON_OBJECT: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])
_MAX_ERRORS: Final = 50
_ERROR_PATH: Final = re.compile(r" - at `(?:key in )?\$(.*)`$")
_PATH_STEP: Final = re.compile(r"\.([^.\[\]]+)|\[(\d+|\.\.\.)\]")
_STRING_OR_COMMA: Final = re.compile(rb'"[^"\\]*(?:\\.[^"\\]*)*"|,')
_STRING_OR_BRACKET: Final = re.compile(rb'"[^"\\]*(?:\\.[^"\\]*)*"?|[][{}]')  # the last string may be cut off
_DEPTH_STEPS: Final = {b"[": 1, b"{": 1, b"]": -1, b"}": -1}


class ReadOptions(Request, frozen=True, kw_only=True):
    """Options of all requests that read a list or an object."""

    fresh: Annotated[
        bool, field("Read the newest state of the cluster, not this node's possibly older copy. Requires a quorum.")
    ] = False
    fields: Annotated[str, field("Only these fields, separated by commas.", max_length=500)] = ""


_NO_READ_OPTIONS: Final = ReadOptions()


@functools.cache
def read_option_names(kind: type[Query]) -> tuple[str, ...]:
    """Return the parameters that ``kind`` does not define itself."""
    return tuple(name for name in ReadOptions.__struct_fields__ if name not in kind.__struct_fields__)


def take_read_options(kind: type[Query], parameters: dict[str, str]) -> ReadOptions:
    """Remove the options of a read from the parameters of its query string, and return them."""
    given = {name: parameters.pop(name) for name in read_option_names(kind) if name in parameters}
    return decode_request(ReadOptions, {}, given, from_text=True) if given else _NO_READ_OPTIONS


def decode_body[R: Request](kind: type[R], path: Mapping[str, str], content: bytes) -> R:
    """Return the request from the fields in the path and the JSON object in ``content`` (b"" is an empty object).

    The values are decoded directly into the types of the fields, so that a large body of the wrong type is rejected
    cheaply. The number of values is limited, except for requests that accept a large body with a valid token.
    """
    content = content or b"{}"
    try:
        _ANY_JSON.decode(content)  # checks that it is JSON at all
        fields = _JSON_OBJECT.decode(content)
    except RecursionError as error:
        raise _too_deep() from error
    except msgspec.ValidationError as error:
        _check_depth(content)
        detail = phrase("the body must be a JSON object")
        raise Invalid("body-invalid", detail, errors=(field_error("", phrase("expected an object")),)) from error
    except msgspec.DecodeError as error:
        _check_depth(content)
        reason = str(error).removeprefix("JSON is malformed: ")
        raise Invalid(
            "body-not-json",
            phrase("the body is not valid JSON: {reason}", reason=reason),
            errors=(field_error("", reason),),
        ) from error
    if len(content) > _MAX_VALUES and not getattr(kind, "max_bytes_with_token", 0):
        _check_count(fields)
    try:
        request = decode_request(kind, path, fields, from_text=False)
    except Invalid:
        _check_depth(content)
        raise
    if content.count(b":") > len(fields):  # a colon follows each name
        _check_duplicate_names(content)
    return request


def _check_count(fields: Mapping[str, msgspec.Raw]) -> None:
    detail = phrase("too many values; at most {max_values} are allowed", max_values=f"{_MAX_VALUES:,}")
    if len(fields) > _MAX_VALUES:
        raise _invalid_request([field_error("", detail)], from_text=False)
    for name, value in fields.items():
        if _estimate_values(value) > _MAX_VALUES:
            raise _invalid_request([_named_field_error(name, detail)], from_text=False)


def _estimate_values(value: msgspec.Raw) -> int:
    """Return about how many values a list or an object contains. It stops counting above the limit."""
    text = bytes(value)
    if not text.startswith((b"[", b"{")):
        return 1
    commas = (match for match in _STRING_OR_COMMA.finditer(text) if match[0] == b",")
    return 1 + sum(1 for _ in islice(commas, _MAX_VALUES))


def _check_duplicate_names(content: bytes) -> None:
    """Raise Invalid if a name occurs twice in one object.

    Programs differ in which of the two values they use (RFC 8259, 4), so the intended one is unknown.
    """
    duplicates: list[list[str]] = []  # names by object; the outermost object is the last one

    def record_duplicates(pairs: list[tuple[str, Any]]) -> None:
        names = Counter(name for name, _ in pairs) if len(dict(pairs)) < len(pairs) else {}
        duplicates.append([name for name, count in names.items() if count > 1])

    json.loads(content, object_pairs_hook=record_duplicates, parse_int=str)
    errors = [_named_field_error(name, phrase("occurs twice")) for name in duplicates.pop()]
    errors += [
        field_error("", phrase("{name} occurs twice in one object", name=repr(name[:100])))
        for names in duplicates
        for name in names
    ]
    if errors:
        raise _invalid_request(errors, from_text=False)


def _too_deep() -> Invalid:
    detail = phrase("the body is nested deeper than {max_depth} levels", max_depth=MAX_DEPTH)
    return Invalid("body-too-deep", detail, errors=(field_error("", detail),))


def _check_depth(content: bytes) -> None:
    """Raise Invalid if a refused body begins with too many levels, which is then the likely reason."""
    depth = 0
    for match in _STRING_OR_BRACKET.finditer(content, 0, _MAX_DEPTH_CHECK_BYTES):
        depth += _DEPTH_STEPS.get(match[0], 0)
        if depth > MAX_DEPTH:
            raise _too_deep()


def parse_query(parameters: MultiMapping[str]) -> dict[str, str]:
    """Return the parameters of a query string. Raises Invalid if one is given twice."""
    fields: dict[str, str] = {}
    for name, value in parameters.items():
        if name in fields:
            raise Invalid(
                "query-invalid",
                phrase("{name} occurs twice", name=name),
                errors=(_named_field_error(name, phrase("occurs twice")),),
            )
        fields[name] = value
    return fields


def reject_query(parameters: MultiMapping[str]) -> None:
    """Raise Invalid if a command has a query string: its fields belong into the body."""
    if parameters:
        errors = tuple(
            _named_field_error(name, phrase("not allowed in the query string"))
            for name in list(parameters)[:_MAX_ERRORS]
        )
        raise Invalid(
            "query-invalid", phrase("this request has no query parameters; send the fields in the body"), errors=errors
        )


def decode_request[R: Request](
    kind: type[R], path: Mapping[str, str], fields: Mapping[str, Any], *, from_text: bool
) -> R:
    """Return the request from the fields in the path and the other ones.

    Raises Invalid with all errors, not only the first one. ``from_text``: the values are text from a query string.
    """
    errors = [_named_field_error(name, phrase("already given in the path")) for name in fields if name in path]
    if not errors:
        try:
            request: R = _convert({**fields, **path}, kind, from_text=from_text)
            return request
        except msgspec.ValidationError as error:
            errors = _field_errors(kind, {**fields, **path}, from_text=from_text) or [
                _to_field_error(error, fields, kind)
            ]
    raise _invalid_request(errors, from_text=from_text)


def _convert(value: Any, value_type: Any, *, from_text: bool) -> Any:
    """Convert text by its meaning, and anything else, also undecoded JSON, by its JSON type."""
    if from_text:
        return msgspec.convert(value, value_type, strict=False)
    return msgspec.json.decode(msgspec.json.encode(value), type=value_type)


def _invalid_request(errors: list[FieldError], *, from_text: bool) -> Invalid:
    detail = clauses(
        phrase("{field}: {reason}", field=error.pointer[1:] or "body", reason=error.message or error.detail)
        for error in errors[:5]
    )
    has_why = any(error.pointer == "/why" for error in errors)  # the command line has --why
    hint = phrase("send the reason in the header X-Why") if has_why else ""
    shown = tuple(errors[:_MAX_ERRORS])
    return Invalid("query-invalid" if from_text else "body-invalid", detail, errors=shown, hint=hint)


def _field_errors(kind: type[Request], values: Mapping[str, Any], *, from_text: bool) -> list[FieldError]:
    hints = typing.get_type_hints(kind, include_extras=True)
    unknown = (name for name in values if name not in kind.__struct_encode_fields__)
    errors = [_named_field_error(name, phrase("unknown field")) for name in islice(unknown, _MAX_ERRORS)]
    for field_definition in msgspec.structs.fields(kind):
        name = field_definition.encode_name
        if name not in values:
            if field_definition.required:
                errors.append(_named_field_error(name, message("fault.missing")))
            continue
        try:
            _convert(values[name], hints[field_definition.name], from_text=from_text)
        except msgspec.ValidationError as error:
            errors.append(
                _to_field_error(error, values[name], hints[field_definition.name], f"/{_escape_pointer(name)}")
            )
    return errors


def _to_field_error(error: msgspec.ValidationError, value: Any, value_type: Any, prefix: str = "") -> FieldError:
    text = str(error)
    path = _ERROR_PATH.search(text)
    steps = _PATH_STEP.findall(path[1]) if path else []
    pointer = prefix + "".join("/" + _escape_pointer(name or position) for name, position in steps)
    description = text[: path.start()] if path else text
    metadata = describe_type(value_type, tuple(name for name, _ in steps if name))
    return field_error(pointer, describe_validation_error(description, _value_at(value, steps), metadata))


def _value_at(value: Any, steps: list[tuple[str, str]]) -> Any:
    """Return the value at this path, or the closest one around it if msgspec does not name the position (``...``)."""
    value = _decode_one_level(value)
    for name, position in steps:
        if name and isinstance(value, Mapping) and name in value:
            value = _decode_one_level(value[name])
        elif position.isdigit() and isinstance(value, list) and int(position) < len(value):
            value = _decode_one_level(value[int(position)])
        else:
            break
    return value


def _decode_one_level(value: Any) -> Any:
    """Decode one level of undecoded JSON. Numbers that are too large for that remain text."""
    if not isinstance(value, msgspec.Raw):
        return value
    try:
        return msgspec.json.decode(value, type=_ONE_JSON_LEVEL)
    except msgspec.ValidationError:
        return bytes(value).decode()


def _named_field_error(name: str, detail: str | Message) -> FieldError:
    return field_error(f"/{_escape_pointer(name[:100])}", detail)


def _escape_pointer(name: str) -> str:
    """Escape a name for a JSON pointer (RFC 6901, 3)."""
    return name.replace("~", "~0").replace("/", "~1")
