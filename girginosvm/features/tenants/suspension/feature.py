"""The manifest of the feature ``suspension``."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Call, Copy, Delete, Holding, Save
from girginosvm.core.registry import AfterCommand, Feature
from girginosvm.features.tenants.suspension import commands, enforcement, schema

MANIFEST: Final = Feature(
    name="suspension",
    actions=(commands.SuspendVm, commands.UnsuspendVm, commands.SuspendCustomer, commands.UnsuspendCustomer),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "vm_suspension",
            vm=Delete(),
            clone=LEFT_OUT,
            join=Copy(store=enforcement.store_brought_row),
            backup=Save(enforcement.SavedSuspension, enforcement.store_saved, where="is_own"),
            customer_change=Call(enforcement.forget_reason),
        ),
    ),
    after_command=AfterCommand("suspension_check", enforcement.check_changed_vms),
    event_messages={
        "vm.suspended": "VM {name} was suspended",
        "vm.unsuspended": "the suspension of VM {name} was ended",
        "vm.resume-failed": "VM {name} could not be started after its suspension: {why}",
        "customer.suspended": "customer {name} was suspended",
        "customer.unsuspended": "the suspension of customer {name} was ended",
    },
)
