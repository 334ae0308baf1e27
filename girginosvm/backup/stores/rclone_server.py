"""The rclone process of an open destination.

It serves restic's REST protocol, for the contents of files, and rclone's remote control, for everything else: only that
can rename, and tells a missing file from a server that is away. Both listen on loopback with a one-time password, since
rclone before 1.61 has no Unix sockets.
"""

from __future__ import annotations

import collections
import contextlib
import os
import re
import secrets
import shutil
import socket
import subprocess
import threading
from typing import Final

from girginosvm.backup.stores.files import TransferError
from girginosvm.backup.stores.rclone_settings import rclone_settings, server_of
from girginosvm.core.backup.addresses import is_forbidden_host
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.errors import HostError
from girginosvm.core.host.platform import host_names, host_platform
from girginosvm.core.system import linux_calls
from girginosvm.core.texts.phrases import phrase

USER: Final = "girginosvm"
_START_TIMEOUT_S: Final = 150
_LOG_DELAY_S: Final = 2
_MAX_REASON: Final = 400
_MIN_SECRET_LENGTH: Final = 4
_LISTENING: Final = re.compile(r"Serving (restic REST API|remote control) on \[?http://127\.0\.0\.1:(\d+)")
_LOG_PREFIX: Final = re.compile(
    r"^(<\d>)?([\d/]+ [\d:.]+ )?((ERROR|CRITICAL|NOTICE) ?: )?(Failed to create file.*?\": )?"
)
_UPLOAD_PREFIX: Final = re.compile(r"^Post request \w+ error: ")
_FULL: Final = re.compile(
    r"no space left|quota ?exceeded|insufficient storage|storagefull|451 Failure writing|\b[45]52 [\"a-z]", re.I
)
_PERMANENT: Final = re.compile(
    r"knownhosts: |unable to authenticate|x509: |login incorrect|401 unauthorized|invalid_grant|invalid_client"
    r"|InvalidAccessKeyId|SignatureDoesNotMatch|NoSuchBucket|private key|unexpected message type 51",
    re.I,
)
_HINTS: Final = (
    (
        re.compile(r"SecondLevelDomainForbidden|PathStyleDomainForbidden|virtual[ -]?host", re.I),
        phrase("this service wants the bucket in the host name: add --bucket-in-host"),
    ),
    (
        re.compile(r"too many (connections|connected|clients|users|sessions)|maximum number of (clients|conn)", re.I),
        phrase("limit the connections of each node: girginosvm backup destination set NAME --connections NUMBER"),
    ),
    (re.compile(r"x509: certificate signed by unknown"), phrase("name the certificate of its CA with --ca-cert")),
)
_READS_OLD_VERSIONS: Final = (1, 63)
_VERSION: Final = re.compile(r"rclone v(\d+)\.(\d+)")
_PASSED_VARIABLES: Final = ("PATH", "SSL_CERT_FILE", "SSL_CERT_DIR")


