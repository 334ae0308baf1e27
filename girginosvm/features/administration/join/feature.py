"""The manifest of the feature ``join``."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.administration.join import admission, commands, returning_settings

MANIFEST: Final = Feature(
    name="join",
    actions=(admission.AdmitMember, commands.JoinVm, returning_settings.ReturnSettings),
    event_messages={
        "membership.admitted": "node {name} was admitted to the cluster",
        "membership.admitted.brings": "node {name} was admitted to the cluster, with {what}",
        "vm.brought": "VM {name} joined the cluster with its node",
        "vm.brought.partly": "VM {name} joined the cluster with its node, but this data was too large: {tables}",
        "network.replaced": "network {name} of the backup was deleted, since the VMs of node {node} use another one",
        "pool.replaced": "storage pool {name} of the backup was removed, since the VMs of node {node} use another one",
        "group.brought": "security group {name} joined the cluster with node {node}",
        "group.differs": "node {node} had other rules in security group {name}; those of the backup apply",
    },
)
