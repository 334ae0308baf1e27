"""What a pool on a LUN adds to the walk: the pool, faults of the array, and the invariants of its volumes."""

from __future__ import annotations

from girginosvm.core.storage.lun import lun_pool_path
from girginosvm.core.storage.shared import LunSettings
from girginosvm.hypervisor.fake.lun.group import Group
from girginosvm.hypervisor.fake.lun.link import WWID
from tests.support.shared_pools import pool_command

POOL = lun_pool_path(WWID)
LUN_ACTIONS = {
    "cut_path": (4, lambda c: {"node": c.node(), "port": c.one(0, 1), "seconds": c.one(0, 1, 8)}),
    "forget_reservation": (2, lambda c: {}),
    "FenceNode": (4, lambda c: {"pool": "lun", "node": c.node()}),
}
LUN_REPORTS = {"BeginLunClaim", "ReportLunClaimed", "BeginAdmission", "ConfirmAdmission", "BeginLunFence"}
LUN_REPORTS |= {"ReportLunFence", "RecordVolumes", "ReportVolumesEnded", "TakeTurn", "EndTurn"}


def _link(node):
    return node.host.shared_pools.lun


def _has_lun(cluster):
    return WWID in cluster.nodes[0].host.state.storage.section("luns")


async def add_pool(cluster):
    """The LUN is as the creation of a pool leaves it: with a volume group, but without keys."""
    with _link(cluster.nodes[0]).edit() as lun:
        lun.group = lun.group or Group(device_bytes=lun.size_bytes)
    await cluster.nodes[0].propose(pool_command("lun", LunSettings(wwid=WWID)))


def repair_paths(cluster):
    for node in cluster.nodes if _has_lun(cluster) else ():
        _link(node).cut_paths()


def delete_by_hand(host, path):
    with host.shared_pools.lun.edit() as lun:
        lun.group.volumes.pop(path, None)
        for each in lun.hosts.values():
            each.devices.pop(path, None)


def find_violations(cluster):
    """A volume is active only under a row of its node, on one node, and with the extents that the metadata gives it."""
    if not _has_lun(cluster) or not cluster.engine.rows("SELECT 1 FROM pool WHERE path = ?", POOL):
        return
    volumes, active = _link(cluster.nodes[0]).read().group.volumes, {}
    rows = {(row["node"], row["path"]) for row in cluster.engine.rows("SELECT * FROM lun_volume")}
    yield from (f"volumes: {row['node']} keeps the turn" for row in cluster.engine.rows("SELECT * FROM lun_turn"))
    for node in cluster.nodes:
        host = _link(node).attachment()
        if host.gate != "open":
            yield f"volumes: the gate of {node.name} is {host.gate}"
        for path, device in host.devices.items():
            if device.volume.extents != (path in volumes and volumes[path].extents):
                yield f"volumes: {path} is active on {node.name} with extents that it does not have"
            if (node.id, path) not in rows:
                yield f"volumes: {path} is active on {node.name} without a row"
            if active.setdefault(path, node.name) != node.name:
                yield f"volumes: {path} is active on {active[path]} and on {node.name}"
    yield from (f"volumes: {path} is unfinished" for path, volume in volumes.items() if volume.unfinished_on)
