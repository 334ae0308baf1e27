"""Failback: VMs return to the node that a failure has taken them away from."""

from typing import Final

from girginosvm.core.holdings import Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.failback import schema

MANIFEST: Final = Feature(
    name="failback",
    schema=schema.CHANGES,
    # These rows are deleted with the replicated disks.
    holdings=(Holding("failback_vm", vm=Keep()), Holding("former_node", vm=Keep(), node=Keep())),
    event_messages={
        "vm.failback-on": "VM {name} returns to its former node by itself after a failover",
        "vm.failback-off": "VM {name} stays on its new node after a failover",
    },
)
