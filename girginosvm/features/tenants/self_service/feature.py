"""What tenants do with the VMs of their customer: the routes, and the check of the owner when a command is applied."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import AfterCommand, Feature
from girginosvm.core.tenant_actions import TenantApi
from girginosvm.features.tenants.self_service import allowed_commands, errors, ownership, resolvers, schema
from girginosvm.features.tenants.self_service.routes import (
    backups,
    customer,
    firewall,
    forwards,
    guest,
    history,
    lifecycle,
    networks,
    snapshots,
    ssh_keys,
    vms,
)

_ROUTES: Final = (vms, guest, lifecycle, snapshots, backups, firewall, networks, forwards, ssh_keys, customer, history)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.tenants.self_service.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="self_service",
    tenant_api=TenantApi(
        actions=tuple(action for module in _ROUTES for action in module.ACTIONS),
        resolvers=resolvers.RESOLVERS,
        filter_error=errors.for_tenant,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "vm_owner",
            vm=Keep(),
            customer=Delete(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    before_command=allowed_commands.check,
    after_command=AfterCommand("vm_owner", ownership.date_new_owners),
    handlers=_handlers,
)
