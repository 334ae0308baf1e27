"""Operations that concern a whole pool: rights, state, capacity and notes."""

from __future__ import annotations

import contextlib
import errno
from ctypes import c_size_t
from typing import Any, Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import PoolFacts
from girginosvm.core.storage.ceph_redundancy import Redundancy
from girginosvm.core.storage.shared import SharedPoolState
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.shared_storage.ceph import causes, daemons, data_pool, health
from girginosvm.hypervisor.shared_storage.ceph.librados import call
from girginosvm.hypervisor.shared_storage.ceph.rights import ABSENT_OBJECT
from girginosvm.hypervisor.shared_storage.ceph.session import Session, operation

_NOTES: Final = "girginosvm.notes"


@operation
def own_address(ceph: Session) -> str:
    """Return the address of this client, after an OSD has served it."""
    ceph.read(_NOTES)
    return ceph.address


@operation
def require_suitable(ceph: Session) -> None:
    """Try the rights to write and to fence, with requests that cannot change anything.

    A fault of the data pool is left to ``capacity``: the setting concerns new disks, and must not stop the others."""
    data_pool.require_replicated(_pools_with_own(ceph)[ceph.pool])
    ceph.read(_NOTES)
    ceph.remove(ABSENT_OBJECT)
    for action in ("add", "rm"):
        try:
            ceph.command("osd blocklist", blocklistop=action, addr="nowhere/1")
        except OSError as error:
            if error.errno != errno.EINVAL:  # the monitors check the right first, and then refuse the address
                raise


@operation
def state(ceph: Session) -> SharedPoolState:
    """Ask the monitors about the pool and its data pool."""
    pools = _pools_with_own(ceph)
    used = [name for name in dict.fromkeys((ceph.pool, data_pool.name_of(ceph))) if name in pools]
    found = health.of_pools(ceph, used)
    return SharedPoolState(
        identity=ceph.fsid,
        health=found.health,
        health_detail=found.detail,
        is_full=any(data_pool.has_flag(pools[name], "full") for name in used),
        is_delaying=found.is_delaying,
        redundancy=Redundancy(failed_checks=found.failed_checks, part=daemons.part_of_host(ceph)),
    )


@operation
def capacity(ceph: Session, path: str) -> PoolFacts:
    """Return the space in the data pool, without that of replicas or parity, and within its quota."""
    pools, name = _pools_with_own(ceph), data_pool.name_of(ceph)
    data_pool.require_usable(name, pools)
    figures = next((pool["stats"] for pool in ceph.command("df")["pools"] if pool["name"] == name), None)
    if figures is None:
        detail = phrase("Ceph reports no capacity for the pool {pool}; check that a Ceph manager is running", pool=name)
        raise HostError("pool-unreadable", detail)
    used_bytes = figures["stored"]
    total_bytes = min(filter(None, (used_bytes + figures["max_avail"], pools[name]["quota_max_bytes"])), default=0)
    is_full = any(data_pool.has_flag(pools[each], "full") for each in (ceph.pool, name))
    free_bytes = 0 if is_full else max(0, total_bytes - used_bytes)
    return PoolFacts(path, total_bytes, free_bytes, filesystem=f"{ceph.fsid}/{name}")


def _pools_with_own(ceph: Session) -> dict[str, Any]:
    pools = data_pool.all_pools(ceph)
    if ceph.pool not in pools:
        raise causes.missing_pool(ceph.settings)
    return pools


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
