"""A new host over its SSH connection: runs commands as root there, and copies files to it."""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from girginosvm.core.errors import Conflict, HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.installation.ssh import Credentials, Target

if TYPE_CHECKING:
    from asyncssh import SSHClientConnection

_COMMAND_TIMEOUT_S: Final = 60.0
_MAX_LINE: Final = 500
_CHUNK: Final = 4096


class Completed(NamedTuple):
    """The end of a command on the host. ``status`` is -1 if a signal ended it, and None if the connection did."""

    status: int | None
    output: str
    errors: str


class RemoteHost:
    """Runs everything as root: directly, or with sudo, which gets the password on its standard input."""

    def __init__(self, connection: SSHClientConnection, target: Target, credentials: Credentials) -> None:
        self._connection = connection
        self._target = target
        self._credentials = credentials
        self._prefix: tuple[str, ...] = ()
        self._sudo_input = ""

    async def become_root(self) -> None:
        """Find out how to run commands as root. Raises Conflict ``sudo-denied`` if the user may not."""
        if (await self._run(("id", "-u"))).output.strip() == "0":
            return
        # -k: sudo must not remember the password of an earlier command, so that it reads exactly one line, or none.
        if (await self._run(("sudo", "-k", "-n", "true"))).status == 0:
            self._prefix = ("sudo", "-k", "-n")
            return
        user, password = self._credentials.user, self._credentials.password
        if not password:
            raise Conflict(
                "sudo-denied",
                phrase("user {user} on {target} needs a password for sudo", user=user, target=self._target),
                hint=phrase("give the password as well as the private key, or sign in as root"),
            )
        with_password = ("sudo", "-k", "-S", "-p", "")
        checked = await self._run((*with_password, "true"), f"{password}\n")
        if checked.status != 0:
            reason = (checked.errors.strip().splitlines() or ["no reason given"])[-1][:_MAX_LINE]
            raise Conflict(
                "sudo-denied",
                phrase(
                    "user {user} on {target} may not use sudo: {reason}",
                    user=user,
                    target=self._target,
                    reason=self._credentials.hide(reason),
                ),
                hint=phrase(
                    "as root on the host, run: usermod -aG wheel {user}, or on Debian: apt install sudo && "
                    "usermod -aG sudo {user}; or sign in as root",
                    user=user,
                ),
            )
        self._prefix, self._sudo_input = with_password, f"{password}\n"

    async def run(self, *argv: str) -> Completed:
        """Run a command as root to its end."""
        return await self._run((*self._prefix, *argv), self._sudo_input)

    async def own_address(self) -> str:
        """The host's own address of this connection, which differs from ours behind a router; empty if unknown."""
        fields = (await self._run(("sh", "-c", 'printf %s "$SSH_CONNECTION"'))).output.split()
        return fields[2] if len(fields) == 4 else ""

    async def run_installer(self, *argv: str, stdin: str, on_line: Callable[[str], None], timeout_s: float) -> int:
        """Run a command as root, and pass on each line of its output. Returns its exit code, -1 after a signal."""
        command = _command_line((*self._prefix, *argv))
        async with self._connection.create_process(
            command, stderr=_stdout_marker(), encoding="utf-8", errors="replace"
        ) as process:
            async with asyncio.timeout(timeout_s):
                process.stdin.write(self._sudo_input + stdin)
                process.stdin.write_eof()
                line = ""
                while chunk := await process.stdout.read(_CHUNK):
                    *lines, line = (line + chunk).replace("\r", "\n").split("\n")
                    for complete in lines:
                        self._pass_on(complete, on_line)
                    line = line[:_MAX_LINE]
                self._pass_on(line, on_line)
                await process.wait_closed()
            if process.exit_status is None:
                raise ConnectionError("the host closed the connection")
            return process.exit_status

    async def copy_directory(self, source: Path, on_progress: Callable[[int], None]) -> str:
        """Copy a directory into the home directory of the user, and return its path there.

        Replaces what an interrupted installation has left. ``on_progress`` gets the percentage.
        """
        import asyncssh

        folder = await self._prepare_folder()
        files = [file for file in source.rglob("*") if file.is_file()]
        total = sum(file.stat().st_size for file in files) or 1
        copied: dict[bytes, int] = {}
        if (free := await self._free_bytes(folder)) < total:
            raise self._disk_full(total, free)

        def report(source_path: bytes, _: bytes, done: int, __: int) -> None:
            copied[source_path] = done
            on_progress(min(100, 100 * sum(copied.values()) // total))

        try:
            async with self._connection.start_sftp_client() as sftp:
                await sftp.put(
                    str(source), folder, recurse=True, preserve=True, follow_symlinks=True, progress_handler=report
                )
        except asyncssh.SFTPError as error:
            free = await self._free_bytes(folder)
            if free < total - sum(copied.values()):
                raise self._disk_full(total, free) from error
            raise HostError(
                "install-copy",
                phrase("cannot copy the installer to {target}: {reason}", target=self._target, reason=error.reason),
                hint=phrase("check that the SSH server of the host allows SFTP"),
            ) from error
        return folder

    async def _prepare_folder(self) -> str:
        script = 'cd && rm -rf .girginosvm-installer && umask 077 && printf "%s/.girginosvm-installer" "$PWD"'
        prepared = await self._run(("sh", "-c", script))
        if prepared.status != 0 or not prepared.output.startswith("/"):
            reason = (prepared.errors.strip() or "it has no home directory")[:_MAX_LINE]
            raise HostError(
                "install-copy",
                phrase(
                    "cannot write into the home directory of {user} on {target}: {reason}",
                    user=self._credentials.user,
                    target=self._target,
                    reason=reason,
                ),
                hint=phrase("sign in as another user"),
            )
        return prepared.output

    async def _free_bytes(self, path: str) -> int:
        """The free space where ``path`` is. If it does not exist, that of the user's home directory."""
        script = 'cd; { df -Pk "$1" 2>/dev/null || df -Pk .; } | tail -n 1'
        fields = (await self._run(("sh", "-c", script, "sh", path))).output.split()
        return int(fields[3]) * 1024 if len(fields) > 3 and fields[3].isdecimal() else 0

    def _disk_full(self, needed: int, free: int) -> HostError:
        """The error for a host without enough space."""
        return HostError(
            "install-disk-full",
            phrase(
                "the disk of {target} is too full: the installer needs {needed} MiB in the home directory of {user}, "
                "and {free} MiB are free",
                target=self._target,
                needed=f"{needed >> 20:,}",
                user=self._credentials.user,
                free=f"{free >> 20:,}",
            ),
            hint=phrase("free space on the host, then start the installation again"),
        )

    def _pass_on(self, line: str, on_line: Callable[[str], None]) -> None:
        text = "".join(letter for letter in line if letter.isprintable()).strip()[:_MAX_LINE]
        if text:
            on_line(self._credentials.hide(text))

    async def _run(self, argv: tuple[str, ...], stdin: str = "") -> Completed:
        async with asyncio.timeout(_COMMAND_TIMEOUT_S):
            result = await self._connection.run(
                _command_line(argv), input=stdin, encoding="utf-8", errors="replace", check=False
            )
        return Completed(result.exit_status, str(result.stdout or ""), str(result.stderr or ""))


def _command_line(argv: tuple[str, ...]) -> str:
    """Quote a command for the user's shell. Messages of programs are in English, as the ones of girginosvm."""
    return shlex.join(("env", "LC_ALL=C.UTF-8", *argv))


def _stdout_marker() -> int:
    import asyncssh

    return asyncssh.STDOUT
