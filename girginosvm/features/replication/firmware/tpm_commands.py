"""The command with which a node reports the state of a VM's TPM."""

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import PreconditionFailed
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.firmware.tpm_service import forget_tpm
from girginosvm.state.tx import Tx

# The longest text of a state that fits into a command. Encryption makes it a third longer.
MAX_STATE_LENGTH: Final = 180_000


@action(
    "POST /v1/vms/{vm}/tpm/report",
    permission="vm.report",
    summary="Report the state of the TPM of a VM",
    audit="report the TPM of VM {vm}",
    response=dict[str, str],
    levels=(3,),
)
class ReportTpm(Command, frozen=True, kw_only=True):
    """The node of a replicated VM sends this whenever the state has changed."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    generation: Annotated[int, field("Generation of the VM on that node.", ge=0)]
    state: Annotated[
        str, field("The state: zlib, then Base64. Empty: it has none yet.", max_length=250_000, secret="seal")
    ] = ""
    digest: Annotated[str, field("Its SHA-256.", max_length=64)] = ""
    problem: Annotated[str, field("Why the node cannot send it. The earlier one stays.", max_length=1000)] = ""
    forget: Annotated[bool, field("Delete it from the log, because no other node needs it.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if tx.value("SELECT generation FROM vm WHERE id = ? AND node = ?", (self.vm, self.node)) != self.generation:
            raise PreconditionFailed("generation-stale", phrase("VM {vm} has changed since", vm=self.vm))
        if self.forget:
            forget_tpm(tx, self.vm)
        elif self.problem:
            tx.execute(
                "INSERT INTO vm_tpm VALUES (?, '', 0, '', ?, '') ON CONFLICT DO UPDATE SET problem = excluded.problem",
                (self.vm, self.problem),
            )
        else:
            tx.execute(
                "INSERT OR REPLACE INTO vm_tpm VALUES (?, ?, ?, ?, '', ?)",
                (self.vm, self.node, self.generation, self.digest, self.state),
            )
        return {"vm": self.vm}
