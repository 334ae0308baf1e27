"""The errors that reach users, each with HTTP status, CLI exit code and help page (RFC 9457).

``detail`` describes the error in one sentence, with the values that matter. ``code`` is stable and names the page
``/problems/<code>``. Any exception that is not a ``Problem`` is a bug.

Detail and hint are given as a ``phrase``, which clients can translate. A plain string is for what is the same in every
language, such as a command, and for the words of another program.
"""

from __future__ import annotations

import errno
from typing import ClassVar, Final

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import shorten

_STORED_MESSAGES_LEVEL: Final = 3
_MAX_REPORTED_VALUE: Final = 1000


class FieldError(msgspec.Struct, frozen=True, omit_defaults=True):
    """An error in one field. ``pointer`` is a JSON pointer to the field in the request body (RFC 6901).

    ``message`` is the same text as a code with values, for translation.
    """

    pointer: str
    detail: str
    message: Message | None = None


def field_error(pointer: str, detail: Message | str) -> FieldError:
    """Return the error of the field at ``pointer``."""
    return FieldError(pointer, _english(detail), _as_message(detail))


def _english(text: Message | str) -> str:
    return text.text if isinstance(text, Message) else text


def _as_message(text: Message | str) -> Message | None:
    return text if isinstance(text, Message) else None


class ProblemBody(
    msgspec.Struct,
    frozen=True,
    omit_defaults=True,
    rename={"field_errors": "faults", "detail_message": "detail_said", "hint_message": "hint_said"},
):
    """A problem as data: in the outcomes of the log, in HTTP responses, and on the CLI's stderr."""

    family: str
    code: str
    title: str
    detail: str
    field_errors: tuple[FieldError, ...] = ()
    hint: str = ""
    retry_after_s: int = 0
    detail_message: Message | None = None
    hint_message: Message | None = None


class ErrorInfo(msgspec.Struct, frozen=True, omit_defaults=True):
    """An error: its code, and a description. ``detail_said``: code and values of the description, if it has them."""

    code: str
    detail: str
    detail_said: Message | None = None


class Problem(Exception):
    """Base class of all errors that are reported to users."""

    family: ClassVar[str] = "Bug"  # error class in responses and in the log
    status: ClassVar[int] = 500
    exit_code: ClassVar[int] = 70
    title: ClassVar[str] = "Internal error"
    audited: ClassVar[bool] = False  # the rejection of a command is recorded as an event

    def __init__(
        self,
        code: str,
        detail: Message | str,
        *,
        errors: tuple[FieldError, ...] = (),
        hint: Message | str = "",
        retry_after_s: int = 0,
    ) -> None:
        self.code = code
        self.detail, self.detail_message = _english(detail), _as_message(detail)
        self.field_errors = errors
        self.set_hint(hint)
        self.retry_after_s = retry_after_s
        super().__init__(self.detail)

    def set_hint(self, hint: Message | str) -> None:
        """Replace the hint, in all languages."""
        self.hint, self.hint_message = _english(hint), _as_message(hint)

    @property
    def cause(self) -> Message | str:
        """The detail as a part of another error, so that it stays translatable there."""
        return self.detail_message or self.detail

    @property
    def reported_message(self) -> Message | None:
        """Code and values of the detail for a node's report, short enough for a log entry."""
        return shorten(self.detail_message, _MAX_REPORTED_VALUE) if self.detail_message else None

    def body(self) -> ProblemBody:
        """Return the problem as data."""
        return ProblemBody(
            family=self.family,
            code=self.code,
            title=self.title,
            detail=self.detail,
            field_errors=self.field_errors,
            hint=self.hint,
            retry_after_s=self.retry_after_s,
            detail_message=self.detail_message,
            hint_message=self.hint_message,
        )

    def stored_body(self, level: int) -> ProblemBody:
        """Return the problem as the replicated database holds it at a feature level.

        Older releases store the English texts only, and all nodes of a cluster must store the same bytes.
        """
        if level >= _STORED_MESSAGES_LEVEL:
            return self.body()
        errors = tuple(FieldError(error.pointer, error.detail) for error in self.field_errors)
        return msgspec.structs.replace(self.body(), field_errors=errors, detail_message=None, hint_message=None)


class Invalid(Problem):
    """The request can never succeed as it is."""

    family, status, exit_code, title = "Invalid", 422, 2, "Invalid request"


