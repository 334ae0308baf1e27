"""What a Ceph cluster and an NFS server know of their clients, and the rules by which they let them write.

The rules are those that Ceph 18.2 and Linux's NFS server have shown with QEMU.
"""

from __future__ import annotations

import errno
import re
from collections.abc import Iterable
from typing import Final, Literal

import msgspec

from girginosvm.core.storage.ceph_redundancy import CHECKS, HostPart, Redundancy
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_ceph, shared_pool_of

WATCH_S: Final = 30
DEFAULT_BLOCK_S: Final = 3600
FENCE_S: Final = 10 * 365 * 86400
_SUMMARIES: Final = {
    "MGR_DOWN": "no active mgr",
    "MON_DOWN": "mons down",
    "OBJECT_UNFOUND": "objects unfound",
    "OSD_DOWN": "osds down",
    "PG_AVAILABILITY": "Reduced data availability",
    "PG_DEGRADED": "Degraded data redundancy",
}


class Client(msgspec.Struct, kw_only=True):
    """One open disk of one process. ``owner`` is the VM of a QEMU, or another name for the process."""

    host: str
    owner: str
    disk: str
    user: str = ""  # on Ceph; it stays when the settings of the pool change
    silent_since_s: float | None = None  # its process is stopped, or has ended without a word
    has_ended: bool = False
    has_lost_lock: bool = False  # on NFS, for good
    has_lost_read_lock: bool = False  # on NFS; a guest that has only arrived can still lock the disk for writing


