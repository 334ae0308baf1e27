"""A billing system reaches customers and their VMs, and nothing else."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from girginosvm.core.access import Actor, Role, is_allowed
from girginosvm.core.action import Command
from girginosvm.core.clock import SystemClock, SystemRandomSource
from girginosvm.core.errors import Forbidden, NotFound, Problem
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.daemon.api.executor import Executor
from girginosvm.daemon.secrets import Keyring
from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.access.customer.billing import is_open_to_billing
from girginosvm.features.access.customer.commands import RemoveCustomer
from girginosvm.features.access.customer.project_commands import ChangeProject, RemoveProject
from girginosvm.features.access.customer.queries import ListProjects, ShowProject
from girginosvm.features.access.quota.commands import SetQuota
from girginosvm.features.access.quota.queries import ListQuotas, ShowQuota
from girginosvm.features.cluster.operation.queries import ListOperations, ShowOperation
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.suspension.commands import SuspendVm
from girginosvm.features.tenants.usage.queries import ListUsage, ListUsageIntervals, ShowTraffic
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.queries import ListVms, ShowVm
from girginosvm.http.backend import Caller
from girginosvm.http.credentials import _as_viewer
from girginosvm.state.reader import ReaderPool
from tests.support.customer_cluster import CustomerCluster
from tests.support.feature_engine import ADMIN

BILLING = Actor("token", "t1", "invoices", Role.BILLING)
# The paths that begin with one of these are open as a whole. Of the others, only these routes are.
OPEN_PATHS = ("/v1/customers", "/v1/projects", "/v1/quota", "/v1/usage", "/v1/auth/")
OPEN_ROUTES = {
    *("GET /v1/vms", "POST /v1/vms", "GET /v1/vms/{vm}", "DELETE /v1/vms/{vm}"),
    *(f"POST /v1/vms/{{vm}}/{verb}" for verb in ("start", "stop", "reboot", "suspend", "unsuspend", "settings")),
    *("POST /v1/vms/{vm}/disks/resize", "GET /v1/operations/{operation}", "GET /v1/health"),
    *("GET /v1/images", "GET /v1/images/{image}", "GET /v1/plans", "POST /v1/vms/{vm}/password"),
    "GET /v1/vms/{vm}/availability",
    "GET /v1/access/own",  # its own roles in projects
    *("GET /v1/vms/{vm}/traffic", "GET /v1/traffic-volumes", "GET /v1/offers"),
    *(f"{method} /v1/vms/{{vm}}/order" for method in ("GET", "POST", "DELETE")),
    *("GET /v1/portal/default-quota", "GET /v1/port-offers", "GET /v1/distributions"),
}


@pytest.fixture
async def executor(cluster: CustomerCluster) -> AsyncIterator[Executor]:
    async def propose(command: bytes) -> bytes:
        return cluster.engine.append(command)

    readers, source = ReaderPool(cluster.engine.path, cluster.engine.machine.later_tables), SystemRandomSource()
    keyring = Keyring(bytes(32), random_source=source)
    yield Executor(
        REGISTRY, readers, propose, keyring=keyring, hash_password=str, clock=SystemClock(), random_source=source
    )
    readers.close()


def test_routes_of_the_role_are_the_listed_ones() -> None:
    allowed = [
        kind.action
        for kind in REGISTRY.actions
        if is_allowed(Role.BILLING, kind.action.permission) and is_open_to_billing(kind)
    ]
    assert {f"{a.method} {a.path}" for a in allowed if not a.path.startswith(OPEN_PATHS)} == OPEN_ROUTES


async def test_reads_show_only_vms_of_customers_and_own_operations(
    cluster: CustomerCluster, executor: Executor
) -> None:
    cluster.add_vm("web")
    others = cluster.run(cluster.creation("dns", "default"))["operation"]
    own = (await executor.execute(SuspendVm(vm="web"), BILLING)).value["operation"]
    assert [vm.name for vm in (await executor.query(ListVms(foreign=True), BILLING)).value.items] == ["web"]
    assert (await executor.query(ShowOperation(operation=own), BILLING)).value.id == own
    for usage in (ListUsage(), ListUsageIntervals()):
        assert {row.name for row in (await executor.query(usage, BILLING)).value.items} == {"web"}
    for query in (ShowVm(vm="dns"), ShowTraffic(vm="dns"), ShowOperation(operation=others)):
        with pytest.raises(NotFound):
            await executor.query(query, BILLING)
    with pytest.raises(Forbidden):
        await executor.query(ListOperations(), BILLING)


@pytest.mark.parametrize("cluster", [REGISTRY.level], indirect=True)
async def test_role_learns_nothing_of_the_operators_projects_and_vms(
    cluster: CustomerCluster, executor: Executor
) -> None:
    cluster.add_vm("web", "secret", external_id="7")
    own = cluster.add_vm("web")
    cluster.run(SetQuota(project=cluster.id("project", "secret"), vms=5))
    for query in (ListProjects(), ListQuotas()):
        assert "secret" in str((await executor.query(query, ADMIN)).value)
        assert "secret" not in str((await executor.query(query, BILLING)).value)
    for shown in (ShowProject(project="secret"), ShowQuota(project="secret"), ListUsage(project="secret")):
        with pytest.raises(NotFound):
            await executor.query(shown, BILLING)
    assert (await executor.execute(SuspendVm(vm="web"), BILLING)).value["vm"] == own
    cluster.add_vm("web", "beta")
    for command, code in (
        (SuspendVm(vm="web"), "vm-ambiguous"),
        (cluster.creation("new", external_id="7"), "external-id-taken"),
    ):
        with pytest.raises(Problem) as caught:
            await executor.execute(command, BILLING)
        assert (caught.value.code, "secret" in str(caught.value.body())) == (code, False)


def test_commands_reach_nothing_of_the_operator_when_they_are_applied(cluster: CustomerCluster) -> None:
    vm, internal = cluster.add_vm("web"), cluster.add_vm("dns", "internal")
    project = cluster.id("project", "internal")
    cluster.expect_refusal("vm-missing", DestroyVm(vm=internal, force=True), actor=BILLING)
    for command in (
        ChangeProject(project=project, customer=cluster.acme),
        RemoveProject(project=project),
        ChangeVm(vm=vm, project="internal"),
        SetQuota(project=project, vms=0),
        *(cluster.creation("new", name) for name in ("internal", "unknown", "", "ACME")),
    ):
        cluster.expect_refusal("permission-missing", command, actor=BILLING)
    cluster.run(cluster.creation("new"), actor=BILLING)


def test_node_without_a_leader_does_not_make_billing_a_viewer() -> None:
    assert _as_viewer(Caller(actor=BILLING, is_isolated=True), "node.read").actor == BILLING


def test_token_of_the_role_needs_level_3() -> None:
    """Nodes of earlier releases could not decode its requests."""
    with pytest.raises(Problem) as caught:
        encode_for_level(RecordToken(name="invoices", role="billing", token_hash="0" * 64), 2)
    assert caught.value.code == "level-low"


@pytest.mark.parametrize("kind", [ListUsage, ListUsageIntervals])
async def test_usage_of_a_deleted_customer_is_read_by_its_id(
    cluster: CustomerCluster, executor: Executor, kind: type[ListUsage]
) -> None:
    gone, idle = cluster.add_customer("gone", external_id="7"), cluster.add_customer("idle")
    vm = cluster.add_vm("web", "gone")
    cluster.run(ChangeVm(vm=vm, project="acme"))
    for customer in (gone, idle):
        cluster.run(RemoveCustomer(customer=customer))
    for actor, text in ((ADMIN, gone), (BILLING, gone.upper())):
        rows = (await executor.query(kind(customer=text), actor)).value.items
        assert {(row.name, row.customer_id) for row in rows} == {("web", gone)}
    for text in ("gone", "external:7", idle):
        with pytest.raises(NotFound) as caught:
            await executor.query(kind(customer=text), BILLING)
        assert (caught.value.code, "customer_id" in caught.value.hint) == ("customer-missing", True)


async def test_order_for_a_wrong_project_names_it_and_reveals_nothing(
    cluster: CustomerCluster, executor: Executor
) -> None:
    vm = cluster.add_vm("web")
    cluster.add_vm("dns", "internal")

    async def refusal(command: Command) -> str:
        with pytest.raises(Forbidden) as caught:
            await executor.execute(command, BILLING)
        assert [error.pointer for error in caught.value.field_errors] == ["/project"]
        return str(caught.value.body())

    existing, mistyped = [await refusal(cluster.creation("new", name)) for name in ("internal", "acmee")]
    assert ("acmee" in mistyped, existing.replace("internal", "acmee")) == (True, mistyped)
    assert "the request names none" in await refusal(cluster.creation("new", "default"))
    assert "internal" not in await refusal(ChangeVm(vm=vm, project=cluster.id("project", "internal")))
