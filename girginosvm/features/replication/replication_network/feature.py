"""The manifest of the feature ``replication_network``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.replication.replication_network import commands, migration_network, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    # only the agent needs it
    from girginosvm.features.replication.replication_network.reconciler import ReplicationAddressReconciler

    return (ReplicationAddressReconciler(context),)


MANIFEST: Final = Feature(
    name="replication_network",
    actions=(commands.ReportReplicationAddress, migration_network.SetMigrationNetwork),
    schema=schema.CHANGES,
    holdings=(
        Holding("migration_network", node=Delete(), restore=Keep(), same_name=migration_network.follow_name),
        Holding("replication_address", node=Delete(), restore=Keep()),
        Holding(
            "replica_address", vm=Keep(), node=Keep(), backup=LEFT_OUT, customer_change=Keep()
        ),  # deleted with its copy
    ),
    reconcilers=_reconcilers,
    event_messages={
        "node.migration-network.cluster": "VMs now leave node {name} over the cluster network",
        "node.migration-network.replication": (
            "VMs now leave node {name} over the replication network, if it reaches their target"
        ),
        "node.migration-network.default": "VMs now leave node {name} over its default network",
        "node.replication-address": "node {name} has the address {address} for replicated disks",
        "node.replication-address.none": "node {name} no longer has a separate address for replicated disks",
    },
)
