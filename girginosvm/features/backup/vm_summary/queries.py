"""The query for the summary of a VM that exists."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.fields import VmRef, field
from girginosvm.features.backup.vm_summary.backups import BackupSubject
from girginosvm.features.backup.vm_summary.sentence import summarize
from girginosvm.features.network.firewall.records import NO_FIREWALL, find_firewall
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.replication.protection import wishes
from girginosvm.features.replication.protection.service import is_protected
from girginosvm.features.shared.vm_summary import VmSummary
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import disks_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader


def summary_of(reader: Reader, vm: str, *, as_clone: bool = False, node: str = "", pool: str = "") -> VmSummary:
    """Return the summary of a VM, or of a clone of it, perhaps on another node or in another pool. Raises NotFound."""
    row = get_vm(reader, vm)
    if not as_clone and (target := reader.one("SELECT target, pool FROM clone_target WHERE vm = ?", (vm,))):
        node, pool = target["target"], target["pool"]  # a clone is made beside its source, and then moves
    tags = msgspec.json.decode(reader.value("SELECT tags FROM vm WHERE id = ?", (vm,)), type=tuple[str, ...])
    subject = BackupSubject(row.project, tags, get_options(reader, vm).plan, "new" if as_clone else vm)
    pools = [pool or disk.pool for disk in disks_of(reader, vm)]
    firewall = find_firewall(reader, vm) or NO_FIREWALL
    has_standby = is_protected(reader, vm) and not as_clone
    return summarize(
        reader,
        project=row.project,
        node=reader.value("SELECT name FROM node WHERE id = ?", (node or row.node,)) or "",
        pools=[get_pool(reader, each).name for each in pools if each],
        networks=[nic.network.name for nic in interfaces_of(reader, vm)],
        firewall=firewall.confirmed_policy if as_clone else firewall.policy_at(reader.log_time_ms),
        protect=wishes.is_wanted(reader, vm) or has_standby,
        is_protected=has_standby,
        backups=None if row.adopted else subject,
    )


@action(
    "GET /v1/vms/{vm}/summary",
    permission="vm.read",
    summary="Say where a VM is, and whether it is protected, backed up and reachable",
    response=VmSummary,
)
class ShowVmSummary(Query, frozen=True, kw_only=True):
    """The answer to a request that creates a VM has the same summary."""

    vm: VmRef
    clone: Annotated[bool, field("Describe a clone that would be made of the VM.")] = False
    node: Annotated[str, field("Node of that clone; empty: that of the VM.", resource="node", max_length=253)] = ""
    pool: Annotated[str, field("Pool of that clone; empty: those of the VM.", resource="pool", max_length=63)] = ""

    def fetch(self, reader: Reader) -> VmSummary:
        if self.clone:
            return summary_of(reader, self.vm, as_clone=True, node=self.node, pool=self.pool)
        return summary_of(reader, self.vm)
