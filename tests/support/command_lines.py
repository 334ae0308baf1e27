"""Runs command lines without a server, and records the request that each one sends.

``make_released_data.py`` runs this file with the package of a release, so it imports nothing from ``tests``, and only
such parts of the product as every release has. ``tests/architecture/test_released_interface.py`` runs the recorded
lines with the present release, and compares the requests.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import importlib
import io
import json
import os
import shlex
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final
from unittest import mock
from urllib.parse import parse_qsl, urlsplit

from girginosvm.cli import client, main

# The method, the path, and what else was sent: each field of query and body, the idempotency key and the reason.
Request = dict[str, Any]

_FILE: Final = "a-file"
_NO_INPUT: Final = mock.Mock(wraps=io.StringIO(), fileno=functools.cache(lambda: os.open(os.devnull, os.O_RDONLY)))
_IMPORTED: Final = "ssh://root@pve.example/101"  # the request for a file has its inode, which differs in each run
_MAX_REQUESTS: Final = 10
# Options that choose the server or the help. The tests of the client have them.
_NOT_RECORDED: Final = {"-h", "--help", "--url", "--token", "--token-file", "--ca", "--socket", "--root", "--dry-run"}
# The answer to each read before the request. Its keys are those that commands ask for on their way.
_ANSWER: Final = {
    **dict.fromkeys(("id", "name", "node", "state", "path", "version", "release"), "known"),
    **{name: [] for name in ("items", "disks", "nodes", "vms", "hosts", "warnings", "destinations")},
    "caused_by_change": 0,
}


class _Ended(BaseException):
    """Ends a command line at its request. No handler of the product catches it."""


class _Response(io.BytesIO):
    status = 200

    def getheaders(self) -> list[tuple[str, str]]:
        return []


def _describe(words: list[str], method: str, url: str, data: Any, headers: dict[str, str]) -> Request:
    parts = urlsplit(url)
    request = {"method": method, "path": parts.path} | {f"?{name}": value for name, value in parse_qsl(parts.query)}
    if isinstance(data, bytes):
        request |= {f".{name}": value for name, value in json.loads(data.replace(os.getcwdb(), b".")).items()}
    elif data is not None:
        request["file"] = data.read(1000).decode()
    # Other values, such as a key that the command line has drawn, are not the user's.
    return request | {name: value for name, value in headers.items() if value.strip('"') in words}


def _is_write(request: Request) -> bool:
    return request["method"] != "GET" and not request["path"].endswith("-previews")


def requests_of(words: list[str], is_last: Callable[[Request], bool]) -> tuple[list[Request], str]:
    """Run a command line up to its first write, or a read that ``is_last``. Returns its requests and its messages."""
    sent: list[Request] = []

    def record(_: Any, method: str, url: str, data: Any, headers: dict[str, str], **__: Any) -> tuple[Any, _Response]:
        sent.append(_describe(words, method, url, data, headers))
        if _is_write(sent[-1]) or is_last(sent[-1]) or len(sent) == _MAX_REQUESTS:
            raise _Ended
        return io.BytesIO(), _Response(json.dumps(_ANSWER).encode())

    with (
        mock.patch.object(client.Client, "_open", record),
        mock.patch.object(sys, "stdin", _NO_INPUT),
        contextlib.redirect_stdout(io.StringIO()),
        contextlib.redirect_stderr(io.StringIO()) as messages,
        contextlib.suppress(_Ended, SystemExit),
    ):
        main.main(list(words), "girginosvm")
    return sent, messages.getvalue()


@contextlib.contextmanager
def surroundings() -> Iterator[None]:
    """Enter an empty directory with the one file that lines name, and an environment without settings."""
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        Path(_FILE).write_text("text-of-the-file")
        with mock.patch.dict(os.environ, {"GIRGINOSVM_ROOT": directory, "HOME": directory}, clear=True):
            yield


def _commands() -> list[dict[str, Any]]:
    try:
        return list(importlib.import_module("girginosvm.cli.command_table").COMMANDS)
    except ModuleNotFoundError:  # release 0.1.0
        return [verb | {"name": verb["cli"]} for verb in importlib.import_module("girginosvm.cli.catalogue").VERBS]


def _other_names(commands: list[dict[str, Any]]) -> dict[str, str]:
    for module in ("girginosvm.cli.parsing.aliases", "girginosvm.cli.aliases"):
        with contextlib.suppress(ModuleNotFoundError, AttributeError):
            return dict(importlib.import_module(module).all_aliases(command["name"] for command in commands))
    return {}


def _options(name: str) -> dict[str, argparse.Action]:
    """Return the options of a command by their flags, from the parser that it builds."""
    options: dict[str, argparse.Action] = {}

    def keep(parser: argparse.ArgumentParser, *_: Any, **__: Any) -> None:
        options.update(parser._option_string_actions)
        raise _Ended

    with mock.patch.object(argparse.ArgumentParser, "parse_known_args", keep):
        requests_of(name.split(), lambda _: True)
    return {flag: action for flag, action in options.items() if flag not in _NOT_RECORDED}


def _values(name: str, number: int, choices: Any = None) -> list[str]:
    """Return values of each kind. They differ between the options of a line, so that an exchange is noticed."""
    if choices:
        return [str(list(choices)[-1])]
    return [f"{name.strip('-')}-1", str(number + 2), _FILE, f'{{"ports": "{number}"}}', "2026-01-31T12:00:00Z"]


def _uses(flag: str, action: argparse.Action, number: int, *, is_json: bool = False) -> list[list[str]]:
    if action.nargs == 0:
        return [[flag]]
    values = _values(flag, number, action.choices)
    return [[flag, value] for value in values if not is_json or value[0] == "{"]


class _Recorder:
    """Finds the lines of one command that lead to its request."""

    def __init__(self, command: dict[str, Any]) -> None:
        self._command = command
        self._options = _options(command["name"])

    def request_of(self, words: list[str]) -> Request | None:
        """Return the request of a line, or None if the line ends before it."""
        sent, _ = requests_of(words, self._is_own)
        return sent[-1] if sent and (_is_write(sent[-1]) or self._is_own(sent[-1])) else None

    def _is_own(self, request: Request) -> bool:
        parts, wanted = request["path"].split("/"), self._command["path"].split("/")
        has_path = len(parts) == len(wanted) and all(b[:1] == "{" or a == b for a, b in zip(parts, wanted, strict=True))
        return has_path and request["method"] == self._command["method"]

    def shortest_arguments(self) -> list[str] | None:
        """Return the required arguments, with the first kind of values that the command accepts."""
        fields, words = self._command["fields"], []
        for number, name in enumerate(self._command["positionals"]):
            field = next(field for field in fields if field["name"] == name)
            value = _values(name, number, field.get("choices"))[field["type"] == "int"]
            words.append(_IMPORTED if (self._command["name"], name) == ("vm import", "source") else value)
        for number, field in enumerate(fields):
            flag = f"--{field['flag']}"
            if field.get("required") and field["name"] not in self._command["positionals"] and flag in self._options:
                kind = 2 if field.get("file") == field["flag"] else {"int": 1, "json": 3}.get(field["type"], 0)
                uses = _uses(flag, self._options[flag], number)
                words += uses[min(kind, len(uses) - 1)]
        for more in ([], ["--yes"], ["--confirm"], ["--file", _FILE], ["--token", "token-1"]):
            if self.request_of([*self._command["name"].split(), *words, *more]):
                return [*words, *more]
        return None

    def lines_with_all_options(self, start: list[str]) -> list[list[str]]:
        """Return a few lines in which each option occurs that the command accepts with one of the values."""
        lines = [list(start)]
        for number, (flag, action) in enumerate(self._options.items()):
            if flag in start:
                continue
            # An option that a line has under another name begins the next line.
            free = [
                line
                for line in lines
                if not any(getattr(self._options.get(w), "dest", "") == action.dest for w in line)
            ]
            kinds = [(f["type"], f.get("item")) for f in self._command["fields"] if f["name"] == action.dest]
            uses = _uses(flag, action, number, is_json=any("json" in kind for kind in kinds))
            for line in (*free, list(start)):
                if use := next((use for use in uses if self.request_of([*line, *use])), None):
                    lines += [] if any(line is each for each in lines) else [line]
                    line += use
                    break
        return lines


def record_lines() -> dict[str, Request]:
    """Return the request of each example, of each name, and of lines with each option of the imported release."""
    commands, recorded = _commands(), {}
    other_names = _other_names(commands)
    for command in commands:
        recorder = _Recorder(command)
        lines = [shlex.split(example)[1:] for example in command["examples"] if not set("|<>$") & set(example)]
        if (arguments := recorder.shortest_arguments()) is not None:
            names = [command["name"], *(name for name, target in other_names.items() if target == command["name"])]
            lines += [[*name.split(), *arguments] for name in names]
            lines += recorder.lines_with_all_options([*command["name"].split(), *arguments])
        found = {shlex.join(line): request for line in lines if (request := recorder.request_of(line))}
        recorded |= found
        if not found:
            print(f"no line of `{command['name']}` leads to its request", file=sys.stderr)
    return recorded


if __name__ == "__main__":
    with surroundings():
        lines = record_lines()
    json.dump(lines, sys.stdout, indent=0)
