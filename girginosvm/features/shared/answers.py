"""Makes the item of an answer from a row of the database."""

import functools
import typing
from typing import Any, NamedTuple

import msgspec

from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.sqlite import Row


class _Fields(NamedTuple):
    """The fields of an answer that a row has to fill."""

    plain: tuple[str, ...]
    flags: tuple[str, ...]
    times: tuple[tuple[str, str, str, bool], ...]  # the field, both names of its column, and whether it may be null


def to_answer[A: msgspec.Struct](answer: type[A], row: Row, /, **values: Any) -> A:
    """Fill each field of ``answer`` from the column of the same name, unless ``values`` has the field.

    A ``bool`` is made from 0 or 1. A time ``X_at`` comes from the column ``X_at_ms``, or else from ``X_ms``; if the
    field is optional, 0 and NULL become None. Other columns are ignored. A missing column raises KeyError, even if its
    field has a default. Types are not checked, so give each list a test with one full row.
    """
    plain, flags, times = _fields(answer, tuple(values))
    try:
        for name in plain:
            values[name] = row[name]
        for name in flags:
            values[name] = None if row[name] is None else bool(row[name])
        for name, long, short, is_optional in times:
            at_ms = row[long if long in row else short]
            values[name] = None if is_optional and not at_ms else rfc3339(at_ms)
    except KeyError as error:
        raise KeyError(f"{answer.__name__} needs the column {error.args[0]}") from None
    return answer(**values)


@functools.cache
def _fields(answer: type[msgspec.Struct], given: tuple[str, ...]) -> _Fields:
    types = {field.name: field.type for field in msgspec.structs.fields(answer) if field.name not in given}
    flags = tuple(name for name, kind in types.items() if kind in (bool, bool | None))
    times = tuple(name for name in types if name.endswith("_at"))
    return _Fields(
        plain=tuple(name for name in types if name not in flags + times),
        flags=flags,
        times=tuple(
            (name, f"{name}_ms", f"{name.removesuffix('_at')}_ms", type(None) in typing.get_args(types[name]))
            for name in times
        ),
    )
