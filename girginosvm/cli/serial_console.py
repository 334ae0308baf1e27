"""`vm console`: connects the terminal to the serial port of a VM, also across a migration or a restart of the agent."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import termios
import threading
import time
import tty
from collections.abc import Iterator, Mapping
from typing import Final

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console
from girginosvm.cli.display.terminal_filter import TerminalFilter
from girginosvm.cli.errors import RESTARTING_FAMILIES, CliError, error_from_response, usage_error
from girginosvm.cli.parsing import escape_key
from girginosvm.core.errors import Problem
from girginosvm.core.host.consoles import Channel
from girginosvm.http import websocket
from girginosvm.http.problems import problem_document

_MAX_OUTAGE_S: Final = 60.0
_RECONNECT_INTERVAL_S: Final = 1.0
# After the end of a file or pipe on standard input, the console ends when the guest is silent for so long.
_SILENCE_S: Final = 2.0


def run(invocation: Invocation, client: Client, console: Console, environment: Mapping[str, str]) -> int:
    """Returns when the user presses the escape key, or the input has ended."""
    key = escape_key.choose(invocation.options._escape, environment.get(escape_key.VARIABLE, ""))
    if invocation.values.get("kind") == "vnc":
        raise usage_error("a terminal cannot show the screen of a VM", "open the tab Console of the VM in the panel")
    with _raw_terminal():
        asyncio.run(_Session(invocation.path, client, console, key).run())
    return 0


@contextlib.contextmanager
def _raw_terminal() -> Iterator[None]:
    """Every key goes to the guest, also Ctrl-C. Line ends of our own messages still work."""
    if not sys.stdin.isatty():
        yield
        return
    before = termios.tcgetattr(sys.stdin)
    tty.setraw(sys.stdin)
    raw = termios.tcgetattr(sys.stdin)
    termios.tcsetattr(sys.stdin, termios.TCSANOW, [raw[0], before[1], *raw[2:]])
    try:
        yield
    finally:
        termios.tcsetattr(sys.stdin, termios.TCSADRAIN, before)
        os.write(sys.stderr.fileno(), b"\n")


class _Session:
    def __init__(self, path: str, client: Client, console: Console, key: escape_key.EscapeKey) -> None:
        self._path, self._client, self._console, self._escape_key = path, client, console, key
        self._keys: asyncio.Queue[bytes] = asyncio.Queue()
        self._is_ended = asyncio.Event()
        self._output_at_s = 0.0
        self._lost_at_s: float | None = None

    async def run(self) -> None:
        threading.Thread(target=self._read_keys, args=(asyncio.get_running_loop(),), daemon=True).start()
        while not self._is_ended.is_set():
            try:
                await self._use_console()
                self._console.print_message("\nconnection lost; reconnecting")
                self._lost_at_s = time.monotonic()
            except EOFError:
                return
            except CliError as error:
                is_temporary = error.family in RESTARTING_FAMILIES or error.code == "domain-off"
                if self._lost_at_s is None or not is_temporary or time.monotonic() > self._lost_at_s + _MAX_OUTAGE_S:
                    raise
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._is_ended.wait(), _RECONNECT_INTERVAL_S)

    def _read_keys(self, loop: asyncio.AbstractEventLoop) -> None:
        """In a thread, because an event loop cannot wait for a file."""
        with contextlib.suppress(RuntimeError):  # the loop has ended
            while data := os.read(sys.stdin.fileno(), 4096):
                keys, escape, _ = data.partition(self._escape_key.byte)
                if keys:
                    loop.call_soon_threadsafe(self._keys.put_nowait, keys)
                if escape:
                    loop.call_soon_threadsafe(self._is_ended.set)
                    return
            loop.call_soon_threadsafe(self._keys.put_nowait, b"")

    async def _use_console(self) -> None:
        """Returns when the connection ends. Raises EOFError when the user is done."""
        channel = await self._connect()
        tasks = [asyncio.create_task(each) for each in (self._show(channel), self._type(channel), self._escape())]
        try:
            await next(asyncio.as_completed(tasks))
        except Problem as problem:
            raise error_from_response(problem.status, problem_document(problem, instance="")) from problem
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            await channel.close()

    async def _connect(self) -> Channel:
        ticket = await asyncio.to_thread(self._client.send, "POST", self._path, {"kind": "serial"}, "")
        origin, tls, unix_socket = self._client.endpoint()
        try:
            channel = await websocket.connect(origin + ticket.value["path"], tls=tls, unix_socket=unix_socket)
        except OSError as error:
            raise CliError("Unknown", "connection-lost", f"cannot open the console: {error}") from error
        if self._lost_at_s is None and sys.stdin.isatty():
            self._console.print_message(f"Connected to the serial console. To end it, press {self._escape_key.name}")
            if self._escape_key == escape_key.DEFAULT:
                self._console.print_message(
                    "If your keyboard lacks that key, try Ctrl-5; --escape chooses another one."
                )
        return channel

    async def _show(self, channel: Channel) -> None:
        # With `| tee`, the output reaches the terminal through a pipe. Only a script gets it unchanged.
        terminal_filter = TerminalFilter() if sys.stdout.isatty() or sys.stdin.isatty() else None
        while data := await channel.receive():
            self._output_at_s = time.monotonic()
            sys.stdout.buffer.write(terminal_filter.feed(data) if terminal_filter else data)
            sys.stdout.buffer.flush()

    async def _type(self, channel: Channel) -> None:
        with contextlib.suppress(OSError):
            while keys := await self._keys.get():
                await channel.send(keys)
            self._keys.put_nowait(b"")  # for the next connection
            self._output_at_s = time.monotonic()
            while (left_s := self._output_at_s + _SILENCE_S - time.monotonic()) > 0:  # noqa: ASYNC110 - it moves
                await asyncio.sleep(left_s)
            raise EOFError

    async def _escape(self) -> None:
        await self._is_ended.wait()
        raise EOFError
