"""Operations that concern a whole pool: rights, state, capacity and notes."""

from __future__ import annotations

import contextlib
import errno
from ctypes import c_size_t
from typing import Any, Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import PoolFacts
from girginosvm.core.storage.shared import SharedPoolState
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.shared_storage.ceph import causes, health
from girginosvm.hypervisor.shared_storage.ceph.librados import call
from girginosvm.hypervisor.shared_storage.ceph.session import Session, operation

_NOTES: Final = "girginosvm.notes"
_ABSENT: Final = "girginosvm.absent"
_ERASURE_CODED: Final = 3


@operation
def own_address(ceph: Session) -> str:
    """Return the address of this client, after an OSD has served it."""
    ceph.read(_NOTES)
    return ceph.address


@operation
def require_suitable(ceph: Session) -> None:
    """Try the rights to write and to fence, with requests that cannot change anything."""
    if _pool_details(ceph)["type"] == _ERASURE_CODED:
        detail = phrase(
            "the Ceph pool {pool} is erasure-coded, and RBD needs a replicated pool; name one, and make {pool} its "
            "rbd_default_data_pool",
            pool=ceph.pool,
        )
        raise HostError("pool-unsuitable", detail)
    ceph.read(_NOTES)
    ceph.remove(_ABSENT)
    for action in ("add", "rm"):
        try:
            ceph.command("osd blocklist", blocklistop=action, addr="nowhere/1")
        except OSError as error:
            if error.errno != errno.EINVAL:  # the monitors check the right first, and then refuse the address
                raise


@operation
def state(ceph: Session) -> SharedPoolState:
    """Ask the monitors."""
    flags = _pool_details(ceph)["flags_names"].split(",")
    found = health.of_pools(ceph, (ceph.pool,))
    return SharedPoolState(
        identity=ceph.fsid,
        health=found.health,
        health_detail=found.detail,
        is_full="full" in flags,
        is_delaying=found.is_delaying,
    )


@operation
def capacity(ceph: Session, path: str) -> PoolFacts:
    """Return the space for data, without that of its replicas, and within the quota of the pool."""
    details = _pool_details(ceph)
    figures = next((pool["stats"] for pool in ceph.command("df")["pools"] if pool["name"] == ceph.pool), None)
    if figures is None:
        detail = phrase("Ceph tells no capacity of the pool {pool}; check that a manager of Ceph runs", pool=ceph.pool)
        raise HostError("pool-unreadable", detail)
    used_bytes = figures["stored"]
    total_bytes = min(filter(None, (used_bytes + figures["max_avail"], details["quota_max_bytes"])), default=0)
    free_bytes = 0 if "full" in details["flags_names"].split(",") else max(0, total_bytes - used_bytes)
    return PoolFacts(path, total_bytes, free_bytes, filesystem=f"{ceph.fsid}/{ceph.pool}")


def _pool_details(ceph: Session) -> Any:
    for pool in ceph.command("osd pool ls", detail="detail"):
        if pool["pool_name"] == ceph.pool:
            return pool
    raise causes.missing_pool(ceph.settings)


@operation
def read_notes(ceph: Session) -> dict[str, str]:
    """Return all notes, which are the attributes of one object."""
    return ceph.attributes(_NOTES)


@operation
def write_note(ceph: Session, name: str, text: str | None) -> None:
    """Store a note, or delete it."""
    if text is None:
        with contextlib.suppress(FileNotFoundError):
            call("rados_rmxattr", ceph.io, _NOTES, name)
    else:
        call("rados_setxattr", ceph.io, _NOTES, name, text.encode(), c_size_t(len(text.encode())))
