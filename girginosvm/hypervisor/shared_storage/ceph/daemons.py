"""Finds out which monitors and OSDs of Ceph run on this host, by their addresses."""

from __future__ import annotations

import contextlib
from functools import cache, partial
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from girginosvm.core.storage.ceph_access import host_and_port
from girginosvm.core.storage.ceph_redundancy import HostPart
from girginosvm.hypervisor.shared_storage.ceph.fencing import is_local
from girginosvm.hypervisor.shared_storage.ceph.session import Session


class _Daemon(NamedTuple):
    hosts: frozenset[str]  # IP addresses; an OSD that is down keeps its last ones
    is_up: bool


# The map of a large Ceph has megabytes, so it is read once for each of its epochs.
_osd_maps: WeakKeyDictionary[Session, tuple[int, set[_Daemon]]] = WeakKeyDictionary()


def part_of_host(ceph: Session) -> HostPart:
    """Return what Ceph would lose with this host. That is ``unknown`` if the monitors do not tell."""
    with contextlib.suppress(PermissionError, KeyError):
        return _part(ceph, _monitors(ceph), _osds(ceph))
    return "unknown"


def _part(ceph: Session, monitors: list[_Daemon], osds: set[_Daemon]) -> HostPart:
    is_own = cache(partial(is_local, ceph))
    own = [each for each in (*monitors, *osds) if any(map(is_own, each.hosts))]
    if not any(each.is_up for each in own):
        return "stopped" if own else "none"
    left = sum(each.is_up and each not in own for each in monitors)
    return "running" if 2 * left > len(monitors) else "quorum"


def _monitors(ceph: Session) -> list[_Daemon]:
    found = ceph.command("mon dump")
    return [_Daemon(_hosts(each), each["rank"] in found["quorum"]) for each in found["mons"]]


def _osds(ceph: Session) -> set[_Daemon]:
    epoch, osds = _osd_maps.get(ceph, (0, set()))
    if epoch != ceph.command("osd stat")["epoch"]:
        found = ceph.command("osd dump")
        osds = {_Daemon(_hosts(each), bool(each["up"])) for each in found["osds"]}
        _osd_maps[ceph] = found["epoch"], osds
    return osds


def _hosts(daemon: Any) -> frozenset[str]:
    """Return the addresses in the form that ``is_local`` takes, all with the same port."""
    hosts = (host_and_port(each["addr"])[0] for each in daemon["public_addrs"]["addrvec"])
    return frozenset(f"[{host}]:0" if ":" in host else f"{host}:0" for host in hosts)
