"""What the agent and a worker send each other over their socket: msgpack messages, each after its length.

The agent sends one ``Order``. Closing its side of the socket cancels the job. The worker closes its side when all its
programs have ended.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from importlib import import_module
from typing import Any, Final

import msgspec

from girginosvm.core.backup.contacts import Contact
from girginosvm.core.backup.jobs import Job
from girginosvm.core.errors import ErrorInfo, ProblemBody
from girginosvm.core.storage.ceph_access import CephAccess

LENGTH: Final = struct.Struct(">I")
# A cancelled job has this long to clean up, before it is killed.
CLEANUP_S: Final = 5
# A job fails if it has done nothing for this long before its result. The last flush of a slow disk shows no activity.
STALL_S: Final = 1800


class Order(msgspec.Struct, frozen=True):
    """A job with the module and name of its class."""

    module: str
    name: str
    job: msgspec.Raw
    low_priority: bool
    stall_s: float = STALL_S
    ceph_pools: tuple[CephAccess, ...] = ()


class Progress(msgspec.Struct, frozen=True, tag=True):
    """The bytes that the job has processed."""

    done_bytes: int
    total_bytes: int


class Retrying(msgspec.Struct, frozen=True, tag=True):
    """Why the job repeats a step at its destination; None when it no longer does."""

    error: ErrorInfo | None


class Contacted(msgspec.Struct, frozen=True, tag=True):
    """What the job has learned about a destination. It comes before the result, and again when serving has ended."""

    contact: Contact


class Result(msgspec.Struct, frozen=True, tag=True):
    """What the job has returned, or has yielded when it was ready to serve."""

    value: msgspec.Raw


class Failed(msgspec.Struct, frozen=True, tag=True):
    """The problem that the job has raised."""

    problem: ProblemBody


class Ended(msgspec.Struct, frozen=True, tag=True):
    """The last message. ``status``: the exit code of the job's process, or the negative number of its signal."""

    status: int


Answer = Progress | Retrying | Contacted | Result | Failed | Ended


def frame(message: Order | Answer) -> bytes:
    """Return the bytes of a message on the socket."""
    data = msgspec.msgpack.encode(message)
    return LENGTH.pack(len(data)) + data


def encode(value: object) -> msgspec.Raw:
    """Encode a job or a result as a part of a message."""
    return msgspec.Raw(msgspec.msgpack.encode(value))


def find_function(job: Job[Any]) -> Callable[..., Any]:
    """Import the function of a job. A name without a dot is a method of the job's own class."""
    module, _, name = job.function.rpartition(".")
    owner = import_module(f"girginosvm.daemon.worker.jobs.{module}") if module else type(job)
    function: Callable[..., Any] = getattr(owner, name)
    return function
