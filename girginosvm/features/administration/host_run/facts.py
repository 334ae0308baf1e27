"""Reads what the plan of a run depends on."""

from __future__ import annotations

from functools import cache, partial
from typing import Final

from girginosvm.core.node_control import RaftView
from girginosvm.features.administration.host_run.belongings.returns import (
    is_refused_for_now,
    is_returning,
    takes_vms_back,
)
from girginosvm.features.administration.host_run.belongings.stored import expected_copies
from girginosvm.features.administration.host_run.plan import Facts, Guests
from girginosvm.features.administration.host_run.records import Turn
from girginosvm.features.administration.host_run.service import is_update_at_work
from girginosvm.features.administration.update import facts as update_facts
from girginosvm.features.cluster.membership.service import members
from girginosvm.features.replication.downtime import service as downtime
from girginosvm.features.vm.migration.evacuation_status import EvacuatedVm, ShowEvacuation
from girginosvm.state.reader import Reader

# These reasons against a migration usually end by themselves, so no VM is shut down for them.
_PASSING: Final = ("replica-outdated", "replica-needed", "vm-stopping", "node-unheard")
_MIGRATIONS: Final = """SELECT vm.name FROM vm CROSS JOIN operation o ON o.subject_id = vm.id
  WHERE vm.id IN (SELECT id FROM vm WHERE node = ?1 UNION SELECT vm FROM vm_home WHERE node = ?1)
  AND o.kind = 'vm.migrate' AND o.state = ?2 AND o.created_index > ?3
  GROUP BY vm.id HAVING count(*) >= ?4 ORDER BY vm.name, vm.id"""
# Both nodes have to confirm a copy, since one report may be from before the boot.
_BEHIND: Final = """SELECT vm.id, vm.name || ' (' || min(ifnull(f.synced_percent, 0)) || ' %)' FROM replica own
  JOIN replica_set s ON s.vm = own.vm JOIN vm ON vm.id = own.vm JOIN replica r ON r.vm = own.vm AND NOT r.removing
  LEFT JOIN replica_found f ON f.vm = r.vm AND f.node = r.node
  WHERE own.node = ? AND NOT own.removing AND s.port <> 0 AND vm.doomed = ''
  AND r.node NOT IN (SELECT node FROM node_away) GROUP BY vm.id
  HAVING count(*) > 1 AND NOT min(f.disk IS 'up-to-date' AND f.connection IS 'connected') ORDER BY vm.name, vm.id"""
# A copy with a fault does not catch up by waiting.
_BROKEN: Final = """SELECT DISTINCT vm.id, vm.name FROM replica own JOIN vm ON vm.id = own.vm
  JOIN replica r ON r.vm = own.vm AND NOT r.removing LEFT JOIN replica_found f ON f.vm = r.vm AND f.node = r.node
  WHERE own.node = ? AND (r.detached OR f.problem_code <> '') ORDER BY vm.name, vm.id"""


def load_facts(reader: Reader, view: RaftView, *, now_ms: int, watched_since_ms: int = 0) -> Facts:
    """Return the facts as the node of ``view`` sees them. They can be used as long as the reader."""
    cluster = update_facts.load_facts(reader, None, view, now_ms=now_ms, watched_since_ms=watched_since_ms)
    return Facts(
        cluster=cluster,
        obstacles_of=cache(partial(downtime.obstacles, reader, all_members=cluster.nodes)),
        guests_of=cache(partial(_load_guests, reader)),
        drained=frozenset(member.id for member in members(reader) if member.drained),
        is_updating=is_update_at_work(reader),
    )


def preview_evacuation(reader: Reader, node: str) -> list[EvacuatedVm]:
    """Return what becomes of each VM of a node in a maintenance, and the VMs that have left it."""
    return ShowEvacuation(node=node, preview=True).fetch(reader).items


def is_unmovable(vm: EvacuatedVm) -> bool:
    """Return whether a VM has a guest that waiting would not get off its host."""
    return vm.state == "stays" and vm.code not in ("vm-off", *_PASSING) and not vm.retry_at


def is_leaving(vm: EvacuatedVm) -> bool:
    """Return whether a drain has to wait for a VM that is not moving yet."""
    return vm.state == "waiting" or (vm.state == "stays" and vm.code != "vm-off" and not is_unmovable(vm))


def _load_guests(reader: Reader, turn: Turn) -> Guests:
    vms = preview_evacuation(reader, turn.node)
    # The operation of a migration lasts until its VM runs on the target.
    moving = {vm.name for vm in vms if vm.state in ("moving", "arriving")}
    moving.update(reader.column(_MIGRATIONS, (turn.node, "running", 0, 1)))
    expected = vms if takes_vms_back(reader, turn.node) else []
    behind: dict[str, str] = reader.mapping(_BEHIND, (turn.node,))
    lagging = expected_copies(turn, behind)
    awaited = lagging if turn.step == "copies" else {vm.id for vm in vms if is_leaving(vm)}
    return Guests(
        moving=tuple(sorted(moving)),
        leaving=tuple(vm.name for vm in vms if is_leaving(vm)),
        unmovable=tuple(vm.name for vm in vms if is_unmovable(vm)),
        returning=tuple(vm.name for vm in expected if is_returning(vm)),
        refused=tuple(vm.name for vm in expected if is_refused_for_now(vm)),
        failing=tuple(reader.column(_MIGRATIONS, (turn.node, "failed", turn.step_index, 2))),
        behind=tuple(text for vm, text in behind.items() if vm in lagging),
        broken=tuple(name for vm, name in reader.mapping(_BROKEN, (turn.node,)).items() if vm in awaited),
    )
