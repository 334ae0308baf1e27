"""Answers of the REST API about shared pools."""

from __future__ import annotations

import msgspec

from girginosvm.core.storage.shared import CephSettings, LunSettings
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.lun_pool.responses import LunReport
from girginosvm.features.storage.shared_pool import records, service
from girginosvm.state.records import Database


class SharedPoolDetails(msgspec.Struct, frozen=True, kw_only=True):
    """The settings and the state of a pool on Ceph, NFS or a LUN.

    ``claimed``: false while nothing starts, is fenced or is deleted in it. ``fence``: the result of its last fencing
    test, at ``fence_at``, which took ``fence_ms``. ``orphans``: disks that belong to no VM; see `storage disk retain`.

    ``lun``: its WWID. ``trust_abort``: its fence does not reset the LUN. ``reports_aborts``: the array's bit TAS.
    ``failover_problem``: why that rules an automatic failover out.
    """

    ceph_monitors: tuple[str, ...] = ()
    ceph_pool: str = ""
    ceph_user: str = ""
    ceph_fsid: str = ""
    nfs: str = ""
    lun: str = ""
    trust_abort: bool | None = None
    reports_aborts: bool | None = None
    failover_problem: str = ""
    claimed: bool
    full: bool
    health_detail: str
    fence: records.FenceResult
    fence_problem: str
    fence_ms: int
    fence_at: str | None
    orphans: tuple[records.OrphanDisk, ...]
    unknown_clients: tuple[records.UnknownClient, ...]


class FormerUser(msgspec.Struct, frozen=True, kw_only=True):
    """A guest that has opened a disk with another Ceph user than the present one of its pool."""

    vm: str
    node: str
    ceph_user: str


class CheckedPool(msgspec.Struct, frozen=True, kw_only=True):
    """A shared pool that works on all ``nodes``. ``not_tried``: the nodes that are unreachable. ``fence`` is untried
    for a pool that is not claimed, for NFS or a LUN with one node, and as ``lun`` says.

    ``former_ceph_users``: the guests that still use a former user of Ceph. ``guests_unknown_on``: the nodes that have
    not told the users of their guests. Delete a former user only when both are empty."""

    name: str
    nodes: list[str]
    not_tried: list[str]
    health: records.Health
    fence: records.FenceResult
    fence_ms: int
    former_ceph_users: tuple[FormerUser, ...] = ()
    guests_unknown_on: tuple[str, ...] = ()
    lun: LunReport | None = None


def describe(db: Database, pool: records.SharedPool) -> SharedPoolDetails:
    """Return the details of a pool, without its key."""
    details = SharedPoolDetails(
        claimed=pool.is_claimed,
        full=pool.is_full,
        health_detail=pool.health_detail if service.reaching_nodes(db, pool.id) else "",
        fence=pool.fence,
        fence_problem=pool.fence_problem,
        fence_ms=pool.fence_ms,
        fence_at=rfc3339(pool.fence_at_ms) if pool.fence_at_ms else None,
        orphans=records.orphans_in(db, pool.id),
        unknown_clients=records.unknown_clients_in(db, pool.id),
    )
    at = pool.settings
    if isinstance(at, CephSettings):
        return msgspec.structs.replace(
            details, ceph_monitors=at.monitors, ceph_pool=at.pool, ceph_user=at.user, ceph_fsid=at.fsid
        )
    if isinstance(at, LunSettings):
        problem = reason.text if (reason := service.manual_failover_reason(pool)) else ""
        return msgspec.structs.replace(
            details, lun=at.wwid, trust_abort=at.trust_abort, reports_aborts=at.reports_aborts, failover_problem=problem
        )
    return msgspec.structs.replace(details, nfs=f"{at.server}:{at.export}")
