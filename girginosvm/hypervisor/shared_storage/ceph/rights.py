"""Finds out which rights a Ceph user has in pools, so that the advice for a missing right takes none of them away.

``ceph auth caps`` replaces all rights, and a user may not read its own. The user may also serve other storage pools,
or other programs. So each pool is asked, with requests for an object that does not exist.
"""

from __future__ import annotations

import contextlib
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.shared_storage.ceph import causes, data_pool
from girginosvm.hypervisor.shared_storage.ceph.session import Session

ABSENT_OBJECT: Final = "girginosvm.absent"
_ANSWER_S: Final = 4.0
_THREADS: Final = 32


def refusal(ceph: Session, error: PermissionError) -> HostError:
    """Return the error for a call that Ceph has denied, with the rights that the user needs and those that it has."""
    try:
        needed = (ceph.pool, data_pool.name_of(ceph))
    except OSError:  # the user may not read the settings of the pool
        needed = (ceph.pool, data_pool.central_name(ceph))
    present = None
    with contextlib.suppress(OSError):  # also TimeoutError
        present = _present_profiles(ceph, needed)
    return causes.missing_right(error, ceph.settings, needed, present)


def _present_profiles(ceph: Session, left_out: tuple[str, ...]) -> dict[str, str]:
    """Return the user's profile in each pool of RBD that it can read. Raises TimeoutError if a pool does not answer."""
    pools = [
        name
        for name, details in data_pool.all_pools(ceph).items()
        if name not in left_out and "rbd" in (details.get("application_metadata") or ("rbd",))
    ]
    executor = ThreadPoolExecutor(_THREADS)
    try:
        profiles = executor.map(partial(_profile_in, ceph), pools, timeout=_ANSWER_S)
        return {pool: profile for pool, profile in zip(pools, profiles, strict=True) if profile}
    finally:
        executor.shutdown(wait=False, cancel_futures=True)  # a question that hangs ends with the process


def _profile_in(ceph: Session, pool: str) -> str:
    profile = ""
    with contextlib.suppress(PermissionError), ceph.in_pool(pool) as client:
        client.read(ABSENT_OBJECT)
        profile = causes.READ_PROFILE
        client.remove(ABSENT_OBJECT)
        profile = causes.WRITE_PROFILE
    return profile
