"""VMs are given up only when a leader confirms that their node is unreachable. A missing connection proves nothing."""

from __future__ import annotations

from types import SimpleNamespace

import msgspec
import pytest

from girginosvm.core.errors import NoQuorum, NotFound, SafetyCheckFailed
from girginosvm.daemon.cluster.removal_preview import RemovalPreviewer
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.membership.requests import PreviewRemoval
from girginosvm.features.cluster.node.commands import ReportNode, ReportReachability
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.ha.failover.handlers import require_node_down
from girginosvm.features.vm.hardware.disks import AddDisk
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.cluster_status import FOLLOWER, ROWS, snapshot
from tests.support.feature_engine import ADMIN, NODE, Engine
from tests.support.node_records import FACTS, create_cluster, create_vm
from tests.support.replica_records import run_vm
from tests.support.shared_pools import add_shared_pool, report_shared_pool

OTHER = "01890000-0000-7000-8000-000000000002"
THIRD = "01890000-0000-7000-8000-000000000003"
LOST = RemoveMember(member=OTHER, lost=True)


@pytest.fixture
def cluster_of_two(engine: Engine) -> Engine:
    """A cluster with a running VM on a second member."""
    create_cluster(engine, OTHER)
    for n, member in ((2, OTHER), (3, THIRD)):
        endpoints = {"address": f"192.0.2.{n}:1995", "api": f"192.0.2.{n}:1996"}
        engine.run(ReportMember(member=member, name=f"n{n}", **endpoints), node=member)
    vm = create_vm(engine, "b", node=OTHER)["vm"]
    engine.run(ReportVm(vm=vm, node=OTHER, state="running", observed_generation=1), node=OTHER)
    return engine


def create_previewer(read, get_status):  # type: ignore[no-untyped-def]
    context = SimpleNamespace(read=read)
    return RemovalPreviewer(query_database=read, get_snapshot=get_status, get_context=lambda: context)


async def check_removal(engine: Engine, *, cut_off: bool) -> None:
    async def read(fetch):  # type: ignore[no-untyped-def]
        return fetch(engine.reader)

    async def is_isolated() -> bool:
        return cut_off

    await require_node_down(SimpleNamespace(read=read, is_isolated=is_isolated), LOST, ADMIN)


async def test_node_is_not_reported_reachable_without_a_leader(cluster_of_two: Engine) -> None:
    with pytest.raises(SafetyCheckFailed, match="it is online and has 1 VM"):
        await check_removal(cluster_of_two, cut_off=False)
    with pytest.raises(NoQuorum, match="has no leader that could check") as caught:
        await check_removal(cluster_of_two, cut_off=True)
    assert "girginosvm status --quorum" in (caught.value.hint or "")


async def test_unreachable_node_can_be_declared_lost(cluster_of_two: Engine) -> None:
    with pytest.raises(SafetyCheckFailed, match="it is online and has 1 VM"):
        await check_removal(cluster_of_two, cut_off=False)
    cluster_of_two.run(ReportReachability(node=OTHER, away=True))
    await check_removal(cluster_of_two, cut_off=False)  # and now nothing stands against it


@pytest.mark.parametrize(("age_ms", "code"), [(60, "node-answers"), (9_000, "no-leader"), (None, "no-leader")])
async def test_dry_run_gives_the_same_result(cluster_of_two: Engine, age_ms: int | None, code: str) -> None:
    async def read(fetch):  # type: ignore[no-untyped-def]
        return fetch(cluster_of_two.reader)

    async def get_status():  # type: ignore[no-untyped-def]
        rows = (*ROWS, msgspec.structs.replace(ROWS[1], id=OTHER))
        return snapshot(msgspec.structs.replace(FOLLOWER, leader_silent_ms=age_ms), rows=rows)

    preview = await create_previewer(read, get_status).preview_removal(PreviewRemoval(member=OTHER, lost=True))
    assert f"({code})" in preview.refused
    assert [(one.name, one.state, one.heard) for one in preview.machines] == [("b", "running", age_ms == 60)]


async def test_preview_of_unknown_member_is_not_found(cluster_of_two: Engine) -> None:
    async def read(fetch):  # type: ignore[no-untyped-def]
        return fetch(cluster_of_two.reader)

    async def get_status():  # type: ignore[no-untyped-def]
        return snapshot(FOLLOWER)

    with pytest.raises(NotFound, match="node ghost is not a member"):
        await create_previewer(read, get_status).preview_removal(PreviewRemoval(member="ghost"))


async def test_host_left_out_by_recovery_is_shown_by_name(cluster_of_two: Engine) -> None:
    async def read(fetch):  # type: ignore[no-untyped-def]
        return fetch(cluster_of_two.reader)

    async def get_status():  # type: ignore[no-untyped-def]
        return snapshot(FOLLOWER, rows=())

    cluster_of_two.run(ReportNode(node=OTHER, name="h2", facts=FACTS), node=OTHER)

    preview = await create_previewer(read, get_status).preview_removal(PreviewRemoval(member=OTHER))
    assert (preview.name, [one.heard for one in preview.machines]) == ("h2", [False])
    assert node_name(cluster_of_two.reader, THIRD) == THIRD


async def test_preview_names_the_vms_that_shared_pools_would_save(cluster_of_two: Engine) -> None:
    async def read(fetch):  # type: ignore[no-untyped-def]
        return fetch(cluster_of_two.reader)

    async def get_status():  # type: ignore[no-untyped-def]
        return snapshot(FOLLOWER, rows=(msgspec.structs.replace(ROWS[1], id=OTHER, name="n2"),))

    previewer = create_previewer(read, get_status)
    request, pool = PreviewRemoval(member=OTHER, lost=True), add_shared_pool(cluster_of_two)
    cluster_of_two.run(AddDisk(vm=run_vm(cluster_of_two, "mixed", node=OTHER), pool=pool, size_gb=1))
    assert (await previewer.preview_removal(request)).warning == ""
    shop = run_vm(cluster_of_two, "shop", node=OTHER, pool=pool)
    preview = await previewer.preview_removal(request)
    assert preview.recoverable == ["shop"]
    assert (
        "other nodes: shop. They stay off; to have them started, first run: girginosvm node recover n2."
        in preview.warning
    )
    report_shared_pool(cluster_of_two, pool, NODE)
    cluster_of_two.run(CreateReplicas(vm=shop, target=NODE, secret="secret"))
    preview = await previewer.preview_removal(request)
    assert (preview.recoverable, preview.warning, "(vm-has-copy)" in preview.refused) == ([], "", True)
