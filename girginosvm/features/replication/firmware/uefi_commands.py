"""The command with which a node reports the UEFI variables of a VM."""

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import PreconditionFailed
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.firmware.uefi_service import forget_variables
from girginosvm.state.tx import Tx

# The longest text of variables that fits into a command. Encryption makes it a third longer.
MAX_VARIABLES_LENGTH: Final = 180_000


@action(
    "POST /v1/vms/{vm}/uefi-variables/report",
    permission="vm.report",
    summary="Report the UEFI variables of a VM",
    audit="report the UEFI variables of VM {vm}",
    response=dict[str, str],
    levels=(3,),
)
class ReportUefiVariables(Command, frozen=True, kw_only=True):
    """The node of a replicated or migrating VM sends this whenever the variables have changed."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    generation: Annotated[int, field("Generation of the VM on that node.", ge=0)]
    variables: Annotated[
        str, field("The variables: zlib, then Base64. Empty: it has none yet.", max_length=250_000, secret="seal")
    ] = ""
    digest: Annotated[str, field("Their SHA-256.", max_length=64)] = ""
    problem: Annotated[str, field("Why the node cannot send them. The earlier ones stay.", max_length=1000)] = ""
    forget: Annotated[bool, field("Delete them from the log, because no other node needs them.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if tx.value("SELECT generation FROM vm WHERE id = ? AND node = ?", (self.vm, self.node)) != self.generation:
            raise PreconditionFailed("generation-stale", phrase("VM {vm} has changed since", vm=self.vm))
        if self.forget:
            forget_variables(tx, self.vm)
        elif self.problem:
            tx.execute(
                "INSERT INTO vm_uefi VALUES (?, 0, '', ?, '') ON CONFLICT DO UPDATE SET problem = excluded.problem",
                (self.vm, self.problem),
            )
        else:
            tx.execute(
                "INSERT OR REPLACE INTO vm_uefi VALUES (?, ?, ?, '', ?)",
                (self.vm, self.generation, self.digest, self.variables),
            )
        return {"vm": self.vm}