class RcloneServer:
    """One run of rclone. Raises TransferError if it cannot start, as when an FTP or SFTP server is away."""

    def __init__(self, spec: DestinationSpec, bandwidth_bytes_s: int) -> None:
        self._secrets = [text for text in spec.secrets.values() if len(text) >= _MIN_SECRET_LENGTH]
        self._program = _find_rclone()
        if host := server_of(spec):
            resolve_server(host)
        settings = rclone_settings(spec, bandwidth_bytes_s, self._obscure)
        if spec.kind == "s3" and self._version() < (1, 61):
            # It remembers the version of a file that it has uploaded, and deletes that. Object lock forbids this.
            settings.variables["RCLONE_CACHE_OBJECTS"] = "false"
        if spec.at_ms and self._version() < _READS_OLD_VERSIONS:  # 1.60 lists the old files, but reads the present ones
            detail = phrase("reading a bucket as it was needs rclone {version} or newer", version="1.63")
            newer = phrase("Debian 13 has rclone 1.60; install the package from rclone.org on each node")
            raise HostError(
                "program-missing", detail, hint=newer if host_platform() == "debian" else "dnf upgrade rclone"
            )
        self.remote = settings.remote
        self.password = secrets.token_urlsafe(32)
        self._ports: dict[str, int] = {}
        self._log: collections.deque[str] = collections.deque(maxlen=50)
        self._changed = threading.Condition()
        self._has_ended = False
        self._process = self._start(settings.variables, settings.files)
        threading.Thread(target=self._read_log, name="rclone-log", daemon=True).start()
        with self._changed:
            self._changed.wait_for(lambda: self._has_ended or len(self._ports) == 2, _START_TIMEOUT_S)
        try:
            self.data_port, self.control_port = self._ports["restic REST API"], self._ports["remote control"]
        except KeyError:
            self.stop()
            raise self.to_error(self._log[-1] if self._log else "rclone did not start") from None

    @property
    def is_running(self) -> bool:
        """Whether the process still exists."""
        return self._process.poll() is None

    def logged_error(self, path: str) -> str:
        """Return what rclone has logged about a file, or an empty text. Its REST answers have no reason."""
        with self._changed:
            line = self._changed.wait_for(
                lambda: next((line for line in reversed(self._log) if path in line), ""), _LOG_DELAY_S
            )
            if line:
                self._log.remove(line)
        return _UPLOAD_PREFIX.sub("", line.removeprefix(f"{path}: "))

    def to_error(self, reason: str) -> TransferError:
        """Return the error for a message of rclone, without secrets."""
        is_full, is_permanent = bool(_FULL.search(reason)), bool(_PERMANENT.search(reason))
        if "knownhosts: " in reason:
            return TransferError(phrase("the server does not have the pinned host key"), is_permanent=True)
        for secret in self._secrets:
            reason = reason.replace(secret, "(secret)")
        printable = "".join(letter if letter.isprintable() else " " for letter in reason)
        hint = next((text for pattern, text in _HINTS if pattern.search(reason)), None) or ""
        text = " ".join(printable.split())[:_MAX_REASON]
        return TransferError(text, is_full=is_full, is_permanent=is_permanent, hint=hint)

    def stop(self) -> None:
        """End the process. It has no state of its own."""
        self._process.kill()
        self._process.wait()

    def _start(self, variables: dict[str, str], files: dict[str, str]) -> subprocess.Popen[str]:
        """Files are passed in memory, so that a private key never reaches a disk."""
        logins = {"RCLONE_USER": USER, "RCLONE_RC_USER": USER}
        logins |= {"RCLONE_PASS": self.password, "RCLONE_RC_PASS": self.password}
        with contextlib.ExitStack() as stack:
            descriptors = {}
            for variable, text in files.items():
                file = stack.enter_context(open(linux_calls.memfd_create("rclone"), "w", encoding="utf-8"))
                file.write(text)
                file.flush()
                descriptors[variable] = file.fileno()
            paths = {variable: f"/proc/self/fd/{number}" for variable, number in descriptors.items()}
            addresses = ("--addr", "127.0.0.1:0", "--rc", "--rc-addr", "127.0.0.1:0")
            return subprocess.Popen(
                [self._program, "serve", "restic", *addresses, self.remote],
                env=_base_environment() | variables | paths | logins,
                pass_fds=tuple(descriptors.values()),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                encoding="utf-8",
                errors="replace",
            )

    def _read_log(self) -> None:
        assert self._process.stderr is not None
        with self._process.stderr as lines:
            for line in lines:
                with self._changed:
                    if listening := _LISTENING.search(line):
                        self._ports[listening[1]] = int(listening[2])
                    elif line[0].isspace() and self._log:
                        self._log[-1] += line.rstrip()[:_MAX_REASON]
                    else:
                        self._log.append(_LOG_PREFIX.sub("", line.strip()))
                    self._changed.notify_all()
        with self._changed:
            self._has_ended = True
            self._changed.notify_all()

    def _obscure(self, password: str) -> str:
        return self._run("obscure", "-", text=password)

    def _version(self) -> tuple[int, ...]:
        found = _VERSION.match(self._run("version"))
        return tuple(map(int, found.groups())) if found else ()

    def _run(self, *arguments: str, text: str = "") -> str:
        command = [self._program, "--config", "/dev/null", *arguments]
        result = subprocess.run(
            command, input=text, env=_base_environment(), capture_output=True, encoding="utf-8", check=False
        )
        if result.returncode:
            raise self.to_error(result.stderr)
        return result.stdout.strip()


def _base_environment() -> dict[str, str]:
    """Without a home directory, rclone finds no credentials of root."""
    return {"HOME": "/nonexistent"} | {name: os.environ[name] for name in _PASSED_VARIABLES if name in os.environ}


def _find_rclone() -> str:
    if program := shutil.which("rclone"):
        return program
    detail = phrase("the program {program} is not installed", program="rclone")
    raise HostError("program-missing", detail, hint=host_names().install("rclone"))


def resolve_server(host: str) -> list[str]:
    """Return the addresses of a server. Raises TransferError if it has none, or one that nodes never connect to."""
    try:
        addresses = [str(found[4][0]) for found in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    except (OSError, UnicodeError) as error:
        raise TransferError(f"{host}: {error}") from error
    for address in filter(is_forbidden_host, addresses):
        reason = phrase("{host} is a link-local or metadata address, which nodes never connect to", host=address)
        raise TransferError(reason, is_permanent=True)
    return addresses
