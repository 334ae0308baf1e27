"""The events of `doctor run-script`. The command line runs the scripts, since a repair must not depend on the
services."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.administration.event import script_commands


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.administration.event.script_handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="script",
    actions=(script_commands.AnnounceScriptRun, script_commands.RecordScriptRun),
    handlers=_handlers,
    admin_permissions=("script",),
    event_messages={
        "script.started": "script {name} was started on {node}",
        "script.ended": "script {name} ended on {node} with exit code {exit_code}",
    },
)
