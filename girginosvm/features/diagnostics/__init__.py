"""Diagnostics: the quorum of the cluster, and the checks of `doctor`."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.core.texts.messages import register_messages
from girginosvm.features.diagnostics import messages, requests, responses

# A result can be a part of another message, such as an alert.
register_messages("check", messages.MESSAGES)
register_messages("advice", messages.ADVICE)

MANIFEST: Final = Feature(
    name="diagnostics",
    actions=(requests.ShowQuorum, requests.ShowDoctor),
    schema_names={responses.ManualStep: "ByHand"},
)
