"""Runs `vm exec`: passes the output and the exit code of the program on, as ssh(1) does."""

from __future__ import annotations

import base64
from typing import IO, Final

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.cells import escape_control_characters
from girginosvm.cli.display.output import Console

_LARGEST_EXIT_CODE: Final = 255


def run(invocation: Invocation, client: Client, console: Console) -> int:
    """Run the command, and return its exit code. With `-f json`, that code is a field, and the result is 0."""
    result = client.send("POST", invocation.path, invocation.parameters, "").value
    if not invocation.is_table:
        console.print_result(result, invocation)
        return 0
    if result["stdout_base64"] and not console.stdout_is_tty and (binary := getattr(console.stdout, "buffer", None)):
        binary.write(base64.b64decode(result["stdout_base64"]))
    else:
        _write(result["stdout"], console.stdout, is_terminal=console.stdout_is_tty)
    console.stdout.flush()
    _write(result["stderr"], console.stderr, is_terminal=console.stderr_is_tty)
    code = result["exit_code"] if 0 <= result["exit_code"] <= _LARGEST_EXIT_CODE else _LARGEST_EXIT_CODE
    if result["truncated"]:
        console.print_message(f"{console.prog}: the output had more than 1 MiB, and the rest is missing")
        return code or 1
    return int(code)


def _write(text: str, stream: IO[str], *, is_terminal: bool) -> None:
    """A terminal gets no control characters from a guest, except tabs and line ends."""
    if is_terminal:
        lines = text.replace("\r\n", "\n").split("\n")
        text = "\n".join("\t".join(map(escape_control_characters, line.split("\t"))) for line in lines)
    stream.write(text)
