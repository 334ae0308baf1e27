"""The summary of a VM that a restore would create. It has the settings of its backup, and not the defaults."""

from __future__ import annotations

from girginosvm.features.backup.vm_restore.new_vm_plan import NewVmPlan
from girginosvm.features.backup.vm_summary.backups import BackupSubject
from girginosvm.features.backup.vm_summary.sentence import summarize
from girginosvm.features.network.firewall.rules import PRESETS
from girginosvm.features.replication.protection import wishes
from girginosvm.features.shared.vm_summary import VmSummary
from girginosvm.state.reader import Reader


def summary_of_restore(db: Reader, plan: NewVmPlan, node: str = "") -> VmSummary:
    """Return the summary of a planned restore. ``node`` is a name, or empty if the node is chosen later."""
    spec = plan.spec
    subject = BackupSubject(spec.project, spec.tags, spec.options.plan)
    guarded = plan.guarded_network
    return summarize(
        db,
        project=spec.project,
        node=node,
        pools=(pool.name for pool in plan.pools.values()),
        networks=(network.name for network in plan.networks.values()),
        firewall=spec.firewall or PRESETS[guarded.firewall if guarded else "open"],
        protect=wishes.is_saved_in(spec.settings),
        is_protected=False,
        backups=subject._replace(id=spec.id) if plan.returns else subject,
    )
