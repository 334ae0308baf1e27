"""The admission of this node to a LUN. No other code registers its key, or opens a gate that is closed.

The order of the steps is what keeps a fenced host from writing. A takeover before ``confirm`` makes that fail, and one
after it removes the registration. So the agent may hang or end between any two steps, for any time.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection
from functools import partial
from typing import Final, NamedTuple

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.guests.pauses import IO_ERROR
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.lun_access import fencing, records, rules
from girginosvm.features.replication.lun_access.access import LunAccess
from girginosvm.features.replication.lun_access.admission_commands import BeginAdmission, ConfirmAdmission
from girginosvm.features.replication.shared_disks.node_keys import NodeKey, node_keys
from girginosvm.features.shared import activity
from girginosvm.features.storage.lun_pool.preconditions import require_admissible
from girginosvm.features.storage.shared_pool import marker
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.state.reader import Reader

# A task or a migration decides itself whether its guest continues.
_MAY_CONTINUE: Final = f"""SELECT 1 FROM vm WHERE id = ?1 AND node = ?2 AND doomed = ''
  AND NOT {activity.has_work("?1", *activity.CHANGES)} AND NOT EXISTS (SELECT 1 FROM vm_pause WHERE vm = ?1)
  AND NOT EXISTS (SELECT 1 FROM vm_leftover WHERE node = ?2 AND vm = ?1)"""


class Rows(NamedTuple):
    """What the database says about this node and a LUN."""

    pool: SharedPool
    marker: str
    key: str
    previous: str  # the address of its last admission
    fencing: list[NodeKey]  # its keys whose fence has not ended
    awaits_fence: bool  # by another node


async def admit(access: LunAccess) -> None:
    """Return when this node may use the LUN, and its guests continue. After a HostError the gate is closed."""
    await close_gate(access)
    admission = await begin(access)
    await register(access, admission)
    kept = await confirm(access, admission)
    await remove_lost_volumes(access, kept)
    await open_gate(access, admission)
    await resume_guests(access)


async def close_gate(access: LunAccess) -> None:
    """Step 1: return when no write of this host is on its way, and no work or command of an earlier admission runs."""
    access.withdraw()
    while True:
        await access.luns.close_gate(access.wwid)
        await access.end_blocks()
        await access.luns.wait_for_commands(access.wwid)
        if (await access.luns.gate(access.wwid)).state == "closed":  # one of those commands may have opened it
            access.note_progress()
            return


async def begin(access: LunAccess) -> str:
    """Step 2: return the address of a new admission. Raises HostError while the log does not allow one."""
    while True:
        rows = await load_rows(access)
        if rows.awaits_fence:
            raise awaits_fence()
        await require_admissible(access.context, rows.pool)
        await require_marker(access, rows)  # another cluster's LUN gets no registration
        found = await access.luns.read_reservation(access.wwid)
        answer = await access.propose(
            BeginAdmission(
                node=access.context.node,
                pool=rows.pool.id,
                previous=rows.previous,
                host_key=host_key(access),
                is_forgotten=not found.type,
            )
        )
        if answer["result"] == "begun":
            return str(answer["admission"])
        if answer["result"] == "wait":
            raise awaits_fence()
        if answer["result"] == "fence":
            await end_own_fence(access, await load_rows(access))


async def register(access: LunAccess, admission: str) -> None:
    """Step 3: register each path that is up, and make sure that no registration can follow later."""
    key = admission.partition("/")[0]
    access.key_file.unlink(missing_ok=True)
    await register_key(access, key)
    await fencing.read_back(access, key, ())
    await require_marker(access, await load_rows(access))  # a claim fences all keys again after it has written it


async def confirm(access: LunAccess, admission: str) -> frozenset[str]:
    """Step 4: return the volumes that this node still has. Raises HostError if its fence has begun since step 2."""
    node = access.context.node
    await access.propose(ConfirmAdmission(node=node, pool=(await access.pool()).id, admission=admission))
    return await access.read(lambda db, pool: frozenset(row.path for row in records.volumes_of(db, pool.id, node)))


async def remove_lost_volumes(access: LunAccess, kept: Collection[str]) -> None:
    """Step 5: end the guests and programs that have other volumes, and remove those. Raises HostError if one stays."""
    context = access.context
    lost = {
        path: is_open for path, is_open in (await access.luns.active_volumes(access.wwid)).items() if path not in kept
    }
    for domain in await context.host.domains.observe() if any(lost.values()) else ():
        if domain.power is not PowerState.STOPPED and any(lost.get(disk.path) for disk in domain.disks):
            await context.host.domains.power_off(domain.id, generation=domain.generation)
            context.log.warning("fence.guest-ended", vm=domain.name, detail="this node has lost one of its disks")
    for path, is_open in sorted(lost.items()):
        if is_open:
            await access.luns.end_users(path)
        if not await access.luns.deactivate(path):
            raise HostError("disk-locked", phrase("a program on this node still uses {path}", path=path))


async def open_gate(access: LunAccess, admission: str) -> None:
    """Step 6: let the volumes that are left reach the LUN."""
    with contextlib.suppress(OSError):  # without the file, a claim restarts the guests instead of resuming them
        access.key_file.parent.mkdir(parents=True, exist_ok=True)
        access.key_file.write_text(admission.partition("/")[0], encoding="ascii")
    await access.luns.open_gate(access.wwid)
    access.set_admitted()
    access.context.log.info("lun.admitted", pool=access.path)


async def resume_guests(access: LunAccess) -> None:
    """Let the guests continue that an I/O error has paused. Each repeats its failed requests.

    The reconciler of VMs would do that, too, but only after its pause."""
    context = access.context
    try:
        domains = await context.host.domains.observe()
    except HostError:
        return
    for domain in domains:
        if _waits_for(domain, access.path) and await context.read(partial(_may_continue, domain.id, context.node)):
            with contextlib.suppress(Problem):
                await context.host.domains.start(domain.id, generation=domain.generation, may_boot=False)
                context.log.info("lun.guest-resumed", vm=domain.name)
    context.trigger("vm")


def _may_continue(vm: str, node: str, reader: Reader) -> bool:
    return reader.one(_MAY_CONTINUE, (vm, node)) is not None


def _waits_for(domain: ObservedDomain, path: str) -> bool:
    is_paused = domain.managed and (domain.power, domain.reason) == (PowerState.PAUSED, IO_ERROR)
    return is_paused and any(disk.path.startswith(f"{path}/") for disk in domain.disks)


async def end_own_fence(access: LunAccess, rows: Rows) -> None:
    """Do what no other node does. The closed gate keeps new writes away, and the reset ends those in the array."""
    if not rows.fencing:
        return
    access.key_file.unlink(missing_ok=True)
    await register_key(access, rows.key)
    await require_marker(access, rows)
    await fencing.fence_keys(access, rows.key, {row.key for row in rows.fencing} - {rows.key}, trust_abort=False)
    await fencing.report(access, rows.fencing)


async def register_key(access: LunAccess, key: str) -> None:
    """Register behind the closed gate, and return when the commands have ended."""
    await access.luns.register(access.wwid, key)
    await access.luns.wait_for_commands(access.wwid)
    access.note_progress()


async def require_marker(access: LunAccess, rows: Rows) -> None:
    """Raise HostError unless the LUN has the marker of this cluster."""
    found = (await access.luns.read_notes(access.wwid)).get(marker.NOTE, "")
    marker.require_marker(found, rows.marker, rows.pool.name)
    access.note_progress()


def host_key(access: LunAccess) -> str:
    """Return the key with which this host has opened its gate, unless it has registered or booted since."""
    try:
        return access.key_file.read_text(encoding="ascii", errors="replace")[:18]
    except OSError:
        return ""


def awaits_fence() -> HostError:
    """Return why a node is not admitted while its fence has not ended."""
    return HostError("disk-not-fenced", phrase("it waits until another node has fenced it"))


async def load_rows(access: LunAccess) -> Rows:
    """Return what the database says now."""
    context, node = access.context, access.context.node

    def load(reader: Reader, pool: SharedPool) -> Rows:
        last, now_ms = records.own_key(reader, pool.id, node), context.log_clock.now_ms(reader.log_time_ms)
        rows = [row for row in node_keys(reader, pool.id, node) if row.state == "fencing"]
        return Rows(
            pool,
            marker.marker_of(reader, pool.id),
            records.key_for(reader, pool.id, node),
            last.address if last else "",
            rows,
            bool(rows) and not rules.may_end_own_fence(reader, pool.id, node, now_ms),
        )

    return await access.read(load)