class Servers(msgspec.Struct, kw_only=True):
    """Tests change the first group of fields. Hosts are named by their address, and pools by their path."""

    key: str = ""  # the only one that Ceph accepts; without it, any
    fsid: str = "fa4ecef0-0000-4000-8000-000000000001"
    missing: list[str] = []  # pools of Ceph and exports that do not exist
    unreachable: list[str] = []  # monitors and NFS servers
    denied: list[Literal["write", "fence", "release"]] = []  # the rights that the user lacks
    rights: dict[str, list[str]] = {}  # the pools of Ceph that a user may write to; without an entry, all
    data_pools: dict[str, str] = {}  # rbd_default_data_pool, by Ceph's pool
    down: list[str] = []  # pools that answer no host
    full: list[str] = []  # also data pools, by their names in Ceph
    monitors_are_down: bool = False  # clients that are connected continue
    ignores_fences: bool = False  # it reports success, but neither the blocklist nor locks have an effect
    health: Literal["ok", "warning", "error", "unknown"] = "ok"
    health_detail: str = ""  # a health check fails if this has the words of its summary
    daemons: dict[str, HostPart] | None = None  # of Ceph, by host; None: the monitors do not tell
    delaying: list[str] = []  # pools of Ceph for which a health check says that requests may wait
    lease_s: int = 90
    keeps_expired_locks: bool = True  # as Linux does, until another host asks for one; other NFS servers drop them

    now_s: float = 0
    last_nonce: int = 0
    places: dict[str, str] = {}  # Ceph's pool or the export, by each path under which it was connected
    cut_since_s: dict[str, float] = {}  # hosts that are isolated
    off_since_s: dict[str, float] = {}  # hosts that have lost power, and have not connected since
    clients: dict[str, Client] = {}
    locks: dict[str, str] = {}  # the client that has the lock of each disk
    blocked_until_s: dict[str, float] = {}
    late_fences: list[str] = []  # clients whose fence has timed out, and waits at the monitors

    def redundancy(self, host: str) -> Redundancy:
        """Return what Ceph tells a host about its redundancy."""
        failed = tuple(check for check in CHECKS if re.search(_SUMMARIES[check], self.health_detail))
        return Redundancy(
            failed_checks=failed, part="unknown" if self.daemons is None else self.daemons.get(host, "none")
        )

    def advance(self, now_s: float) -> None:
        """End the entries, watches and leases whose time is over."""
        self.now_s = now_s
        self.blocked_until_s = {address: end_s for address, end_s in self.blocked_until_s.items() if end_s > now_s}
        if self.late_fences and not self.monitors_are_down and not any(map(is_on_ceph, self.down)):
            self.block(self.late_fences, FENCE_S)
            self.late_fences = []
        for address, client in list(self.clients.items()):
            if is_on_ceph(client.disk):
                if client.has_ended and not self.watches(address):
                    del self.clients[address]  # its lock stays
                continue
            if client.has_ended and self.serves(client.host, client.disk):
                self._forget(address)
        if not self.keeps_expired_locks:
            self._drop_expired_hosts(self.clients.values())

    def _drop_expired_hosts(self, clients: Iterable[Client]) -> None:
        """Take all locks on NFS from each host that has one of these clients, and has been silent for its lease."""
        hosts = {
            client.host
            for client in clients
            if self._silent_s(self.cut_since_s.get(client.host), self.off_since_s.get(client.host)) >= self.lease_s
        }
        for address, client in list(self.clients.items()):
            if client.host not in hosts or is_on_ceph(client.disk):
                continue
            client.has_lost_read_lock = True
            if client.has_ended:
                self._forget(address)
            elif self.locks.get(client.disk) == address:
                client.has_lost_lock = True
                del self.locks[client.disk]

    def ask_for_locks(self, disk: str) -> None:
        """Test or request the locks of a disk on NFS. A holder whose lease is over loses those of all its disks."""
        if not is_on_ceph(disk):
            clients = self.clients.values()
            self._drop_expired_hosts(each for each in clients if each.disk == disk and self._holds_lock(each))

    def _holds_lock(self, client: Client) -> bool:
        return not client.has_lost_read_lock or self.clients.get(self.locks.get(client.disk, "")) is client

    def serves(self, host: str, path: str) -> bool:
        """Return whether a host gets answers about a pool or a disk."""
        return host not in self.cut_since_s and host not in self.off_since_s and not self.is_in(path, self.down)

    def names_of(self, path: str) -> list[str]:
        """Return all paths of a pool or a disk, this one first. A trial connects a pool under a second name."""
        pool = shared_pool_of(path)
        others = (other for other, place in self.places.items() if other != pool and place == self.places.get(pool))
        return [path, *(other + path.removeprefix(pool) for other in others)]

    def is_in(self, path: str, pools: list[str]) -> bool:
        """Return whether a path belongs to one of these pools, under any of its names or that of its data pool."""
        pool = shared_pool_of(path)
        return any(name in pools for name in (*self.names_of(pool), self.data_pools.get(self.places.get(pool, ""))))

    def new_address(self, host: str) -> str:
        """Return the address of a new connection."""
        self.last_nonce += 1
        return f"{host}:0/{self.last_nonce}"

    def open(self, host: str, owner: str, disk: str, user: str = "") -> str:
        """Add a client without a lock, and return its address."""
        address = self.new_address(host)
        self.clients[address] = Client(host=host, owner=owner, disk=disk, user=user)
        return address

    def opened_by(self, host: str, owner: str) -> dict[str, str]:
        """Return the clients of a process by their disks."""
        return {
            client.disk: address
            for address, client in self.clients.items()
            if (client.host, client.owner) == (host, owner) and not client.has_ended
        }

    def close(self, address: str, *, is_clean: bool) -> None:
        """End a client. Ceph notices that only if the client tells it; on NFS, the kernel of its host does."""
        client = self.clients[address]
        if is_clean and self._answers(address):
            self._forget(address)
            return
        client.has_ended = True
        client.silent_since_s = self.now_s - self._silent_s(client.silent_since_s, self.cut_since_s.get(client.host))

    def watches(self, address: str) -> bool:
        """Return whether Ceph lists a client as a watcher. One that returns from its isolation watches again."""
        client = self.clients.get(address)
        if client is None or address in self.blocked_until_s:
            return False
        return self._silent_s(client.silent_since_s, self.cut_since_s.get(client.host)) < WATCH_S

    def watchers(self, disk: str) -> list[str]:
        """Return the watchers of a disk on Ceph."""
        return [address for address, client in self.clients.items() if client.disk == disk and self.watches(address)]

    def block(self, addresses: Iterable[str], seconds: float) -> None:
        """Add entries to the blocklist. One that exists is not prolonged."""
        for address in () if self.ignores_fences else addresses:
            self.blocked_until_s.setdefault(address, self.now_s + seconds)

    def lock_file(self, address: str) -> bool:
        """Take the lock of a disk on NFS, unless another client has it. One that has lost it does not ask again."""
        client = self.clients[address]
        if not client.has_lost_lock:
            self.ask_for_locks(client.disk)
        return client.has_lost_lock or self.ignores_fences or self.locks.setdefault(client.disk, address) == address

    def is_locked(self, host: str, disk: str) -> bool:
        """Return whether a host finds any lock on a disk on NFS. Its kernel also counts those that it has lost."""
        self.ask_for_locks(disk)
        clients = (client for client in self.clients.values() if client.disk == disk)
        is_read = any(client.host == host or not client.has_lost_read_lock for client in clients)
        return (is_read or disk in self.locks) and not is_on_ceph(disk)

    def accept_write(self, address: str) -> None:
        """Raise BlockingIOError for a write that has to wait, and another OSError for one that is refused."""
        client = self.clients[address]
        is_full = self.is_in(client.disk, self.full)
        if client.silent_since_s is not None or not self.serves(client.host, client.disk):
            raise BlockingIOError
        if address in self.blocked_until_s or client.has_lost_lock:
            raise OSError(errno.EIO, "Input/output error")
        if is_on_ceph(client.disk):
            if is_full or not self.free_lock(client.disk, address):
                raise BlockingIOError
            self.locks[client.disk] = address
        elif is_full:
            raise OSError(errno.ENOSPC, "No space left on device")

    def free_lock(self, disk: str, asker: str = "") -> bool:
        """Ask for the lock of a disk on Ceph. Its owner hands it over; without a watch, it is blocked for an hour."""
        owner = self.locks.get(disk, asker)
        if owner != asker and not self._answers(owner):
            if self.watches(owner) or self.monitors_are_down or "fence" in self.denied:
                return False
            self.block((owner,), DEFAULT_BLOCK_S)
        self.locks.pop(disk, None)
        return True

    def _answers(self, address: str) -> bool:
        client = self.clients.get(address)
        if client is None or address in self.blocked_until_s:
            return False
        return client.silent_since_s is None and self.serves(client.host, client.disk)

    def _silent_s(self, *since_s: float | None) -> float:
        return self.now_s - min((each for each in since_s if each is not None), default=self.now_s)

    def _forget(self, address: str) -> None:
        disk = self.clients.pop(address).disk
        if self.locks.get(disk) == address:
            del self.locks[disk]
