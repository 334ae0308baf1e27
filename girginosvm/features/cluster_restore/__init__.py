"""What follows a restore of the center: the hosts bring their VMs back, and a user confirms the result."""

from typing import Final

from girginosvm.core.holdings import Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.cluster_restore import commands, schema

MANIFEST: Final = Feature(
    name="cluster_restore",
    actions=(commands.RestoreCluster,),
    schema=schema.CHANGES,
    holdings=(
        Holding("waiting_copy", vm=Keep(), node=Delete()),
        Holding("restore_note", restore=Delete()),
    ),
    event_messages={
        "cluster.restored": "the center was restored from the backup {backup} of {time}; VMs in it: {count}",
    },
)
