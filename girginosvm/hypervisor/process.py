"""Runs programs on the host, with a timeout and bounded output and without a shell. No other module starts programs."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import os
import shutil
import signal
import time
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.failpoints import failpoint
from girginosvm.hypervisor import sandbox

NOT_SANDBOXED: Final = 125  # exit code: the program was not started, since it would have run as root
_MAX_OUTPUT_BYTES: Final = 1 << 20
_READ_BYTES: Final = 1 << 16
_KILL_WAIT_S: Final = 30
# Drivers parse the output, so it must not depend on the operator's language.
_ENVIRONMENT: Final = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8"}


_PR_SET_PDEATHSIG: Final = 1
_LIBC: Final = ctypes.CDLL(None)  # loaded here, since a new process must not load anything before its program


def _end_with_parent() -> None:
    """Let the kernel kill this process when the one that has started it ends (prctl(2)). setpriv(1) does the same, but
    needs a capability that our service lacks."""
    _LIBC.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


def _enter_sandbox() -> None:
    """An exception here would not reach the parent with its reason."""
    try:
        sandbox.drop_rights()
    except OSError:
        os.write(2, b"cannot give up root; the service needs CAP_SETUID, CAP_SETGID and CAP_SYS_ADMIN")
        os._exit(NOT_SANDBOXED)


class ProcessResult(msgspec.Struct, frozen=True):
    """How a program ended. ``code`` is negative for a signal. ``truncated``: it wrote more than was kept."""

    code: int
    out: str
    err: str
    took_ms: int
    truncated: bool = False


async def _read_bounded(
    stream: asyncio.StreamReader | None, max_bytes: int, on_output: Callable[[bytes], None] | None = None
) -> tuple[str, bool]:
    """Read to the end and keep the first ``max_bytes``. Returns them and whether there was more."""
    kept, truncated = bytearray(), False
    while stream is not None and (chunk := await stream.read(_READ_BYTES)):
        if on_output is not None:
            on_output(chunk)
        free_bytes = max_bytes - len(kept)
        kept += chunk[:free_bytes]
        truncated = truncated or len(chunk) > free_bytes
    return kept.decode("utf-8", "replace"), truncated


async def _write_stdin(process: Process, data: bytes | int) -> None:
    if process.stdin is None or isinstance(data, int):
        return
    try:
        process.stdin.write(data)
        await process.stdin.drain()
    except BrokenPipeError, ConnectionResetError:
        pass  # the program ended without reading its input; its exit code says whether that is an error
    process.stdin.close()


def _activity(pid: int) -> bytes | None:
    """Return counters that change while a process reads, writes or is woken, or None if the kernel does not tell."""
    try:
        status = Path(f"/proc/{pid}/status").read_bytes()
        return Path(f"/proc/{pid}/io").read_bytes() + status.rpartition(b"\nvoluntary_ctxt_switches")[2]
    except OSError:
        return None


async def _expire_when_stalled(pid: int, stall_s: float, limit: asyncio.Timeout) -> None:
    before = None
    while (now := _activity(pid)) is None or now != before:
        before = now
        await asyncio.sleep(stall_s)
    limit.reschedule(0)


def is_installed(program: str) -> bool:
    """Return whether ``run`` would find a program."""
    return shutil.which(program, path=_ENVIRONMENT["PATH"]) is not None


async def run(
    *argv: str,
    timeout_s: float = 30,
    stdin: bytes | int = b"",
    max_bytes: int = _MAX_OUTPUT_BYTES,
    on_output: Callable[[bytes], None] | None = None,
    ends_with_us: bool = False,
    stall_s: float = 0,
    sandboxed: bool = False,
    descriptors: tuple[int, ...] = (),
    environment: Mapping[str, str] | None = None,
) -> ProcessResult:
    """Run a program to its end and return the result, whatever its exit code. Keeps ``max_bytes`` of each stream.
    ``on_output`` gets the standard output as it arrives. With ``ends_with_us``, the program is killed when this process
    ends, so that the next one can do its work again. With ``stall_s``, it is also killed when it has done nothing for
    that long. With ``sandboxed``, it has neither root nor network, and ends with us. It inherits ``descriptors``, and
    gets ``environment`` in addition to the usual variables. ``stdin`` is its input, or a descriptor for that.

    Raises HostError ``program-missing``, or ``program-timeout`` after the program was killed."""
    started = time.monotonic()
    try:
        process = await asyncio.create_subprocess_exec(
            *argv,
            stdin=stdin if isinstance(stdin, int) else PIPE,
            stdout=PIPE,
            stderr=PIPE,
            env={**_ENVIRONMENT, **(environment or {})},
            pass_fds=descriptors,
            preexec_fn=_enter_sandbox if sandboxed else _end_with_parent if ends_with_us else None,
        )
    except OSError as error:
        raise HostError("program-missing", f"cannot run {argv[0]}: {error.strerror}") from error
    limit = asyncio.timeout(timeout_s)
    watchdog = asyncio.create_task(_expire_when_stalled(process.pid, stall_s, limit)) if stall_s else None
    try:
        async with limit:
            _, (out, truncated), (err, _) = await asyncio.gather(
                _write_stdin(process, stdin),
                _read_bounded(process.stdout, max_bytes, on_output),
                _read_bounded(process.stderr, max_bytes),
            )
            code = await process.wait()
    except TimeoutError as error:
        if watchdog is not None and watchdog.done():
            raise HostError("program-timeout", f"{argv[0]} made no progress for {stall_s:g} s") from error
        raise HostError("program-timeout", f"{argv[0]} did not finish within {timeout_s:g} s") from error
    finally:
        if watchdog is not None:
            watchdog.cancel()
        if process.returncode is None:
            process.kill()
            with contextlib.suppress(TimeoutError):  # a program that waits for a dead disk or share does not end
                await asyncio.wait_for(process.wait(), _KILL_WAIT_S)
    failpoint("program.run:after")
    return ProcessResult(code, out, err, int((time.monotonic() - started) * 1000), truncated)


async def run_checked(
    *argv: str,
    timeout_s: float = 30,
    stdin: bytes = b"",
    max_bytes: int = _MAX_OUTPUT_BYTES,
    ends_with_us: bool = False,
) -> str:
    """Run a program and return its output. Raises HostError ``program-failed`` for an exit code other than 0, and for
    more output than ``max_bytes``, since a part of an answer is useless."""
    result = await run(*argv, timeout_s=timeout_s, stdin=stdin, max_bytes=max_bytes, ends_with_us=ends_with_us)
    if result.code:
        output = (result.err or result.out).strip()[-1000:]
        raise HostError("program-failed", f"{argv[0]} failed with exit code {result.code}: {output}")
    if result.truncated:
        raise HostError("program-failed", f"{argv[0]} wrote more than {max_bytes:,} bytes")
    return result.out


async def read_lines(*argv: str) -> AsyncIterator[str]:
    """Run a program that reports events, and yield each line that it writes. Ends when the program does, and kills it
    when the caller stops. Raises HostError ``program-missing``."""
    try:
        process = await asyncio.create_subprocess_exec(
            *argv, stdin=DEVNULL, stdout=PIPE, stderr=DEVNULL, env=_ENVIRONMENT
        )
    except OSError as error:
        raise HostError("program-missing", f"cannot run {argv[0]}: {error.strerror}") from error
    try:
        while process.stdout is not None and (line := await process.stdout.readline()):
            yield line.decode("utf-8", "replace").rstrip("\n")
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()
