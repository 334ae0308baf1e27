"""Reads the durations in a request on the node that gets it, so that entries of the log keep their meaning."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, cast

import msgspec

from girginosvm.core.action import Query, Request
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing.durations import Duration, Scale, UnclearDuration, read_duration
from girginosvm.core.parsing.units import format_duration, parse_duration_s
from girginosvm.core.texts.phrases import reason_of
from girginosvm.daemon.api.command_fields import fields_with
from girginosvm.http.backend import Result

_WARNINGS: Final = "duration_warnings"


def with_stored_durations[R: Request](request: R) -> R:
    """Return the request with its durations as the log has them: 14d for 2w. Raises Invalid for an unclear one."""
    changes = {
        name: format_duration(duration.seconds) or "0s"
        for name, duration in _durations(request)
        if not _is_stored_form(getattr(request, name))
    }
    return msgspec.structs.replace(request, **changes) if changes else request


def with_duration_warnings(request: Request, result: Result) -> Result:
    """Return the result with a warning for each duration that the user may have meant otherwise."""
    said = [duration.warning for _, duration in _durations(request) if duration.warning]
    if not said or not isinstance(value := msgspec.to_builtins(result.value), dict):
        return result
    warnings = {_WARNINGS: [warning.text for warning in said], f"{_WARNINGS}_said": said}
    return msgspec.structs.replace(result, value=value | warnings)


def _durations(request: Request) -> Iterator[tuple[str, Duration]]:
    """Yield the fields that have a duration. The request itself judges any other text, such as `off`."""
    for name, scale in fields_with("duration", type(request)):
        try:
            yield name, read_duration(getattr(request, name) or "", cast(Scale, scale))
        except UnclearDuration as error:
            code, detail = "query-invalid" if isinstance(request, Query) else "body-invalid", reason_of(error)
            raise Invalid(code, detail, errors=(field_error(f"/{name}", detail),)) from None
        except ValueError:
            continue


def _is_stored_form(text: str) -> bool:
    try:
        parse_duration_s(text)
    except ValueError:
        return False
    return True
