"""The processors and machine types that nodes offer, and those that VMs need."""

from typing import Any, Final

from girginosvm.core.holdings import BY_COMMAND, Copy, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.cluster.processor import commands, queries, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.cluster.processor.reconciler import ProcessorReconciler  # only the agent needs it

    return (ProcessorReconciler(context),)


MANIFEST: Final = Feature(
    name="processor",
    actions=(
        queries.ListCpuModels,
        queries.ShowDefaultCpuModel,
        queries.ShowNodeProcessor,
        commands.SetDefaultCpuModel,
        commands.ResetDefaultCpuModel,
        commands.ReportProcessor,
        commands.IgnoreCpuFeatures,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("node_processor", node=Delete()),
        Holding(
            "vm_processor",
            vm=Delete(),
            clone=Copy(reset={"observed": ""}),
            join=Copy(reset={"observed": ""}),
            backup=BY_COMMAND,
            customer_change=Keep(),
        ),
    ),
    reconcilers=_reconcilers,
    admin_permissions=("processor.override",),
    event_messages={
        "processor.default-set": "the CPU model of new VMs was set to {model}",
        "processor.features-lost": "the processor of node {name} no longer has these features: {features}",
        "processor.features-ignored": "guests may move to nodes that lack these CPU features: {features}",
        "processor.features-compared": "guests move only to nodes that have all their CPU features again",
        "vm.cpu-features-ignored": (
            "VM {name} moves to node {node}, although that node lacks these CPU features: {features}"
        ),
    },
)
