"""The result and the limits of a program that runs in a guest."""

from __future__ import annotations

from typing import Final

import msgspec

# Of each output stream. libvirt stops using a guest agent whose answer is too long for it.
MAX_OUTPUT_BYTES: Final = 1024 * 1024


class EndedProgram(msgspec.Struct, frozen=True, kw_only=True):
    """A program that has ended. After a signal, ``exit_code`` is 128 plus its number, as in a shell."""

    exit_code: int
    stdout: bytes = b""
    stderr: bytes = b""
    is_truncated: bool = False
