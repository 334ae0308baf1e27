"""The line that says whether the running VMs would restart on another node."""

from __future__ import annotations

from typing import Final

from girginosvm.features.administration.licence.service import status_of
from girginosvm.features.backup.restore_test.records import TEMPORARY_VMS
from girginosvm.features.ha.failover.facts import VMS_SQL
from girginosvm.features.ha.failover.queries import protections_of
from girginosvm.features.monitoring.alert.rules.vms import vm_reference
from girginosvm.features.monitoring.checklist.responses import ChecklistLine
from girginosvm.features.monitoring.checklist.texts import line
from girginosvm.features.replication.protection.failover_policy import has_enough_nodes, load_policy
from girginosvm.features.replication.protection.service import PREPARED_VMS, PROTECTIONS
from girginosvm.features.replication.protection.wishes import WANTED_VMS
from girginosvm.features.shared import activity
from girginosvm.features.shared.needed_copies import IS_NEEDED
from girginosvm.features.shared.selector import has_tag
from girginosvm.state.reader import Reader

# Says of a VM without replicated disks that it may stay off when its host fails.
NO_FAILOVER_TAG: Final = "no-failover"
_MIN_MEMBERS: Final = 3
# So many VMs are examined as `ha status` does it. Of the others, only what the sums show counts.
_MAX_EXAMINED: Final = 50
# An SQL condition for the table ``vm``: the VM runs, and is expected to survive its host.
NEEDS_FAILOVER: Final = f"""vm.power = 'on' AND vm.doomed = '' AND vm.id NOT IN ({TEMPORARY_VMS})
AND vm.id NOT IN ({activity.vms_with(activity.IMPORT)})
AND NOT {has_tag(NO_FAILOVER_TAG)}"""
_NEEDING_FAILOVER: Final = f"SELECT count(*) AS count, min(name) AS name, project FROM vm WHERE {NEEDS_FAILOVER}"
_UNREPLICATED: Final = f"{_NEEDING_FAILOVER} AND id NOT IN ({PREPARED_VMS}) AND id NOT IN ({WANTED_VMS})"
# These VMs are to be protected, but an attempt was refused or has failed, or none can be made.
_STUCK: Final = f"""{WANTED_VMS} AND (code <> '' OR vm NOT IN ({PREPARED_VMS}) AND ((SELECT count(*) FROM node) < 2
  OR EXISTS (SELECT 1 FROM vm_found f WHERE f.vm = protection_wish.vm
    AND (f.problem_code <> '' OR f.state IN ('paused', 'crashed')))))"""
_REFUSED: Final = f"{_NEEDING_FAILOVER} AND id IN ({_STUCK})"
# The cluster is protecting these VMs by itself. After its copy, a VM gets a minute for its first lease.
_ON_THEIR_WAY: Final = f"""{WANTED_VMS} AND code = '' AND (vm NOT IN ({PREPARED_VMS})
  OR vm IN ({activity.vms_with(activity.Work("vm_migration", "source = target"))})
  OR ready_at_ms + 60000 > ?1 AND vm IN (SELECT vm FROM {PROTECTIONS} WHERE NOT protected))"""
_ON_LOST_NODES: Final = f"{_NEEDING_FAILOVER} AND node IN (SELECT node FROM node_away)"
_PREPARED: Final = f"{VMS_SQL} WHERE vm.id IN ({PREPARED_VMS}) AND vm.id NOT IN ({TEMPORARY_VMS})"
_REPLICATED: Final = f"({_PREPARED}) w WHERE running AND id NOT IN ({_ON_THEIR_WAY})"
_SUSPECTS: Final = f"""SELECT count(*) AS count, min(name) AS name FROM {_REPLICATED} AND (NOT protected OR paused
  OR held_until_ms > ?1 OR standby = '' OR standby_away OR standby_disk <> 'up-to-date' OR unreachable_at_ms
  OR EXISTS (SELECT 1 FROM replica WHERE replica.vm = w.id AND {IS_NEEDED}))"""
_WITHOUT_MEMORY: Final = f"""SELECT ifnull(sum(count), 0) AS count, min(name) AS name FROM (
  SELECT count(*) AS count, min(name) AS name FROM {_REPLICATED}
  GROUP BY node, standby HAVING sum(memory_bytes) > min(free_bytes))"""


def failover_line(reader: Reader) -> ChecklistLine:
    """Return the line. With fewer than three members it does not apply, and is never green."""
    if reader.value("SELECT count(*) FROM member WHERE state = 'member'") < _MIN_MEMBERS:
        return line("failover", "not-applicable", "failover.few-nodes", "add-node")
    lost = reader.all(_ON_LOST_NODES)[0]
    if lost["count"]:  # they are not known to run, and their disks cannot be replicated now
        name = vm_reference(lost["project"], lost["name"])
        return line("failover", "open", "failover.node-lost", "show-incident", count=lost["count"], name=name)
    single = reader.all(_UNREPLICATED)[0]
    now, refused = (reader.log_time_ms,), reader.all(_REFUSED)[0]
    replicated = reader.value(f"SELECT count(*) FROM {_REPLICATED}", now)
    coming = reader.all(f"{_NEEDING_FAILOVER} AND id IN ({_ON_THEIR_WAY})", now)[0]["count"]
    if not (single["count"] or replicated or coming or refused["count"]):
        return line("failover", "not-applicable", "failover.no-vms")
    if status_of(reader, "ha-vm", reader.log_time_ms).state not in ("free", "licensed"):
        return line("failover", "open", "failover.module", "show-modules")
    if count := single["count"]:
        subject = vm_reference(single["project"], single["name"])
        return line("failover", "open", "failover.unreplicated", "protect-vms", subject, count=count, name=subject)
    if not load_policy(reader).armed:
        return line("failover", "open", "failover.off", "arm-failover")
    if not has_enough_nodes(reader):
        return line("failover", "open", "failover.no-spare", "show-quorum")
    count, name = _unprotected(reader, replicated)
    if refused["count"]:
        count, name = count + refused["count"], vm_reference(refused["project"], refused["name"])
    if count:
        return line("failover", "open", "failover.unprotected", "show-protection", count=count, name=name)
    if coming:
        return line("failover", "ok", "failover.coming", count=coming)
    return line("failover", "ok", "failover.ok", count=replicated)


def _unprotected(reader: Reader, replicated: int) -> tuple[int, str]:
    """Return how many running VMs with replicated disks are not protected now, and the name of one."""
    now = (reader.log_time_ms,)
    if replicated > _MAX_EXAMINED:
        for row in (reader.all(_SUSPECTS, now)[0], reader.all(_WITHOUT_MEMORY, now)[0]):
            if row["count"]:
                return row["count"], row["name"]
    vms = reader.column(f"SELECT id FROM {_REPLICATED} ORDER BY name, id LIMIT {_MAX_EXAMINED}", now)
    names = [each.vm for each in protections_of(reader, vms) if each.state != "protected"]
    return len(names), min(names, default="")
