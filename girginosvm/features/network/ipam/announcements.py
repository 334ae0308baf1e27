"""Commands that let the nodes tell the network again where a VM is."""

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import VmRef, field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.shared.vm_view import get_vm_state
from girginosvm.state.tx import Tx

# Both columns are log indexes: of the last request, and of the last one that the VM's node has carried out.
TABLE: Final = """
CREATE TABLE announcement (
  vm TEXT PRIMARY KEY, requested INTEGER NOT NULL, done INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER announcement_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM announcement WHERE vm = old.id;
END;
"""


@action(
    "POST /v1/vms/{vm}/arp-flush",
    cli="net arp-flush",
    permission="network.change",
    summary="Announce the addresses of a VM to its neighbours",
    audit="announce the addresses of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2,),
    examples=("girginosvm net arp-flush --vm web01",),
)
class AnnounceVm(Command, frozen=True, kw_only=True):
    """Its node sends gratuitous ARP and neighbour advertisements, and all nodes delete their neighbour entries for the
    VM. Nodes announce a VM by themselves after its start, a migration and a failover."""

    vm: VmRef

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm_state(tx, self.vm, allow_deleting=False)
        if row.power != "on":
            raise Conflict("vm-off", phrase("cannot announce VM {name}: it is not running", name=row.name))
        if tx.one("SELECT 1 FROM vm_nic WHERE vm = ? AND network <> ''", (self.vm,)) is None:
            raise Conflict(
                "address-unmanaged",
                phrase("cannot announce VM {name}: it is in no network of girginosvm", name=row.name),
            )
        tx.execute("INSERT OR REPLACE INTO announcement VALUES (?, ?, 0)", (self.vm, tx.index))
        subject = operations.part_of(self.vm, "announcement")
        operation = operations.start(
            tx,
            kind="address.announce",
            resource="address",
            subject_id=subject,
            name=row.name,
            node=row.node,
            generation=tx.index,
        )
        return OperationStarted(self.vm, operation, row.node, nodes.unreachable_name(tx, row.node))


@action(
    "POST /v1/vms/{vm}/arp-flush/report",
    permission="network.report",
    summary="Report that the addresses of a VM were announced",
    audit="report the announcement of VM {vm}",
    response=dict[str, str],
    levels=(2,),
)
class ReportAnnouncement(Command, frozen=True, kw_only=True):
    """Ends the operation."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    requested: Annotated[int, field("Log index of the request.", ge=0)]
    problem: Annotated[str, field("Why it has failed.", max_length=500)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if tx.one("SELECT 1 FROM vm WHERE id = ? AND node = ?", (self.vm, self.node)):
            tx.execute("UPDATE announcement SET done = max(done, ?) WHERE vm = ?", (self.requested, self.vm))
            subject, code = operations.part_of(self.vm, "announcement"), "netlink" if self.problem else ""
            operations.finish(tx, subject, self.requested, code=code, problem=self.problem)
        return {"vm": self.vm}
