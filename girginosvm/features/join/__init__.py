"""Admits a node to the cluster, and takes over its VMs with all that other features have of them."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.join import admission, commands

MANIFEST: Final = Feature(
    name="join",
    actions=(admission.AdmitMember, commands.JoinVm),
    event_messages={
        "membership.admitted": "node {name} was admitted to the cluster",
        "membership.admitted.brings": "node {name} was admitted to the cluster, with {what}",
        "vm.brought": "VM {name} joined the cluster with its node",
        "vm.brought.partly": "VM {name} joined the cluster with its node, but this data was too large: {tables}",
    },
)
