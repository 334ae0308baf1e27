"""The manifest of the feature ``start_order``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Call, Copy, Delete, Holding, Keep, Save
from girginosvm.core.registry import AfterCommand, Feature
from girginosvm.features.vm.start_order import commands, queries, schema, service


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.vm.start_order.reconciler import StartOrderReconciler  # only the agent needs it

    return (StartOrderReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.vm.start_order.readiness import check_guests  # only the agent needs it

    return {queries.CheckGuests: check_guests}


MANIFEST: Final = Feature(
    name="start_order",
    actions=(
        queries.ListStartOrder,
        queries.CheckGuests,
        commands.SetStartOrder,
        commands.RemoveStartOrder,
        commands.ReportStartWait,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "start_order",
            vm=Call(service.forget_vm),
            clone=Copy(store=service.copy_link),
            join=Copy(store=service.copy_link),
            backup=Save(service.SavedLink, service.restore_link),
            # VMs that change their customer together keep their order. ``after_command`` deletes the other links.
            customer_change=Keep(),
        ),
        Holding(
            "start_wait",
            vm=Delete(),
            node=Delete(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            move=Delete(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    after_command=AfterCommand("start_order_check", service.check_changed_vms),
    reconcilers=_reconcilers,
    starts_without_quorum=True,
    handlers=_handlers,
    event_messages={
        "vm.start-order-set": "VM {name} starts after VM {other} (ready: {ready}; time limit: {limit} s)",
        "vm.start-order-removed": "VM {name} no longer starts after VM {other}",
        "vm.start-order-ended.deleted": "VM {name} no longer starts after VM {other}, which was deleted",
        "vm.start-order-ended.customer": "VM {name} no longer starts after VM {other}: their customers differ now",
        "vm.start-order-timeout.start": "VM {name} timed out waiting for {others} to be ready, and starts anyway",
        "vm.start-order-timeout.reboot": "VM {name} timed out waiting for {others} to be ready, and reboots anyway",
        "vm.start-order-timeout.shutdown": "VM {name} timed out waiting for {others} to be off, and shuts down anyway",
    },
)
