"""Runs programs as root on the host of a source. Their output is limited in size and time."""

from __future__ import annotations

import asyncio
import contextlib
import shlex
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Final, NamedTuple

from girginosvm.core.converter.remote_jobs import ListedVm, RemoteSource
from girginosvm.core.errors import Conflict, Invalid, Problem
from girginosvm.core.parsing.units import MIB
from girginosvm.core.system.package_data import ASSETS
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.converter.values import missing, not_understood, printable
from girginosvm.daemon.installation import ssh

if TYPE_CHECKING:
    from asyncssh import SSHClientConnection, SSHClientProcess

_COMMAND_TIMEOUT_S: Final = 120.0
_MAX_OUTPUT_BYTES: Final = MIB
_MAX_ERROR_BYTES: Final = 4096
# What the start-up files of the user's shell print comes before this line.
_MARKER: Final = "girginosvm-output"
_WRAPPER: Final = f'echo {_MARKER}; export LC_ALL=C PATH="$PATH:/usr/sbin:/sbin"; exec "$@"'
_FIND_PYTHON: Final = """for name in python3 /usr/libexec/platform-python python; do
"$name" -IBc 'import concurrent.futures, hashlib, os, socket, tempfile; os.readv' && echo "$name" && break; done"""


def script(name: str) -> str:
    """Return one of the programs that run on a source."""
    return (ASSETS / "converter" / name).read_text(encoding="ascii")


class Completed(NamedTuple):
    """The end of a program. ``errors`` is fit to be shown."""

    status: int
    output: bytes
    errors: str

    def failure(self, program: str) -> Invalid:
        """Return the error for a program that had to succeed."""
        return Invalid(
            "import-source-invalid",
            phrase("{program} has failed on the source: {reason}", program=program, reason=self.errors),
            hint=phrase("check the address of the source, and that its storage is online"),
        )


class Program:
    """A program that runs on the source."""

    def __init__(self, process: SSHClientProcess[bytes], credentials: ssh.Credentials) -> None:
        self.stdin, self.stdout = process.stdin, process.stdout
        self._process, self._credentials = process, credentials
        self._errors = asyncio.create_task(self._read_errors())

    async def finish(self) -> Completed:
        """Read the remaining output, and wait for the end."""
        async with asyncio.timeout(_COMMAND_TIMEOUT_S):
            try:
                await self.stdout.readexactly(_MAX_OUTPUT_BYTES + 1)
            except asyncio.IncompleteReadError as end:
                output = end.partial
            else:
                raise not_understood(f"> {_MAX_OUTPUT_BYTES // MIB} MiB")
            errors = self._credentials.hide((await self._errors).decode(errors="replace"))
            await self._process.wait_closed()
        if self._process.exit_status is None or self._process.exit_signal:  # as when the host shuts down
            raise ConnectionError
        return Completed(self._process.exit_status, output, printable(errors[-400:], 400))

    def close(self) -> None:
        """Close the channel, which ends the program at its next input or output."""
        if not self._errors.cancel() and not self._errors.cancelled():
            self._errors.exception()  # the reader of the output has got the same one
        self._process.channel.abort()

    async def _read_errors(self) -> bytes:
        last = b""
        while part := await self._process.stderr.read(_MAX_ERROR_BYTES):
            last = (last + part)[-_MAX_ERROR_BYTES:]
        return last


