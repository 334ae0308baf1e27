"""The drills of replicated VMs that are under way, and what the past ones have proved."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.ha.drill import proof_schema, proof_service
from girginosvm.features.vm.schedule.attached_actions import ATTACHED, AttachedAction

ATTACHED["drill"] = AttachedAction(proof_service.require_prepared, proof_service.begin_scheduled_drill)

MANIFEST: Final = Feature(
    name="proof",
    schema=proof_schema.CHANGES,
    holdings=(
        # The node of the VM ends a drill that has lost its other node.
        Holding(
            "drill_run",
            vm=Delete(),
            node=Keep(),
            move=Keep(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        Holding("drill_result", vm=Delete(), clone=LEFT_OUT, join=LEFT_OUT, backup=LEFT_OUT, customer_change=Keep()),
    ),
    event_messages={
        "vm.drill-asked": "a drill of VM {name} was requested",
        "vm.drill-passed": "VM {name} has passed the drill {depth}",
        "vm.drill-failed": "VM {name} has failed the drill {depth}: {why}",
        "vm.drill-skipped": "the drill {depth} of VM {name} has ended without a result: {why}",
    },
)
