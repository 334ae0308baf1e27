"""The manifest of the feature ``placement_rule``."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import AfterCommand, Feature
from girginosvm.features.vm.placement_rule import commands, queries, records, schema, selection

MANIFEST: Final = Feature(
    name="placement_rule",
    resolvers={records.RESOURCE: records.resolve},
    object_names={records.RESOURCE: "SELECT id, name FROM placement_rule"},
    actions=(
        queries.ListPlacementRules,
        queries.ShowPlacementRule,
        commands.CreatePlacementRule,
        commands.ChangePlacementRule,
        commands.DeletePlacementRule,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("placement_node", node=Delete(), restore=Keep(), same_name=records.follow_name),
        # ``after_command`` writes these rows for each VM that appears, in whatever way.
        Holding(
            "placement_member", vm=Delete(), clone=LEFT_OUT, join=LEFT_OUT, backup=LEFT_OUT, customer_change=Keep()
        ),
    ),
    after_command=AfterCommand("placement_check", selection.select_changed_vms),
    event_messages={
        "placement-rule.created": "placement rule {name} was created",
        "placement-rule.changed": "placement rule {name} was changed",
        "placement-rule.deleted": "placement rule {name} was deleted",
        "vm.against-rule": "VM {name} is started although a hard placement rule does not allow it on its node",
    },
)
