"""Parses Python source for the tests that check it."""

from __future__ import annotations

import ast
import gc


def parse(source: str) -> ast.Module:
    """Like ``ast.parse``, but no garbage is collected meanwhile.

    An object of an earlier test may print a traceback when it is collected, which parses source too. Before Python
    3.11.8, the outer call then raises SystemError (python/cpython#106905).
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        return ast.parse(source)
    finally:
        if was_enabled:
            gc.enable()
