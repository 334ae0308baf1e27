"""The command that chooses for which failure memory is reserved."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.replication.reserve.service import SCOPE_HELP, Scope, set_scope
from girginosvm.state.tx import Tx


@action(
    "POST /v1/ha/reserve",
    cli="ha reserve set",
    permission="ha.arm",
    summary="Choose how much memory the nodes reserve for failovers",
    audit="reserve memory for failovers: {scope}",
    response=dict[str, str],
    levels=(3,),
    positionals=("scope",),
    examples=("girginosvm ha reserve set domain",),
)
class SetReserve(Command, frozen=True, kw_only=True):
    """New, larger and migrating VMs cannot take this memory; a failover uses it. No VM is moved or stopped for it, so a
    node may lack a part of its reserve: `ha status --reserves` shows that."""

    scope: Annotated[Scope, field(SCOPE_HELP)]

    def apply(self, tx: Tx) -> dict[str, str]:
        set_scope(tx, self.scope)
        return {"scope": self.scope}
