"""The manifest of the feature ``network``."""

from typing import Any, Final

from girginosvm.core.holdings import BY_COMMAND, LEFT_OUT, Block, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network import commands, expected_leases, queries, responses, schema, service, vpc


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.network.network.dhcp.reconciler import DhcpReconciler  # only the agent needs them
    from girginosvm.features.network.network.reconciler import NetworkReconciler

    return NetworkReconciler(context), DhcpReconciler(context)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.network.network.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="network",
    resolvers={"network": queries.find_id, "vpc": vpc.find_id},
    object_names={"network": "SELECT id, name FROM network", "vpc": "SELECT id, name FROM network WHERE kind = 'vpc'"},
    actions=(
        queries.ListNetworks,
        queries.ShowNetwork,
        queries.ListLeases,
        commands.AddNetwork,
        commands.ImportNetworks,
        commands.ChangeNetwork,
        vpc.CreateVpc,
        vpc.ListVpcs,
        vpc.RemoveVpc,
        commands.RemoveNetwork,
        commands.ReportNetwork,
    ),
    schema=schema.CHANGES,
    holdings=(
        # A host that joins again brings the networks that only it has along, under its new ID.
        Holding(
            "network",
            node=Delete(where="node = ?1 AND id NOT IN (SELECT network FROM vm_nic)", level=2),
            project=Block(phrase("it has these networks"), hint="girginosvm net list", named_by="name"),
            restore=Keep(),
        ),
        Holding("network_problem", node=Delete(), network=Delete()),
        Holding("released_address", network=Delete()),
        Holding("reservation", network=Delete()),
        # Leases go with their interface, which keeps the network from being deleted. Only those of
        # expected VMs have none.
        Holding(
            "lease",
            vm=Call(service.release),
            network=Call(expected_leases.delete_with_network, level=3),
            clone=BY_COMMAND,
            join=BY_COMMAND,
            restore=Keep(),
            backup=BY_COMMAND,
            customer_change=Keep(),
        ),
        Holding(
            "lease6",
            vm=Call(service.release),
            network=Keep(),
            clone=BY_COMMAND,
            join=BY_COMMAND,
            restore=Keep(),
            backup=BY_COMMAND,
            customer_change=Keep(),
        ),
        Holding("lease_history", vm=Keep(), project=Keep(), backup=LEFT_OUT, customer_change=Keep()),
    ),
    schema_names={responses.LeaseInfo: "Leased"},
    # A network changes how every host reaches others.
    admin_permissions=("network.create",),
    handlers=_handlers,
    reconcilers=_reconcilers,
    starts_without_quorum=True,
    event_messages={
        "network.added": "network {name} was created on bridge {bridge}",
        "network.changed": "network {name} was changed",
        "network.removed": "network {name} was deleted",
        "network.problem": "network {name} could not be set up on {node}: {why}",
    },
)
