"""Failpoints around every method of a driver, added from outside so that none can be forgotten."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Awaitable, Callable
from typing import Any, cast

from girginosvm.core.failpoints import failpoint


def _wrap(method: Callable[..., Awaitable[Any]], name: str) -> Callable[..., Awaitable[Any]]:
    @functools.wraps(method)
    async def call(*args: Any, **kwargs: Any) -> Any:
        failpoint(f"{name}:before")
        result = await method(*args, **kwargs)
        failpoint(f"{name}:after")
        return result

    return call


class _FailpointProxy:
    """Forwards to ``driver``, with failpoints around its coroutine methods."""

    def __init__(self, driver: object, name: str) -> None:
        self._driver = driver
        self._name = name

    def __getattr__(self, attribute: str) -> Any:
        value = getattr(self._driver, attribute)
        if not inspect.iscoroutinefunction(value):
            return value
        wrapped = _wrap(value, f"{self._name}.{attribute}")
        setattr(self, attribute, wrapped)  # the next access does not come here
        return wrapped


def with_failpoints[DriverT](driver: DriverT, name: str) -> DriverT:
    """Return ``driver`` with failpoints ``<name>.<method>:before`` and ``:after`` around each async method."""
    return cast("DriverT", _FailpointProxy(driver, name))
