"""Declares from which version of a command, or from which feature level, a function takes effect.

Old log entries are applied again, and must give the same rows as before. With this declaration, a command can still be
written as its newest version works.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any, overload

import msgspec

from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


@overload
def since[**P](*, version: int = 1, level: int = 1) -> Callable[[Callable[P, None]], Callable[P, None]]: ...
@overload
def since[**P, T](
    *, version: int = 1, level: int = 1, before: Callable[..., T]
) -> Callable[[Callable[P, T]], Callable[P, T]]: ...
def since(*, version: int = 1, level: int = 1, before: Callable[..., Any] | None = None) -> Callable[..., Any]:
    """Run the decorated function only from this version of the running command on, and from this feature level on.

    Otherwise ``before`` runs with the same arguments: a function of the feature's ``legacy.py``. Without ``before``
    nothing runs, which suits a refusal or a step that was added later.

    The function gets the transaction or a reader as a positional argument. A reader has no command, and counts as the
    newest version.
    """

    def decorate(function: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(function)
        def choose(*arguments: Any, **keywords: Any) -> Any:
            db = _find_database(function, arguments)
            if (level == 1 or db.level >= level) and (isinstance(db, Reader) or db.version >= version):
                return function(*arguments, **keywords)
            return None if before is None else before(*arguments, **keywords)

        return choose

    return decorate


def _find_database(function: Callable[..., Any], arguments: tuple[Any, ...]) -> Tx | Reader:
    for argument in arguments:
        if isinstance(argument, Tx | Reader):
            return argument
    raise TypeError(f"{function.__qualname__} needs a transaction or a reader as a positional argument")


def without_unset(result: msgspec.Struct) -> msgspec.Struct:
    """Return a result with only the fields that are set. A type needs this once it has grown past 15 fields.

    msgspec chooses the header of a map by the number of declared fields, even if some are unset. The longer header
    would change the stored result of a released command, and the databases of two releases would differ.
    """
    values = {name: value for name, value in msgspec.structs.asdict(result).items() if value is not msgspec.UNSET}
    return _type_with(type(result), tuple(values))(**values)


@functools.cache
def _type_with(kind: type[msgspec.Struct], fields: tuple[str, ...]) -> type[msgspec.Struct]:
    names = {field.name: field.encode_name for field in msgspec.structs.fields(kind)}
    return msgspec.defstruct(kind.__name__, fields, rename=names)