class SourceHost:
    """The connection to a source. The commands in ``clean_up`` run before it is closed."""

    def __init__(self, connection: SSHClientConnection, target: ssh.Target, credentials: ssh.Credentials) -> None:
        self._connection, self._target, self._credentials = connection, target, credentials
        self._sudo: tuple[str, ...] = ()
        self._sudo_input = b""
        self._python: str | None = None
        self.listed_vms: list[ListedVm] | None = None  # set while many VMs are described, since ESXi lists slowly
        self.clean_up: list[tuple[str, ...]] = []

    @contextlib.asynccontextmanager
    async def start(self, *argv: str) -> AsyncIterator[Program]:
        """Run a program during the block. A lost connection or a timeout in it raises ``ssh-unreachable``."""
        import asyncssh

        if any("\0" in argument for argument in argv):
            raise not_understood(argv[-1])
        command = shlex.join(("sh", "-c", _WRAPPER, "sh", *self._sudo, *argv))
        try:
            async with asyncio.timeout(_COMMAND_TIMEOUT_S) as limit:
                process = await self._connection.create_process(command, encoding=None)
                with contextlib.closing(Program(process, self._credentials)) as program:
                    with contextlib.suppress(BrokenPipeError):
                        program.stdin.write(self._sudo_input)
                    try:
                        await program.stdout.readuntil(f"{_MARKER}\n".encode())
                    except asyncio.IncompleteReadError as end:  # the user may not run commands
                        said = self._credentials.hide(end.partial.decode(errors="replace"))
                        raise not_understood(said + (await program.finish()).errors) from end
                    limit.reschedule(None)
                    yield program
        except (OSError, asyncssh.Error) as error:
            raise ssh.connection_problem(self._target, error) from error

    async def run(self, *argv: str) -> Completed:
        """Run a program to its end. It may fail."""
        async with self.start(*argv) as program:
            with contextlib.suppress(BrokenPipeError):
                program.stdin.write_eof()
            return await program.finish()

    async def output(self, *argv: str) -> bytes:
        """Return the output of a program that must succeed."""
        completed = await self.run(*argv)
        if completed.status:
            raise completed.failure(argv[0])
        return completed.output

    async def text(self, *argv: str) -> str:
        """Return the output of a program that must succeed, as text."""
        return (await self.output(*argv)).decode(errors="replace").strip()

    async def shell(self, commands: str, *arguments: str) -> str:
        """Return the output of a constant shell script. Values are passed only as its arguments."""
        return await self.text("sh", "-c", commands, "sh", *arguments)

    async def test(self, *condition: str) -> bool:
        """Return whether a condition of test(1) holds."""
        return bool(await self.shell('if test "$@"; then echo yes; fi', *condition))

    async def read_file(self, path: str) -> bytes:
        """Return a small file with an absolute path."""
        if not await self.test("-f", path):
            raise missing(path)
        return await self.output("cat", path)

    async def python(self) -> str:
        """Return the name of a Python that can run our reader, or nothing."""
        if self._python is None:
            self._python = (await self.run("sh", "-c", _FIND_PYTHON)).output.decode(errors="replace").strip()
        return self._python

    async def become_root(self) -> None:
        """Find out whether programs need sudo, and whether that needs the password."""
        user, password = self._credentials.user, self._credentials.password
        if user == "root" or await self.text("id", "-u") == "0":
            return
        # -k: sudo must not remember the password, so that it always reads exactly one line, or none.
        self._sudo = ("sudo", "-k", "-n")
        checked = await self.run("true")
        if checked.status and password:
            self._sudo, self._sudo_input = ("sudo", "-k", "-S", "-p", ""), f"{password}\n".encode()
            checked = await self.run("true")
        if checked.status:
            raise Conflict(
                "sudo-denied",
                phrase(
                    "user {user} on {target} may not use sudo: {reason}",
                    user=user,
                    target=self._target,
                    reason=checked.errors,
                ),
                hint=phrase("sign in as root, or with the password of a user who may use sudo"),
            )


@contextlib.asynccontextmanager
async def connect(source: RemoteSource) -> AsyncIterator[SourceHost]:
    """Sign in to a source whose host key is confirmed."""
    target = await ssh.resolve(source.address.host, source.address.port)
    key = await ssh.fetch_host_key(target, source.host_key)
    if not source.host_key.rstrip("="):
        raise ssh.unconfirmed_key(target, key)
    credentials = ssh.Credentials(
        source.address.user, password=source.password, private_key=source.private_key, passphrase=source.passphrase
    )
    try:
        connection = await ssh.connect(target, key, credentials, is_bulk=True)
    except Problem as problem:
        if problem.code == "ssh-denied":  # its hints are about AlmaLinux
            problem.set_hint(phrase("check that this user can sign in to the source with ssh in the same way"))
        raise
    async with connection:
        host = SourceHost(connection, target, credentials)
        await host.become_root()
        try:
            yield host
        finally:
            for command in host.clean_up:
                with contextlib.suppress(Problem):
                    await host.run(*command)
