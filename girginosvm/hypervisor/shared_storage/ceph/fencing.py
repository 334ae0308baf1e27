"""Operations that find the clients of disks, shut them out, and prove that this works."""

from __future__ import annotations

import contextlib
import re
import socket
import threading
import time
from collections.abc import Collection
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.ceph_access import host_and_port
from girginosvm.core.storage.shared import DiskClient
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.shared_storage.ceph import causes, images, librbd
from girginosvm.hypervisor.shared_storage.ceph.librados import call, plain_address
from girginosvm.hypervisor.shared_storage.ceph.session import Session, in_parallel, operation

_LOCK: Final = "rbd_lock"
_TEN_YEARS_S: Final = 315_360_000.0
_LASTING_YEARS: Final = 5
_CLIENT: Final = re.compile(r"[^/\s]+:\d+/[1-9]\d*")  # without a nonce, an entry shuts out a whole host
_MAX_REQUESTS: Final = 1024
_renewing = threading.Lock()
_trials: dict[str, tuple[contextlib.ExitStack, librbd.Image]] = {}


@operation
def clients(ceph: Session, name: str) -> tuple[DiskClient, ...]:
    """Return the watchers of an image and the owner of its lock, without this process; none if it is missing."""
    header = librbd.header_object(ceph, name)
    if header is None:
        return ()
    with librbd.opened(ceph, name) as image:
        watchers = set(image.watchers())
    owners = {locker.address for locker in ceph.lockers(header, _LOCK)}
    return tuple(
        DiskClient(
            address=address,
            is_local=is_local(ceph, address),
            has_lock=address in owners,
            is_connected=address in watchers,
        )
        for address in sorted((watchers | owners) - {ceph.address})
    )


@operation
def local_writers(ceph: Session, names: list[str]) -> list[str]:
    """Return this host's watchers of images, unless they are fenced. Raises HostError if an image has none."""
    excluded = {ceph.address, *_blocklist(ceph)}

    def of_image(name: str) -> list[str]:
        with images.disk(ceph, name) as image:
            found = [address for address in image.watchers() if address not in excluded and is_local(ceph, address)]
        if not found:
            detail = phrase(
                "the guest may not write to {disk}: its connection to Ceph is lost or fenced; if that lasts, power "
                "the VM off and start it again",
                disk=name,
            )
            raise HostError("volume-failed", detail)
        return found

    return sorted({address for found in in_parallel(of_image, names) for address in found})


def is_local(ceph: Session, address: str) -> bool:
    """A host can have several addresses. Only its route to one of these begins at that same address."""
    host = host_and_port(address)[0]
    if host == host_and_port(ceph.address)[0]:
        return True
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as route:
            route.connect((host, 9))  # this sends nothing
            return bool(route.getsockname()[0] == host)
    except OSError:
        return False


@operation
def fence(ceph: Session, addresses: list[str], names: list[str]) -> None:
    """Blocklist clients for ten years, and then break their locks on images."""
    _change_blocklist(ceph, "add", _without_lasting_entry(ceph, addresses))
    if _without_lasting_entry(ceph, addresses):
        # Ceph does not prolong an entry, although it reports success. No other call may have relied on it meanwhile.
        with _renewing:
            brief = _without_lasting_entry(ceph, addresses)
            _change_blocklist(ceph, "rm", brief)
            _change_blocklist(ceph, "add", brief)
        if missing := _without_lasting_entry(ceph, addresses):
            detail = phrase("Ceph has not blocklisted {address} for ten years; check its clock", address=missing[0])
            raise HostError("pool-unsuitable", detail)
    ceph.wait_for_newest_map()
    in_parallel(lambda name: _break_locks(ceph, name, addresses), names)


@operation
def release(ceph: Session, addresses: list[str]) -> None:
    """Take clients off the blocklist."""
    _change_blocklist(ceph, "rm", addresses)


def _blocklist(ceph: Session) -> dict[str, int]:
    """Return the year in which each entry ends. Up to Ceph 20 the entries are a list, and later a part of an object."""
    answer = ceph.command("osd blocklist ls") or ()
    entries = answer["blocklist"] if isinstance(answer, dict) else answer
    return {plain_address(each["addr"]): int(each["until"][:4]) for each in entries}


def _without_lasting_entry(ceph: Session, addresses: Collection[str]) -> list[str]:
    ends, year = _blocklist(ceph), time.gmtime().tm_year
    return [address for address in addresses if ends.get(address, 0) < year + _LASTING_YEARS]


def _change_blocklist(ceph: Session, action: str, addresses: Collection[str]) -> None:
    """All requests are sent at once, since the monitors commit only about one change of their map in a second."""
    for address in addresses:
        if not _CLIENT.fullmatch(address):
            raise HostError("volume-failed", phrase("{address} is not the address of a Ceph client", address=address))
    in_parallel(
        lambda address: ceph.command("osd blocklist", blocklistop=action, addr=address, expire=_TEN_YEARS_S),
        addresses,
        _MAX_REQUESTS,
    )


def _break_locks(ceph: Session, name: str, addresses: Collection[str]) -> None:
    """librbd would open the image for this, and wait for the monitors once more."""
    with contextlib.suppress(FileNotFoundError):  # the image or the lock is gone
        header = librbd.header_object(ceph, name)
        for locker in ceph.lockers(header, _LOCK) if header else ():
            if locker.address in addresses:
                call("rados_break_lock", ceph.io, header, _LOCK, locker.client, locker.cookie)


@operation
def open_trial(ceph: Session, name: str) -> str:
    """Open an image with a client of its own, and return its address."""
    close_trial(ceph, name)
    with contextlib.ExitStack() as stack:
        client = stack.enter_context(contextlib.closing(ceph.another()))
        image = stack.enter_context(images.disk(client, name, is_writable=True))
        _trials[name] = stack.pop_all(), image
    return client.address


@operation
def write_trial(ceph: Session, name: str) -> bool:
    """Write with that client. Returns False only if it is blocklisted."""
    if name not in _trials:
        raise HostError("volume-failed", phrase("the fencing test with {disk} was interrupted; try again", disk=name))
    try:
        _trials[name][1].write(0, b"girginosvm".ljust(512))
    except OSError as error:
        if error.errno != causes.BLOCKLISTED:
            raise
        return False
    return True


@operation
def close_trial(ceph: Session, name: str) -> None:
    """End that client, if there is one."""
    if trial := _trials.pop(name, None):
        trial[0].close()
