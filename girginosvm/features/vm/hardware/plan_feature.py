"""Plans: named sizes of VMs."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.vm.hardware import plan_commands, plan_queries, plan_schema

MANIFEST: Final = Feature(
    name="plan",
    resolvers={"plan": plan_queries.find_id},
    object_names={"plan": "SELECT name AS id, name FROM plan"},
    actions=(plan_queries.ListPlans, plan_commands.AddPlan, plan_commands.ChangePlan, plan_commands.RemovePlan),
    schema=plan_schema.CHANGES,
    admin_permissions=("plan.change",),
    event_messages={
        "plan.added": "plan {name} was added",
        "plan.changed": "plan {name} was changed: {what}",
        "plan.removed": "plan {name} was deleted",
    },
)
