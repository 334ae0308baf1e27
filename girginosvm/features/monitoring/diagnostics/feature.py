"""The manifest of the feature ``diagnostics``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.core.texts.messages import register_messages
from girginosvm.features.monitoring.diagnostics import messages, requests, responses, support_bundle

# A result can be a part of another message, such as an alert.
register_messages("check", messages.MESSAGES)
register_messages("advice", messages.ADVICE)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.monitoring.diagnostics import handlers  # only the agent needs them

    return handlers.HANDLERS


MANIFEST: Final = Feature(
    name="diagnostics",
    actions=(requests.ShowQuorum, requests.ListLocalVms, requests.ShowDoctor, support_bundle.DownloadSupportBundle),
    admin_permissions=("diagnostics.collect",),
    handlers=_handlers,
    schema_names={responses.ManualStep: "ByHand"},
)
