"""Reads passwords and tokens from files and standard input, and keeps them out of error messages.

Other users of a host can read command lines, so every secret can also come from a file.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from girginosvm.cli.errors import usage_error
from girginosvm.core.parsing import text

_SECRET_FLAGS: Final = (
    "--token",
    "--password",
    "--admin-password",
    "--passphrase",
    "--eab-hmac-key",
    "--secret-key",
    "--client-secret",
    "--key",
)
_SECRET_VARIABLES: Final = ("GIRGINOSVM_API_TOKEN", "GIRGINOSVM_TOKEN", "GIRGINOSVM_ADVERTISE_PANEL_TOKEN")
_MIN_HIDDEN_LENGTH: Final = 4  # removing shorter texts would damage unrelated words


def read_file(name: str, decode: Callable[[bytes], str] = text.decode_text) -> str:
    """Return the text of a file, or of standard input for ``-``. Raises OSError or ``text.NotText``."""
    if name != "-":
        return text.read_text(os.path.expanduser(name), decode)
    buffer = getattr(sys.stdin, "buffer", None)
    return decode(buffer.read()) if buffer is not None else sys.stdin.read()


def read_lines(name: str, option: str) -> str:
    """Return the text of a file with a secret.

    Errors contain neither the content nor the file name, which may be the secret itself, given by mistake.
    """
    try:
        return read_file(name).rstrip("\n")
    except OSError as error:
        hint = f"to give the value itself: {option.removesuffix('-file')}"
        raise usage_error(f"cannot read the file given with {option}: {error.strerror}", hint) from None
    except text.NotText as error:
        raise usage_error(f"{option}: {_source(name)} is {error}") from None


def _source(name: str) -> str:
    return "standard input" if name == "-" else "the file"


def read_line(name: str, option: str) -> str:
    """Return the only line of a file with a secret, as ``read_lines`` does."""
    line, source = read_lines(name, option), _source(name)
    if not line or "\n" in line:
        raise usage_error(f"{option}: {source} {'has several lines' if line else 'is empty'}; expected one line")
    return line


def clean_token(value: str, source: str) -> str:
    """Remove what files and shells leave around a token: spaces, line ends, quotes, a byte-order mark.

    ``source`` names the option or variable in the error for a value that cannot be a token.
    """
    token = value.strip("\ufeff\u200b\u00a0 \t\r\n")
    if len(token) > 1 and token[0] == token[-1] and token[0] in "\"'":
        token = token[1:-1].strip()
    if not all("!" <= letter <= "~" for letter in token):
        raise usage_error(
            f"{source} is not a valid token: it contains spaces or other characters that tokens do not have",
            "copy it again",
        )
    return token


def hide_secrets(trace: str, words: Sequence[str], environment: Mapping[str, str]) -> str:
    """Remove the secrets of the command line and the environment from a traceback."""
    secrets = [environment.get(name, "") for name in _SECRET_VARIABLES]
    for n, word in enumerate(words):
        flag, _, value = word.partition("=")
        if flag in _SECRET_FLAGS:
            secrets.append(value or " ".join(words[n + 1 : n + 2]))
    for secret in sorted({secret.strip() for secret in secrets}, key=len, reverse=True):
        if len(secret) >= _MIN_HIDDEN_LENGTH:
            trace = trace.replace(secret, "(secret)").replace(repr(secret)[1:-1], "(secret)")
    return trace
