"""The command that switches a safeguard on or off."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.safeguard.catalogue import SafeguardName
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.state.tx import Tx


@action(
    "PATCH /v1/safeguards/{safeguard}",
    cli="safeguard set",
    permission="safeguard.change",
    summary="Switch a stricter rule on or off",
    audit="switch the safeguard {safeguard}",
    response=dict[str, str],
    levels=(5,),
    examples=(
        "girginosvm cluster safeguard set join-level --enabled",
        "girginosvm cluster safeguard set join-level --no-enabled",
    ),
)
class SetSafeguard(Command, frozen=True, kw_only=True):
    """A safeguard applies to the whole cluster. The checklist has a line for each safeguard that is off."""

    safeguard: Annotated[SafeguardName, field("The safeguard, as `cluster safeguard list` names it.")]
    enabled: Annotated[bool | None, field("Whether the rule is enforced.")] = None

    def validate(self) -> None:
        """Raise Invalid if the request does not say what to do."""
        if self.enabled is None:
            detail = phrase("say whether the safeguard is switched on or off")
            hint = f"girginosvm cluster safeguard set {self.safeguard} --enabled"
            raise Invalid("body-invalid", detail, hint=hint, errors=(field_error("/enabled", detail),))

    def apply(self, tx: Tx) -> dict[str, str]:
        state = "on" if self.enabled else "off"
        was_on = is_safeguard_on(tx, self.safeguard)
        tx.execute("INSERT OR REPLACE INTO safeguard VALUES (?, ?)", (self.safeguard, int(bool(self.enabled))))
        if was_on != bool(self.enabled):
            tx.event(f"safeguard.{state}", "cluster", tx.node, event_text(f"safeguard.{state}", name=self.safeguard))
        return {"safeguard": self.safeguard, "state": state}
