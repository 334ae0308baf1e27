"""Plans: named sizes of VMs."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.vm_plan import commands, queries, schema

MANIFEST: Final = Feature(
    name="plan",
    resolvers={"plan": queries.find_id},
    object_names={"plan": "SELECT name AS id, name FROM plan"},
    actions=(queries.ListPlans, commands.AddPlan, commands.ChangePlan, commands.RemovePlan),
    schema=schema.CHANGES,
    admin_permissions=("plan.change",),
    event_messages={
        "plan.added": "plan {name} was added",
        "plan.changed": "plan {name} was changed: {what}",
        "plan.removed": "plan {name} was deleted",
    },
)
