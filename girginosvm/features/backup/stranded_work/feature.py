"""The manifest of the feature ``stranded_work``."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.backup.stranded_work import commands

MANIFEST: Final = Feature(
    name="stranded_work",
    actions=(commands.TakeOverBackupWork,),
    event_messages={
        "backup.work-taken-over": "node {node} continues the operation {operation}, because node {former} is silent",
    },
    reconcilers=commands.TAKEOVERS.reconcilers,
)
