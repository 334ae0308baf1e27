"""Makes a LUN that of this cluster: when its pool is new, and when it is claimed after a restore or a recovery.

The log may not know who is registered, so one node fences all keys. The nodes are admitted afterwards.
"""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.lun import RESERVATION_TYPE
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.lun_access import admission, fencing, rules
from girginosvm.features.replication.lun_access.access import LunAccess
from girginosvm.features.replication.lun_access.admission_commands import MAX_KEYS, BeginLunClaim, ReportLunClaimed
from girginosvm.features.storage.lun_pool.preconditions import require_admissible
from girginosvm.features.storage.shared_pool import marker
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.state.reader import Reader

_HAS_FAILED: Final = "SELECT 1 FROM shared_pool_node WHERE pool = ? AND node = ? AND revision = ? AND lost_at_ms <> 0"


async def claim(access: LunAccess) -> None:
    """Claim the LUN, unless the log has the claim by now. Raises HostError, even if another node is claiming it."""
    context, node = access.context, access.context.node

    def load(reader: Reader, pool: SharedPool) -> tuple[str, bool]:
        other = rules.other_claimer(reader, pool, node, context.log_clock.now_ms(reader.log_time_ms))
        return other and nodes.node_name(reader, other), bool(reader.one(_HAS_FAILED, (pool.id, other, pool.revision)))

    rows, (other, has_failed) = await admission.load_rows(access), await access.read(load)
    if other:
        if not has_failed:  # that node reports a problem as soon as its claim stands still
            access.note_progress()
        raise HostError("pool-unclaimed", phrase("it waits until node {node} has claimed the LUN", node=other))
    await require_admissible(context, rows.pool)
    access.note_progress()
    found, pool = await access.luns.read_reservation(access.wwid), rows.pool
    keys = tuple(sorted(set(found.keys))[:MAX_KEYS]) if found.type == RESERVATION_TYPE else ()
    if not (await access.propose(BeginLunClaim(node=node, pool=pool.id, revision=pool.revision, keys=keys)))[
        "accepted"
    ]:
        return
    await admission.close_gate(access)
    if admission.host_key(access) not in keys:  # a later claim would take the registration for an unbroken one
        access.key_file.unlink(missing_ok=True)
    await admission.register_key(access, rows.key)
    await fence_all(access, rows.key)
    await access.luns.write_note(access.wwid, marker.NOTE, rows.marker)
    access.note_progress()
    # A host of another cluster may have registered meanwhile, and still have read its own marker.
    await fence_all(access, rows.key)
    await admission.require_marker(access, rows)
    await access.propose(ReportLunClaimed(node=node, pool=pool.id, revision=pool.revision))
    context.log.info("lun.claimed", pool=access.path)


async def fence_all(access: LunAccess, own_key: str) -> None:
    """Fence each key but that of this node. The LUN is always reset: an earlier attempt may have removed a key."""
    keys = set((await fencing.read_back(access, own_key, ())).keys) - {own_key}
    await fencing.fence_keys(access, own_key, keys, trust_abort=False)
