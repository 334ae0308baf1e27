"""Ports of all nodes that lead to VMs in VPCs and NAT networks. The reconciler of networks sets them up."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Copy, Delete, Holding, Save
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.ipam import (
    port_forward_commands,
    port_forward_queries,
    port_forward_schema,
)
from girginosvm.features.network.ipam.port_forward_ports import SavedForward, SavedRange, store_imported, store_saved

_FOR_ADMINS: Final = phrase("it lacks its port forwards, which only an administrator can restore")

MANIFEST: Final = Feature(
    name="port_forward",
    resolvers={"forward": port_forward_queries.find_id},
    object_names={"forward": port_forward_queries.NAMES},
    actions=(
        port_forward_queries.ListForwards,
        port_forward_queries.ShowForward,
        port_forward_commands.AddForward,
        port_forward_commands.ChangeForward,
        port_forward_commands.RemoveForward,
    ),
    schema=port_forward_schema.CHANGES,
    holdings=(
        Holding(
            "port_forward",
            vm=Delete(),
            clone=LEFT_OUT,
            join=Copy(store=store_imported),
            backup=Save(SavedForward, store_saved, for_admins=_FOR_ADMINS),
            customer_change=Delete(),
        ),
        Holding(
            "port_forward_range",
            vm=Delete(),
            clone=LEFT_OUT,
            join=Copy(store=store_imported),
            backup=Save(SavedRange, store_saved, for_admins=_FOR_ADMINS),
            customer_change=Delete(),
        ),
    ),
    # A forward opens a port on every host.
    admin_permissions=("forward.change",),
    event_messages={
        "vm.forward-added": "the port forward {forward} was added: it leads to {vm_port} on VM {name}",
        "vm.forward-changed": "the port forward {former} was changed: {forward} leads to {vm_port} on VM {name}",
        "vm.forward-removed": "the port forward {forward} to VM {name} was removed",
        "vm.forward-dropped": "VM {name} has lost the port forward {forward}, which is in use in this cluster",
    },
)
