"""The query that shows what a new VM gets."""

from typing import Annotated

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.action import Query, action
from girginosvm.core.fields import field
from girginosvm.features.access.vm_defaults.records import VmDefaults, shown_defaults
from girginosvm.features.vm.defaults.resolver import Defaults
from girginosvm.state.reader import Reader


class NewVmDefaults(msgspec.Struct, frozen=True, kw_only=True):
    """What a request without a choice gets. ``pool`` and ``network`` are empty if the request has to name them.
    ``sources`` says where each value comes from: project, plan, cluster, network, or only-one. ``cluster`` has the
    defaults that are stored for the cluster; it is missing for users who have roles only in projects."""

    pool: str
    network: str
    firewall: str
    protect: bool
    sources: dict[str, str]
    cluster: VmDefaults | msgspec.UnsetType = msgspec.UNSET


@action(
    "GET /v1/vm-defaults",
    cli="vm defaults show",
    permission="vm.read",
    summary="Show the pool, network, firewall and protection that a new VM gets",
    response=NewVmDefaults,
    examples=("girginosvm vm defaults show", "girginosvm vm defaults show --project shop --plan small"),
)
class ShowVmDefaults(Query, frozen=True, kw_only=True):
    """A default of the project comes first, then one of the plan, then one of the cluster. If only one pool or network
    can be used, it is the default."""

    etag_rows = (("vm_default", "one"),)

    project: Annotated[str, field("Project that the VM will belong to.", max_length=63)] = "default"
    plan: Annotated[str, field("Plan of the VM.", resource="plan", max_length=63)] = ""
    network: Annotated[
        str, field("Network whose firewall to show; empty: the default.", resource="network", max_length=63)
    ] = ""

    def fetch(self, reader: Reader) -> NewVmDefaults:
        is_team = reader.role is Role.NONE
        defaults = Defaults(reader, self.project, self.plan, is_team=is_team)
        pool, network, protection = defaults.choose("pool"), defaults.choose("network"), defaults.protection()
        firewall = defaults.firewall(self.network or network.value)
        choices = {"pool": pool, "network": network, "firewall": firewall, "protect": protection}
        return NewVmDefaults(
            pool=reader.value("SELECT name FROM pool WHERE id = ?", (pool.value,)) or "",
            network=reader.value("SELECT name FROM network WHERE id = ?", (network.value,)) or "",
            firewall=firewall.value,
            protect=protection.value == "on",
            sources={name: choice.source for name, choice in choices.items() if choice.source},
            cluster=msgspec.UNSET if is_team else shown_defaults(reader, "cluster") or VmDefaults(),
        )
