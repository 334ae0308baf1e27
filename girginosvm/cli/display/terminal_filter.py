"""Removes control strings (ECMA-48, 5.6) from the output of a guest before it reaches a terminal.

With them a guest could write or read the clipboard (OSC 52), set the window's title, or transfer files. Colors, cursor
movements and questions about the cursor stay, since editors and `resize` need them.
"""

from __future__ import annotations

import codecs
from typing import Final

_ESC: Final = "\x1b"
_BEL: Final = "\x07"
# What follows ESC at the start of a string: OSC, DCS, SOS, PM, APC, and the title of screen and tmux.
_STRING_STARTS: Final = frozenset("]PX^_k")
_STRING_END: Final = "\\"
# A line end is not an end in the standard. But some strings have none, and must not hide all further output.
_OTHER_ENDS: Final = frozenset({_BEL, "\n", "\x18", "\x1a"})
# Each C1 control, as a character and as a single byte, is another spelling of ESC and a letter.
_C1_AS_ESCAPES: Final = {base + n: f"{_ESC}{chr(0x40 + n)}" for base in (0x80, 0xDC80) for n in range(0x20)}


class TerminalFilter:
    """Filters one stream. A string may be split between chunks anywhere."""

    def __init__(self) -> None:
        self._decoder = codecs.getincrementaldecoder("utf-8")("surrogateescape")
        self._has_escape = False  # it is passed on only together with the character after it
        self._is_in_string = False

    def feed(self, data: bytes) -> bytes:
        """Return what the terminal may get of the next chunk."""
        text = self._decoder.decode(data).translate(_C1_AS_ESCAPES)
        if self._has_escape or self._is_in_string or _ESC in text:
            text = "".join(map(self._next, text))
        return text.encode("utf-8", "surrogateescape")

    def _next(self, character: str) -> str:
        if character == _ESC:
            self._has_escape, self._is_in_string = True, False
            return ""
        if self._is_in_string:
            self._is_in_string = character not in _OTHER_ENDS
            return character if character == "\n" else ""
        follows_escape, self._has_escape = self._has_escape, False
        if not follows_escape or not " " <= character <= "~":  # terminals skip these, and would wait for another one
            return character
        self._is_in_string = character in _STRING_STARTS
        return "" if self._is_in_string or character == _STRING_END else _ESC + character
