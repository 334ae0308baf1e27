"""The query for the summary of a VM that exists."""

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.fields import VmRef
from girginosvm.features.backup.vm_summary.backups import BackupSubject
from girginosvm.features.backup.vm_summary.sentence import summarize
from girginosvm.features.network.firewall.records import NO_FIREWALL, find_firewall
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.replication.protection import wishes
from girginosvm.features.replication.protection.service import is_protected
from girginosvm.features.shared.vm_summary import VmSummary
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader


def summary_of(reader: Reader, vm: str) -> VmSummary:
    """Return the summary of a VM. Raises NotFound."""
    row = get_vm(reader, vm)
    tags = msgspec.json.decode(reader.value("SELECT tags FROM vm WHERE id = ?", (vm,)), type=tuple[str, ...])
    subject = BackupSubject(row.project, tags, get_options(reader, vm).plan, vm)
    return summarize(
        reader,
        node=reader.value("SELECT name FROM node WHERE id = ?", (row.node,)) or "",
        pools=reader.column("SELECT name FROM vm_disk JOIN pool ON pool.id = pool WHERE vm = ? ORDER BY n", (vm,)),
        networks=[nic.network.name for nic in interfaces_of(reader, vm)],
        firewall=(find_firewall(reader, vm) or NO_FIREWALL).policy_at(reader.log_time_ms),
        protect=wishes.is_wanted(reader, vm) or is_protected(reader, vm),
        is_protected=is_protected(reader, vm),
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

    def fetch(self, reader: Reader) -> VmSummary:
        return summary_of(reader, self.vm)
