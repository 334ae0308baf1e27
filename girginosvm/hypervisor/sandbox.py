"""Takes root and the network from a child process that reads untrusted files.

The child gets a user and group id that owns nothing, and its files as open descriptors. An agent that is not root, as
on a fake host, cannot change its user; its children have only their limits.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import resource
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Final

# Distributions and systemd give this id to nobody (systemd's UIDS-GIDS.md). The user `nobody` is shared by services.
SANDBOX_ID: Final = 65530
_CLONE_NEWNET: Final = 0x40000000
_PR_SET_PDEATHSIG, _PR_SET_NO_NEW_PRIVS = 1, 38
_LIBC: Final = ctypes.CDLL(None)  # loaded here, since a new process must not load anything before its program


def _is_root_with_other_users() -> bool:
    """In a user namespace, root may be the only user; it then has the rights of an ordinary user of the host."""
    try:
        ranges = [map(int, line.split()) for line in Path("/proc/self/uid_map").read_bytes().splitlines()]
    except FileNotFoundError:  # a kernel without user namespaces
        return os.geteuid() == 0
    return os.geteuid() == 0 and any(first <= SANDBOX_ID < first + count for first, _, count in ranges)


def drop_rights(*, may_keep_network: bool = False) -> None:
    """Make this process one without rights, which the kernel kills when its parent ends. Raises OSError."""
    if _is_root_with_other_users():
        if _LIBC.unshare(_CLONE_NEWNET) and not may_keep_network:
            raise PermissionError("cannot leave the network")
        os.setgroups([])
        os.setgid(SANDBOX_ID)
        os.setuid(SANDBOX_ID)
    _LIBC.prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    _LIBC.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)  # a change of the user clears it


def without_network() -> tuple[str, ...]:
    """Return the beginning of a command that keeps its rights, but has an empty network namespace. That needs root."""
    return ("unshare", "--net", "--") if os.geteuid() == 0 else ()


def confine_own_process(memory_bytes: int) -> None:
    """Drop all rights; the process can no longer write files or start others.

    For children that run our own code, after their imports: the new user may be unable to read the modules."""
    for limit, value in ((resource.RLIMIT_AS, memory_bytes), (resource.RLIMIT_FSIZE, 0), (resource.RLIMIT_CORE, 0)):
        resource.setrlimit(limit, (value, value))
    drop_rights(may_keep_network=True)  # a fake host in a container cannot create a namespace
    resource.setrlimit(resource.RLIMIT_NPROC, (0, 0))


def is_public(file: os.stat_result) -> bool:
    """Return whether all users may read a file, and only its owner may write it. ``lend`` leaves such a file alone."""
    return file.st_mode & 0o026 == 0o004


@contextlib.contextmanager
def lend(path: Path, *, create: bool = False) -> Iterator[int]:
    """Open a file that no VM uses, so that a child without rights can open it again as ``descriptor_path``.

    The child can only read it, unless the file is new (``create``). It never owns the file."""
    flags = os.O_RDWR | os.O_CREAT | os.O_EXCL if create else os.O_RDONLY
    descriptor = os.open(path, flags | os.O_NOFOLLOW, 0o600)
    with contextlib.ExitStack() as undo:
        undo.callback(os.close, descriptor)
        before = os.fstat(descriptor)
        if _is_root_with_other_users() and not is_public(before):
            undo.callback(os.fchown, descriptor, -1, before.st_gid)
            undo.callback(os.fchmod, descriptor, before.st_mode & 0o777)
            os.fchown(descriptor, -1, SANDBOX_ID)
            os.fchmod(descriptor, 0o660 if create else 0o640)
        yield descriptor


def descriptor_path(descriptor: int) -> str:
    """Return the name of an inherited file, which needs no access to its directory."""
    return f"/proc/self/fd/{descriptor}"
