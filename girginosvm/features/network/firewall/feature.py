"""The manifest of the feature ``firewall``."""

from typing import Any, Final

from msgspec import Struct

from girginosvm.core.holdings import BY_COMMAND, LEFT_OUT, Call, Copy, Delete, Holding, Keep, Save
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.firewall import api_access, commands, enforcement, groups, queries, schema, service


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.network.firewall.reconciler import FirewallReconciler  # only the agent needs it

    return (FirewallReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.network.firewall.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="firewall",
    resolvers={"group": groups.find_id},
    object_names={"group": "SELECT id, name FROM security_group"},
    actions=(
        queries.ShowFirewall,
        queries.ShowObservedFirewall,
        queries.CheckPacket,
        commands.SetFirewall,
        commands.SetPreset,
        commands.ApplyFirewall,
        commands.ConfirmFirewall,
        commands.ReportFirewalls,
        groups.ListGroups,
        groups.ShowGroup,
        groups.SetGroup,
        groups.RemoveGroup,
        enforcement.EnforceGroup,
        enforcement.ReleaseGroup,
        api_access.ListApiAccess,
        api_access.AllowApiAccess,
        api_access.DenyApiAccess,
    ),
    schema=schema.CHANGES,
    admin_permissions=("firewall.enforce", "firewall.expose"),
    holdings=(
        Holding(
            "firewall",
            vm=Delete(),
            clone=Copy(store=service.store_copy),
            join=BY_COMMAND,
            backup=BY_COMMAND,
            customer_change=Call(service.reset_for_next_customer),
        ),
        Holding(
            "firewall_found",
            vm=Delete(),
            node=Keep(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            move=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        Holding(
            "connection_reset", vm=Delete(), clone=LEFT_OUT, join=LEFT_OUT, backup=LEFT_OUT, customer_change=Keep()
        ),
        Holding(
            "security_group_use", vm=Delete(), clone=LEFT_OUT, join=LEFT_OUT, backup=BY_COMMAND, customer_change=Keep()
        ),  # made from the firewall
        Holding("enforced_group", customer=Delete()),
        # An administrator allows it for one VM in one cluster.
        Holding(
            "api_access",
            vm=Delete(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            backup=Save(
                Struct,
                api_access.store_saved,
                for_admins=phrase("it lacks its access to the API, which only an administrator can restore"),
            ),
            customer_change=Delete(),
        ),
    ),
    handlers=_handlers,
    reconcilers=_reconcilers,
    starts_without_quorum=True,
    event_messages={
        "firewall.set-asked": "a reload of the firewall of VM {name} was requested",
        "vm.firewall-set": "the firewall of VM {name} was changed",
        "vm.firewall-confirmed": "the new firewall rules of VM {name} were confirmed",
        "vm.firewall-expired": "the new firewall rules of VM {name} were not confirmed; the earlier ones apply again",
        "vm.firewall-failed": "the firewall of VM {name} is not in force: {why}",
        "vm.api-allowed": "the guest of VM {name} can reach the API",
        "vm.api-denied": "the guest of VM {name} can no longer reach the API",
        "group.set": "the rules of security group {name} were set",
        "group.enforced": "security group {name} is enforced for customers",
        "group.released": "security group {name} is no longer enforced",
        "group.removed": "security group {name} was deleted",
    },
)
