"""Records the start and the end of a script."""

from typing import Annotated

from girginosvm.core.action import AgentRequest, Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.state.tx import Tx

Name = Annotated[str, field("The script.", pattern=r"^[a-z0-9-]+$", max_length=64)]
ExitCode = Annotated[int, field("How it has ended; left out at its start.", ge=0, le=255)]


@action(
    "POST /v1/script-runs",
    permission="script.announce",
    summary="Announce that root runs a script on this node",
    response=dict[str, str],
)
class AnnounceScriptRun(AgentRequest, frozen=True, kw_only=True):
    """Sent by `doctor run-script`, before and after the script. It only writes an event: the API runs no scripts."""

    idempotent = True

    name: Name
    exit_code: ExitCode | None = None


@action(
    "POST /v1/script-runs/report",
    permission="script.report",
    summary="Record the start or the end of a script",
    audit="run script {name}",
    response=dict[str, str],
    levels=(3,),
)
class RecordScriptRun(Command, frozen=True, kw_only=True):
    """Sent by the node on which the script runs."""

    name: Name
    node_name: Annotated[str, field("Name of the node.", max_length=255)]
    exit_code: ExitCode | None = None

    def apply(self, tx: Tx) -> dict[str, str]:
        if self.exit_code is None:
            text = event_text("script.started", name=self.name, node=self.node_name)
            tx.event("script.started", "script", self.name, text)
        else:
            text = event_text("script.ended", name=self.name, node=self.node_name, exit_code=self.exit_code)
            tx.event("script.ended", "script", self.name, text)
        return {"name": self.name}
