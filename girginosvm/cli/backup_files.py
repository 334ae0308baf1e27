"""`vm backup files`: waits until the backup is open, and then lists files or writes one."""

from __future__ import annotations

import contextlib
import os
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import IO, Any, Final

from girginosvm.cli import remote, transfers
from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError, usage_error

_PAUSE_S: Final = 2.0


def run(invocation: Invocation, client: Client, console: Console) -> int:
    """Carry out the command, and return the exit code."""
    query = invocation.parameters
    if target := invocation.options._output:
        _download(invocation, query, target, client, console)
        return 0
    listing = _when_open(lambda: client.get(invocation.path, query).value, console)
    while listing["next"] and "limit" not in query:
        query["cursor"] = listing["next"]
        page = _when_open(lambda: client.get(invocation.path, query).value, console)
        listing |= {"items": listing["items"] + page["items"], "next": page["next"]}
    console.print_result({"items": listing["items" if listing["path"] else "filesystems"]}, invocation)
    if listing["next"]:
        console.stdout.flush()
        console.print_message("more rows follow; without --limit, all are shown")
    return 0


def _download(invocation: Invocation, query: dict[str, Any], target: str, client: Client, console: Console) -> None:
    if "path" not in query:
        raise usage_error("--output needs PATH", f"{console.prog} vm backup files BACKUP /etc/fstab --output fstab")
    if target == "-" and console.stdout_is_tty:
        raise usage_error("cannot write a file from a backup to a terminal", "name a file, or use a pipe")
    query = {name: query[name] for name in ("path", "filesystem") if name in query}

    def begin() -> tuple[bytes, Iterator[bytes]]:
        chunks = client.stream(f"{invocation.path}/content", query)
        return next(chunks, b""), chunks

    try:
        with open(console.stdout.fileno(), "wb", closefd=False) if target == "-" else new_file(target) as file:
            first, others = _when_open(begin, console)
            size_bytes = file.write(first) + transfers.save(others, file, console)
    except BrokenPipeError:
        raise
    except OSError as error:
        raise not_written(target, error.strerror or str(error)) from None
    except CliError as error:
        if error.code == "connection-lost":
            error.detail = "the download has ended early"
            error.hint = "repeat the download; the node's log has the reason: journalctl -u girginosvm -g backup"
        raise
    if target != "-":
        remote.print_answer({"file": target, "size_bytes": size_bytes}, invocation, None, console)


@contextlib.contextmanager
def new_file(target: str) -> Iterator[IO[bytes]]:
    """The file gets its name only when it is complete. Only its owner can read it."""
    path = os.path.abspath(os.path.expanduser(target))
    if os.path.lexists(path):
        raise not_written(target, "it exists already")
    descriptor, partial = tempfile.mkstemp(prefix=".girginosvm-", suffix=".part", dir=os.path.dirname(path))
    try:
        with open(descriptor, "wb") as file:
            yield file
            file.flush()
            os.fsync(descriptor)
        if os.path.lexists(path):
            raise not_written(target, "it exists already")
        os.rename(partial, path)
    finally:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(partial)


def _when_open[T](request: Callable[[], T], console: Console) -> T:
    reason = ""
    while True:
        try:
            return request()
        except CliError as error:
            if error.code != "backup-opening":
                raise
            if error.detail != reason:
                console.print_message(f"waiting: {(reason := error.detail)}")
        time.sleep(_PAUSE_S)


def not_written(target: str, reason: str) -> CliError:
    """Return the error for a file that cannot be written."""
    return CliError("Invalid", "output-not-written", f"cannot write {target}: {reason}", hint="choose another --output")
