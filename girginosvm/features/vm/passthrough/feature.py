"""The manifest of the feature ``passthrough``."""

from typing import Any, Final

from girginosvm.core.holdings import BY_COMMAND, LEFT_OUT, Block, Copy, Delete, Holding, Keep, Save
from girginosvm.core.registry import AfterCommand, Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.passthrough import arrivals, bookings, commands, mappings, queries, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.vm.passthrough.reconciler import HostDeviceReconciler  # only the agent needs it

    return (HostDeviceReconciler(context),)


MANIFEST: Final = Feature(
    name="passthrough",
    resolvers={"device-mapping": queries.find_id},
    object_names={"device-mapping": "SELECT name AS id, name FROM device_mapping"},
    actions=(
        queries.ListHostDevices,
        queries.ListDeviceMappings,
        mappings.CreateDeviceMapping,
        mappings.ChangeDeviceMapping,
        mappings.RemoveDeviceMapping,
        queries.ListVmDevices,
        commands.AddVmDevice,
        commands.RemoveVmDevice,
        commands.ReportHostDevices,
    ),
    schema=schema.CHANGES,
    admin_permissions=("passthrough.change",),
    holdings=(
        Holding("device_use", customer=Keep(), project=Keep()),  # its rows go with the devices of their VM
        Holding("host_device", node=Delete()),
        Holding(
            "device_mapping",
            network=Block(
                phrase("these device mappings use it"), "girginosvm node device mapping list", named_by="name"
            ),
        ),
        Holding(
            "vm_device",
            vm=Delete(),
            network=Keep(),  # its mapping keeps the network
            clone=BY_COMMAND,  # only those of its plan
            join=Copy(store=arrivals.store_brought_device),
            backup=Save(
                arrivals.SavedDevice,
                arrivals.restore_device,
                where="NOT from_plan",
                for_admins=phrase("its host devices were not restored: girginosvm vm device add"),
            ),
            customer_change=Keep(),
        ),
        Holding(
            "device_booking",
            vm=Delete(),
            node=Delete(),
            clone=LEFT_OUT,
            join=Copy(
                store=arrivals.store_brought_booking,
                where="node = (SELECT node FROM vm WHERE id = device_booking.vm)",
            ),
            move=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    after_command=AfterCommand("device_check", bookings.update_changed_vms),
    reconcilers=_reconcilers,
    event_messages={
        "device-mapping.created": "device mapping {name} was created for the devices {id}",
        "device-mapping.changed": "the devices of mapping {name} were changed",
        "device-mapping.removed": "device mapping {name} was deleted",
        "vm.host-device-added": "VM {name} got a host device {mapping}",
        "vm.host-device-removed": "a host device {mapping} was taken from VM {name}",
        "vm.host-device-lost": "the device {mapping} of VM {name} is no longer at {address} on node {node}",
    },
)
