"""The manifest of the feature ``node``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.cluster.node import commands, queries, schema, tags


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.cluster.node.reconciler import NodeReconciler  # only the agent needs it

    return (NodeReconciler(context, context.node_name),)


MANIFEST: Final = Feature(
    name="node",
    resolvers={"node": queries.find_id},
    object_names={"node": "SELECT id, name FROM node"},
    actions=(
        queries.ListNodes,
        queries.ShowNode,
        queries.ShowHealth,
        commands.ReportNode,
        commands.ReportRelease,
        commands.ConfirmNode,
        commands.CordonNode,
        commands.UncordonNode,
        commands.BeginMaintenance,
        commands.EndMaintenance,
        commands.SetFailureDomain,
        commands.SetNodeTags,
        commands.ReportReachability,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "report",
            vm=Delete(where="subject = 'vm ' || ?1"),
            node=Delete(),
            pool=Delete(where="subject = 'pool ' || ?1"),
            image=Delete(where="subject = 'image ' || ?1"),
            network=Delete(where="subject = 'network ' || ?1", level=3),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            move=Delete(where="subject = 'vm ' || ?1"),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        Holding("node_load", node=Delete(level=3)),
        Holding("node_cordon", node=Delete()),
        Holding("node_domain", node=Delete(), restore=Keep()),
        Holding("node_tag", node=Delete(), restore=Keep(), same_name=tags.follow_name),
        Holding("node_away", node=Delete()),
        Holding("node_return", node=Delete(), restore=Delete()),
        Holding("node_without_kvm", node=Delete()),
        Holding("node_drbd", node=Delete(), restore=Delete()),
        Holding("node_capability", node=Delete()),
        Holding("node_release", node=Keep()),  # goes with the member
    ),
    schema_names={commands.CordonState: "Cordoned", commands.MaintenanceState: "Maintained"},
    reconcilers=_reconcilers,
    event_messages={
        "node.added": "node {name} was added ({acceleration})",
        "node.away": "node {name} became unreachable",
        "node.back": "node {name} became reachable again",
        "node.kvm-lost": "node {name} lost KVM: it gets no VMs",
        "node.kvm-back": "node {name} no longer waits for KVM",
        "node.cordoned": "node {name} was cordoned: it gets no new VMs",
        "node.uncordoned": "node {name} was uncordoned",
        "node.maintenance-begun": "maintenance of node {name} started: it gets no new VMs",
        "node.maintenance-ended": "maintenance of node {name} ended",
        "node.located": "the failure domain of node {name} was set to {domain}",
        "node.located.none": "the failure domain of node {name} was removed",
        "node.tagged": "the tags of node {name} were set to {tags}",
        "node.tagged.none": "the tags of node {name} were removed",
        "node.release": (
            "node {name} changed from release {before} to {release}, which supports feature level {level}"
        ),
    },
)
