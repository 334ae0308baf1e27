"""The connection to Ceph in the process of a pool, and the list of what the agent can have done with it."""

from __future__ import annotations

import contextlib
import errno
import socket
import threading
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.ceph_access import host_and_port
from girginosvm.core.storage.shared import CephSettings
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.shared_storage.ceph import causes
from girginosvm.hypervisor.shared_storage.ceph.librados import Cluster, library

OPERATIONS: Final[dict[str, Callable[..., Any]]] = {}
_SLOW_CONNECTION_S: Final = 2.0
_DEFAULT_PORTS: Final = {"v2": "3300", "v1": "6789"}
_OPTIONS: Final = {
    "client_mount_timeout": "10",
    "rados_mon_op_timeout": "30",
    "rados_osd_op_timeout": "60",  # Ceph takes about 20 s to replace an OSD that has failed
    "rbd_cache": "false",
    "rbd_default_clone_format": "2",
    # The central configuration of Ceph must not change these.
    "rbd_blocklist_on_break_lock": "true",
    "rbd_blocklist_expire_seconds": "0",
    "rbd_move_parent_to_trash_on_remove": "false",
}


def operation[FunctionT: Callable[..., Any]](function: FunctionT) -> FunctionT:
    """Declare a function that runs in the process of a pool. Its first argument is the ``Session``."""
    OPERATIONS[operation_name(function)] = function
    return function


def operation_name(function: Callable[..., Any]) -> str:
    """Return the name of an operation in a request."""
    return f"{function.__module__}.{function.__name__}"


def in_parallel[ResultT](work: Callable[[str], ResultT], items: Collection[str], threads: int = 16) -> list[ResultT]:
    """Return the result for each item. An error is raised when no work is in progress any more."""
    with ThreadPoolExecutor(threads) as executor:
        return list(executor.map(work, items))


def _ask_each_monitor(settings: CephSettings, key: str, refused: threading.Event) -> None:
    """Set ``refused`` if any monitor refuses the key. librados hides that while another address does not answer."""

    def ask(address: str) -> None:
        try:
            Cluster(settings.user, {"mon_host": address, "key": key, **_OPTIONS}).close()
        except OSError as error:
            if isinstance(error, PermissionError):
                refused.set()

    in_parallel(ask, [address for monitor in settings.monitors for address in _addresses_of(monitor)])


def _addresses_of(monitor: str) -> list[str]:
    """Return the address of a monitor for each protocol; none if its name is unknown."""
    host, port = host_and_port(monitor)
    with contextlib.suppress(OSError, UnicodeError):
        family, *_, (ip, *_) = socket.getaddrinfo(host, None)[0]
        literal = f"[{ip}]" if family == socket.AF_INET6 else ip
        return [f"{protocol}:{literal}:{port or usual}" for protocol, usual in _DEFAULT_PORTS.items()]
    return []


def _cause_of(error: OSError, settings: CephSettings, key: str) -> HostError:
    """librados has one error number for an unknown name and for a key that it cannot read."""
    if error.errno == errno.EINVAL and causes.newer_key_type(key) and all(map(_addresses_of, settings.monitors)):
        return causes.unreadable_key(settings, key)
    return causes.of_connection(error, settings)


class Session(Cluster):
    """A client that has the pool of ``settings`` open. Raises HostError with the cause if that fails."""

    def __init__(self, settings: CephSettings, key: str) -> None:
        self.settings, self._key = settings, key
        library("rbd")
        refused = threading.Event()
        inquiry = threading.Timer(_SLOW_CONNECTION_S, _ask_each_monitor, (settings, key, refused))
        inquiry.start()
        try:
            super().__init__(settings.user, {"mon_host": ",".join(settings.monitors), "key": key, **_OPTIONS})
        except OSError as error:
            raise (causes.wrong_key(settings) if refused.is_set() else _cause_of(error, settings, key)) from error
        finally:
            inquiry.cancel()
        try:
            self._open()
        except OSError, HostError:
            self.close()
            raise

    def another(self) -> Session:
        """Return a further client, which has an address of its own."""
        return Session(self.settings, self._key)

    def _open(self) -> None:
        if self.settings.fsid not in ("", self.fsid):
            detail = phrase(
                "these monitors belong to the Ceph cluster {found}, but the storage pool is in {expected}",
                found=self.fsid,
                expected=self.settings.fsid,
            )
            raise HostError("pool-unsuitable", detail)
        self.command("osd stat")  # without the right to read the OSD map, the next call would wait for it in vain
        try:
            self.open_pool(self.settings.pool)
        except FileNotFoundError as error:
            raise causes.missing_pool(self.settings) from error
