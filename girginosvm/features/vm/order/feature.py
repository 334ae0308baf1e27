"""The manifest of the feature ``order``."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Copy, Delete, Holding, Keep, Save
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.order import commands, locations, plan_commands, queries, schema, service

MANIFEST: Final = Feature(
    name="order",
    actions=(
        queries.ShowOrder,
        queries.ListOrders,
        commands.SetOrder,
        commands.RemoveOrder,
        plan_commands.SetPlanContents,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "vm_extra",
            vm=Delete(),
            clone=LEFT_OUT,  # an order is for one VM
            join=Copy(),
            backup=Save(
                service.Extras,
                service.store_extras,
                for_admins=phrase("what its order added to the plan was not restored: girginosvm vm order set"),
            ),
            customer_change=Keep(),  # the VM also keeps its plan, its addresses and its disks
        ),
        Holding(
            "vm_location",
            vm=Delete(),
            clone=Copy(),
            join=Copy(),
            backup=Save(locations.SavedLocation, lambda tx, vm, row: locations.store_location(tx, vm, row.location)),
            customer_change=Keep(),
        ),
    ),
    event_messages={"vm.order-changed": "the order of VM {name} was changed: {what}"},
)
