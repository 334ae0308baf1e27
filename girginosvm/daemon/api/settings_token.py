"""Checks the administrator token in the settings: its length, and who can read the file.

A new cluster does not start with an unsafe token. A cluster that uses one already gets a warning in its log and in
``girginosvm doctor``.
"""

from __future__ import annotations

import contextlib
import tomllib
from typing import Final

import msgspec

from girginosvm.core.errors import Invalid
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings, settings_path
from girginosvm.features.access.auth import tokens
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.shared.context import ReadFn
from girginosvm.state.reader import Reader

MIN_LENGTH: Final = 32
_READABLE_BY_OTHERS: Final = 0o004  # permission bit of a file


class Weakness(msgspec.Struct, frozen=True):
    """What is wrong with a token: its ``length`` if it is too short, and the file if every user can read it."""

    length: int = 0
    readable_file: str = ""

    @property
    def text(self) -> str:
        """The weakness as a message."""
        too_short = f"it has only {self.length} characters, at least {MIN_LENGTH} are required" if self.length else ""
        readable = f"every user of this host can read {self.readable_file}" if self.readable_file else ""
        return "; ".join(filter(None, (too_short, readable)))


def configured_token(config: Settings) -> str:
    """Return the token in the settings; empty if there is none."""
    return config.token or config.advertise_panel_token


def find_weakness(config: Settings) -> Weakness | None:
    """Return what is wrong with the token; None if it is safe, or if there is none."""
    token, file = configured_token(config), settings_path(config.root)
    if not token:
        return None
    is_readable = False
    with contextlib.suppress(OSError, ValueError):  # without a valid file, the token is from the environment
        is_readable = bool(
            file.stat().st_mode & _READABLE_BY_OTHERS
            and token in tomllib.loads(file.read_text(encoding="utf-8")).values()
        )
    too_short = len(token) < MIN_LENGTH
    if not (too_short or is_readable):
        return None
    return Weakness(len(token) if too_short else 0, str(file) if is_readable else "")


async def require_safe_token(config: Settings, query_database: ReadFn, log: Logger) -> None:
    """Raise Invalid ``token-weak`` if a weak token is about to become an administrator's."""
    weakness = find_weakness(config)
    if weakness is None:
        return
    if not await query_database(tokens.has_cluster_token):
        raise Invalid(
            "token-weak",
            f"the administrator token in the settings is not safe: {weakness.text}",
            hint="create a new one with openssl rand -hex 32, and protect the file with chmod 600",
        )
    if await query_database(lambda reader: is_in_use(reader, config)):
        log.warning("settings.token-weak", detail=weakness.text, hint="girginosvm explain token-weak")


def is_in_use(reader: Reader, config: Settings) -> bool:
    """Whether the token in the settings is an active token of this cluster."""
    return tokens.is_active_token(reader, digest(configured_token(config)))
