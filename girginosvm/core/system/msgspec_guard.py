"""Makes the decoders of msgspec safe in a process with threads.

msgspec prepares a struct type at its first use, and lets other threads see the unfinished result, which ends the
process with a segmentation fault. Version 0.22 does that; with 0.23 the test of this module passes without it.

The functions are replaced in msgspec itself, so that no caller can forget the guard. Preparing all types at the start
would miss those of modules that are imported later.
"""

from __future__ import annotations

import functools
import threading
from collections.abc import Callable
from typing import Any, Final

import msgspec

_FIRST_USE: Final = threading.RLock()
_prepared_types: Final[set[Any]] = {Any}
_Decoder: Final = msgspec.msgpack.Decoder


@functools.cache
def install() -> None:
    """Let each function of msgspec that takes a type prepare it under a lock. Call this before threads start."""
    msgspec.convert = _guard_function(msgspec.convert)
    for module in (msgspec.json, msgspec.msgpack):
        vars(module).update(decode=_guard_function(module.decode), Decoder=_guard_class(module.Decoder))


def _prepare(kind: Any) -> None:
    """Prepare a type and all structs in it. msgspec keeps the result in their classes, for all formats."""
    if kind not in _prepared_types:
        with _FIRST_USE:
            _Decoder(kind)
            _prepared_types.add(kind)


def _guard_function(function: Callable[..., Any]) -> Any:
    def guarded(data: Any, type: Any = Any, **options: Any) -> Any:
        _prepare(type)
        return function(data, type=type, **options)

    return guarded


def _guard_class(decoder_class: Callable[..., Any]) -> Any:
    def guarded(type: Any = Any, **options: Any) -> Any:
        _prepare(type)
        return decoder_class(type, **options)

    return guarded
