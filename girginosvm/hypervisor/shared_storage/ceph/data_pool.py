"""Finds the Ceph pool that gets the data of new disks. With erasure coding, a second pool has only their metadata."""

from __future__ import annotations

import ctypes
import shlex
from ctypes import byref, c_size_t
from typing import Any, Final

from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.shared_storage.ceph.librados import Cluster, call

_OPTION: Final = "rbd_default_data_pool"
_NAME_BYTES: Final = 4096
_ERASURE_CODED: Final = 3


def name_of(ceph: Cluster) -> str:
    """Return the data pool as librbd chooses it: by the setting of the open pool, or else by the central one."""
    name = ctypes.create_string_buffer(_NAME_BYTES)
    try:
        call("rbd_pool_metadata_get", ceph.io, f"conf_{_OPTION}", name, byref(c_size_t(_NAME_BYTES)))
    except FileNotFoundError:
        return central_name(ceph)
    return name.value.decode(errors="replace") or ceph.pool


def central_name(ceph: Cluster) -> str:
    """Return the data pool that the monitors' configuration names for this client, or else the open pool."""
    return ceph.option(_OPTION) or ceph.pool


def all_pools(ceph: Cluster) -> dict[str, Any]:
    """Return what the monitors know of each pool, by its name."""
    return {pool["pool_name"]: pool for pool in ceph.command("osd pool ls", detail="detail")}


def has_flag(details: Any, flag: str) -> bool:
    """Return whether a pool of ``all_pools`` has a flag, such as ``full``."""
    return flag in details["flags_names"].split(",")


def require_replicated(details: Any) -> None:
    """Raise HostError for a pool that cannot hold the metadata of disks."""
    if details["type"] == _ERASURE_CODED:
        name = details["pool_name"]
        detail = phrase(
            "the Ceph pool {pool} is erasure-coded, and RBD needs a replicated pool for its metadata; name a "
            "replicated pool, and let {pool} hold its data: {command}",
            pool=name,
            command=shlex.join(("rbd", "config", "pool", "set", "REPLICATED_POOL", _OPTION, name)),
        )
        raise HostError("pool-unsuitable", detail)


def require_usable(name: str, pools: dict[str, Any]) -> None:
    """Raise HostError if librbd would refuse to create a disk with this data pool."""
    if name not in pools:
        detail = phrase(
            "rbd_default_data_pool names the pool {pool}, which Ceph does not have; create it, or change that setting",
            pool=name,
        )
        raise HostError("pool-unsuitable", detail)
    if pools[name]["type"] == _ERASURE_CODED and not has_flag(pools[name], "ec_overwrites"):
        detail = phrase(
            "the erasure-coded data pool {pool} does not allow the overwrites that disks need; run: {command}",
            pool=name,
            command=shlex.join(("ceph", "osd", "pool", "set", name, "allow_ec_overwrites", "true")),
        )
        raise HostError("pool-unsuitable", detail)
