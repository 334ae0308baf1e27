"""Converts problems to RFC 9457 responses."""

from __future__ import annotations

from typing import Any, Final

import msgspec
from aiohttp import web

from girginosvm.core.errors import Invalid, Problem, ProblemBody, problem_from_body
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.sentence_parser import parse_sentence

CONTENT_TYPE: Final = "application/problem+json"
# Codes with a more specific HTTP status than that of their class.
_STATUS_BY_CODE: Final = {"body-too-large": 413, "method-not-allowed": 405, "locked-out": 429, "too-many": 429}


def http_status(problem: Problem) -> int:
    """Return the HTTP status of a problem."""
    return _STATUS_BY_CODE.get(problem.code, problem.status)


def problem_document(problem: Problem, *, instance: str = "") -> dict[str, Any]:
    """Return the problem as a JSON document (RFC 9457, 3).

    Our own members are ``family``, ``code``, ``errors``, ``hint``, and for translations ``detail_said`` and
    ``hint_said``.
    """
    body: dict[str, Any] = {
        "type": f"/problems/{problem.code}",
        "title": problem.title,
        "status": http_status(problem),
        "detail": problem.detail,
        "code": problem.code,
        "family": problem.family,
    }
    if problem.detail_message:
        body["detail_said"] = problem.detail_message
    if instance:
        body["instance"] = instance
    if problem.field_errors:
        body["errors"] = [
            {
                "pointer": error.pointer,
                "detail": error.detail,
                # Errors that were stored below feature level 3 are text only.
                "detail_said": error.message or parse_sentence(error.detail, "fault"),
            }
            for error in problem.field_errors
        ]
    if problem.hint:
        body["hint"] = problem.hint
    if problem.hint_message:
        body["hint_said"] = problem.hint_message
    if problem.retry_after_s:
        body["retry_after_s"] = problem.retry_after_s
    return body


def problem_from_document(document: dict[str, Any]) -> Problem:
    """Return the problem that another node has sent. Raises msgspec.ValidationError."""
    code = str(document.get("type", "")).rpartition("/")[2]
    body = msgspec.convert({"code": code, "retry_after_s": 0, **document}, ProblemBody, strict=False)
    return problem_from_body(body)


def problem_response(problem: Problem, *, instance: str = "") -> web.Response:
    """Return the response for a problem."""
    headers = {"Cache-Control": "no-store"}
    status = http_status(problem)
    if status == 401:
        headers["WWW-Authenticate"] = 'Bearer realm="girginosvm"'
    if problem.retry_after_s or status == 503:
        headers["Retry-After"] = str(problem.retry_after_s or 1)
    body = msgspec.json.encode(problem_document(problem, instance=instance))
    return web.Response(body=body, status=status, content_type=CONTENT_TYPE, headers=headers)


def invalid_header(name: str, detail: Message | str) -> Invalid:
    """Return the problem for an invalid header."""
    return Invalid("header-invalid", phrase("{name}: {detail}", name=name, detail=detail))
