"""Keeps computations over all VMs of a large node off the event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

_MAX_INLINE_ITEMS: Final = 500  # they take a millisecond or two


async def compute[T](item_count: int, function: Callable[[], T]) -> T:
    """Call a function that goes through so many items, in a thread if they are many. No other task may change what it
    uses meanwhile."""
    return function() if item_count <= _MAX_INLINE_ITEMS else await asyncio.to_thread(function)
