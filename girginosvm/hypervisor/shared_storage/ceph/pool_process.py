"""``girginosvm __ceph-pool``: the process of a pool, which runs each request of the agent in a thread.

It reads a ``Login`` and then requests, one in each line, and ends with its input.
"""

from __future__ import annotations

import contextlib
import os
import resource
import sys
import threading
from typing import Any, Final, NoReturn

import msgspec

from girginosvm.core.errors import ErrorInfo, HostError
from girginosvm.core.storage.shared import CephSettings
from girginosvm.hypervisor.shared_storage.ceph import (
    backup_snapshots,
    causes,
    fencing,
    images,
    rights,
    scratch_images,
    status,
)
from girginosvm.hypervisor.shared_storage.ceph.session import OPERATIONS, Session

MODULES: Final = (backup_snapshots, fencing, images, scratch_images, status)  # their import declares the operations


class Login(msgspec.Struct, frozen=True):
    """What the process connects with."""

    settings: CephSettings
    key: str

    def __repr__(self) -> str:
        return f"Login({self.settings!r})"


class Request(msgspec.Struct, frozen=True):
    """An operation with its arguments."""

    number: int
    operation: str
    arguments: tuple[Any, ...]


class Answer(msgspec.Struct, frozen=True):
    """The result of a request, or its error. With ``is_useless``, no further request to this process can succeed."""

    number: int
    result: Any = None
    error: ErrorInfo | None = None
    is_useless: bool = False
    is_fenced: bool = False


def main() -> NoReturn:
    """Serve the agent. A process connects only once, so it has one address for all its life."""
    try:
        with contextlib.suppress(OSError, ValueError):  # there is a socket for each OSD
            most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
            resource.prlimit(0, resource.RLIMIT_NOFILE, (most, most))
        server = _Server(msgspec.json.decode(sys.stdin.buffer.readline(), type=Login))
        for line in sys.stdin.buffer:
            threading.Thread(target=server.serve, args=(msgspec.json.decode(line, type=Request),)).start()
    finally:
        os._exit(0)  # the threads of librados would wait for Ceph


class _Server:
    def __init__(self, login: Login) -> None:
        self._login = login
        self._session: Session | None = None
        self._connecting, self._writing = threading.Lock(), threading.Lock()
        self._output = os.fdopen(os.dup(1), "wb")
        os.dup2(2, 1)  # no library may print between the answers

    def serve(self, request: Request) -> None:
        line = msgspec.json.encode(self._answer(request)) + b"\n"
        with self._writing:
            self._output.write(line)
            self._output.flush()

    def _answer(self, request: Request) -> Answer:
        if not request.operation:  # the agent asks whether this process works
            return Answer(request.number)
        is_fenced = False
        try:
            with self._connecting:
                self._session = self._session or Session(self._login.settings, self._login.key)
            return Answer(request.number, OPERATIONS[request.operation](self._session, *request.arguments))
        except HostError as error:
            problem = error
        except OSError as error:
            problem, is_fenced = self._cause_of(error), error.errno == causes.BLOCKLISTED
        except Exception as error:
            problem = causes.of_call(OSError(0, f"{request.operation}: {error!r}"), self._login.settings)
        # A client keeps the rights that it had when it connected.
        is_useless = is_fenced or self._session is None or problem.code == "pool-access-denied"
        info = ErrorInfo(problem.code, problem.detail, problem.detail_message)
        return Answer(request.number, error=info, is_useless=is_useless, is_fenced=is_fenced)

    def _cause_of(self, error: OSError) -> HostError:
        """Without a session, the user may not even read the map of the OSDs, so no pool works with it."""
        if isinstance(error, PermissionError) and self._session is not None:
            return rights.refusal(self._session, error)
        return causes.of_call(error, self._login.settings)