class Unauthenticated(Problem):
    """The caller is not identified."""

    family, status, exit_code, title = "Unauthenticated", 401, 3, "Sign-in required"


class Forbidden(Problem):
    """The caller is identified, but lacks the permission."""

    family, status, exit_code, title = "Forbidden", 403, 3, "Not allowed"


class WrongNode(Forbidden):
    """A node reported about an object of another node. The rejection is recorded as an event."""

    family = "Overreach"
    audited = True


class NotFound(Problem):
    """The object does not exist, or the caller may not see it. Both look the same."""

    family, status, exit_code, title = "Missing", 404, 4, "Not found"


class Conflict(Problem):
    """The request is valid, but the current state does not allow it."""

    family, status, exit_code, title = "Conflict", 409, 5, "Conflict with the current state"


class ResourceExhausted(Conflict):
    """A countable resource is used up."""

    family, title = "OverQuota", "Not enough capacity"


class InUse(Conflict):
    """Another object still needs this one."""

    family, title = "InUse", "In use"


class PreconditionFailed(Conflict):
    """The state has changed since the client read it."""

    family, status, title = "Stale", 412, "Changed in the meantime"


class NotLicensed(Problem):
    """The module is disabled."""

    family, status, exit_code, title = "NotLicensed", 403, 6, "Not licensed"


class NoQuorum(Problem):
    """The cluster has no majority. The request was certainly not executed."""

    family, status, exit_code, title = "NoQuorum", 503, 7, "No quorum"


class Unavailable(Problem):
    """Overloaded or not ready yet. The request was certainly not executed."""

    family, status, exit_code, title = "Busy", 503, 7, "Busy"


class OutcomeUnknown(Problem):
    """The request may have been executed. It is safe to send it again with the same request id."""

    family, status, exit_code, title = "Unknown", 504, 8, "Result unknown"


class HostError(Problem):
    """The host reported an error; ``detail`` contains its message."""

    family, status, exit_code, title = "HostFault", 502, 9, "Host error"


class SafetyCheckFailed(Problem):
    """A safety rule forbids the request; ``detail`` names what is not proven."""

    family, status, exit_code, title = "Unsafe", 409, 10, "Refused: not safe"


class InternalError(Problem):
    """A bug. The user gets a reference number, the details are in the log only."""

    family = "Bug"


def disk_error(code: str, failed_action: Message | str, error: OSError) -> HostError:
    """Return the HostError for a failed write: code ``disk-full`` for a full disk or quota, otherwise ``code``."""
    full = is_disk_full(error)
    detail = phrase("{subject}: {reason}", subject=failed_action, reason=error.strerror or error)
    return HostError("disk-full" if full else code, detail)


def is_disk_full(error: OSError) -> bool:
    """Return whether the disk or the quota is full."""
    return error.errno in (errno.ENOSPC, errno.EDQUOT)


PROBLEM_TYPES: dict[str, type[Problem]] = {
    kind.family: kind
    for kind in (
        Invalid,
        Unauthenticated,
        Forbidden,
        WrongNode,
        NotFound,
        Conflict,
        ResourceExhausted,
        InUse,
        PreconditionFailed,
        NotLicensed,
        NoQuorum,
        Unavailable,
        OutcomeUnknown,
        HostError,
        SafetyCheckFailed,
        InternalError,
    )
}


def problem_from_body(body: ProblemBody) -> Problem:
    """Return the exception that ``body`` describes.

    An error class that this release does not know becomes InternalError.
    """
    problem_type = PROBLEM_TYPES.get(body.family, InternalError)
    problem = problem_type(
        body.code, body.detail, errors=body.field_errors, hint=body.hint, retry_after_s=body.retry_after_s
    )
    problem.detail_message, problem.hint_message = body.detail_message, body.hint_message
    return problem


def find_problem(error: BaseException) -> Problem | None:
    """Return the first problem in an exception or exception group (a TaskGroup wraps its errors), or None."""
    if isinstance(error, Problem):
        return error
    if isinstance(error, BaseExceptionGroup):
        return next((problem for inner in error.exceptions if (problem := find_problem(inner))), None)
    return None


def as_problem(error: Exception) -> Problem:
    """Return an exception as a problem that can be reported. One that is none yet counts as a bug."""
    return error if isinstance(error, Problem) else InternalError("internal-error", repr(error))
