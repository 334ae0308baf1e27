"""Keeps the texts of the command line from advising a user of single projects to run a command that is refused."""

from __future__ import annotations

import contextlib
from functools import cached_property

from girginosvm.cli.client import Client
from girginosvm.cli.commands import LOCAL_COMMANDS
from girginosvm.cli.errors import CliError
from girginosvm.core.texts.advice import COMMAND, ClosedOptions, advice_for

# The other local commands work on the files of a node.
_FOR_EVERYBODY = ("explain", "completion")


class OwnCommands:
    """Asks the server what the user may run, once, and only when a text names a command."""

    def __init__(self, client: Client, command: str) -> None:
        self._client = client
        self._command = command

    def advise(self, text: str, is_hint: bool = False) -> str:
        """Return the text for this user. An option by itself is advice only in a hint."""
        names_command = any(not found[1].startswith("explain ") for found in COMMAND.finditer(text))
        if not (names_command or (is_hint and "--" in text)) or not self._closed:
            return text
        return advice_for(text, self._closed, self._command if is_hint else "")

    @cached_property
    def _closed(self) -> ClosedOptions:
        """It is empty for a user with a role in the whole cluster, and if the server does not say it."""
        closed: dict[str, list[str] | None] = {}
        with contextlib.suppress(CliError):
            answer = self._client.get("/v1/access/own").value
            closed = answer.get("closed_options", {}) if isinstance(answer, dict) else {}
        local: dict[str, list[str] | None] = {
            each["name"]: [] if each["name"] in _FOR_EVERYBODY else None for each in LOCAL_COMMANDS
        }
        return closed and local | closed
