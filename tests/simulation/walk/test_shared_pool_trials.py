"""Shared pools are tried from every node before anything is stored, and each node then watches them."""

import pytest

from girginosvm.core.errors import HostError
from tests.simulation.walk.pool_requests import (
    ask,
    connections,
    create_pool,
    create_vm,
    recover,
    refusal,
    servers,
    shown,
)
from tests.simulation.walk.sequences import run_sequence, step
from tests.support.shared_pools import KEY

both_kinds = pytest.mark.parametrize("kind", ["ceph", "nfs"])
NEW_KEY = KEY.replace("FBg", "FBh")


async def assert_nothing_left(run):
    storage = run.world.storage
    assert ([pool.name for pool in run.cluster.list("ListPools")], await connections(run)) == (["default"], set())
    assert not storage.section("volumes")
    assert not any(storage.section("notes").values())
    with servers(run) as fake:
        assert not fake.blocked_until_s


@both_kinds
def test_pool_is_proved_marked_and_removed_without_a_trace(kind):
    async def sequence(run):
        await create_pool(run, kind)
        pool = shown(run, kind)
        assert (pool.health, pool.reached_by, pool.shared.fence) == ("ok", ["h1", "h2", "h3"], "proved")
        assert await connections(run) == {pool.path}
        assert not any(KEY.encode() in b"".join(entry.commands) for entry in run.cluster.engine.log)
        other_way = {"ceph_monitors": "localhost"} if kind == "ceph" else {"nfs": "localhost:/export/"}
        assert (await refusal(create_pool(run, kind, name="again", **other_way))).code == "pool-exists"
        await step(run, "RemovePool", pool=kind)
        await assert_nothing_left(run)

    run_sequence(sequence, node_count=3)


def test_failed_creation_names_the_nodes_and_the_cause_and_changes_nothing():
    async def sequence(run):
        for kind, fault, value, code, cause in (
            ("ceph", "key", NEW_KEY, "pool-access-denied", "on h1, h2: rbd:ceph: Permission denied"),
            ("ceph", "denied", ["fence"], "pool-access-denied", "on h1, h2: "),
            ("nfs", "missing", ["/export"], "pool-unsuitable", "No such file"),
            ("ceph", "ignores_fences", True, "pool-fence-failed", "h1 could still write after h2"),
            ("nfs", "ignores_fences", True, "pool-fence-failed", "h2 could open a disk that h1"),
        ):
            with servers(run) as fake:
                before = getattr(fake, fault)
                setattr(fake, fault, value)
            problem = await refusal(create_pool(run, kind))
            assert (problem.code, cause in problem.detail) == (code, True), problem.detail
            await assert_nothing_left(run)
            with servers(run) as fake:
                setattr(fake, fault, before)
        await run.do("cut_storage", node="h2", seconds=0)
        assert "its test on h2: " in (await refusal(create_pool(run, "ceph"))).detail
        await assert_nothing_left(run)
        assert (await refusal(ask(run, "TryPool", step="x"))).code == "peer-unknown"

    run_sequence(sequence)


def test_single_node_proves_the_fence_of_ceph_but_not_a_lock_on_nfs():
    async def sequence(run):
        for kind in ("ceph", "nfs"):
            await create_pool(run, kind)
        assert (shown(run, "ceph").shared.fence, shown(run, "nfs").shared.fence) == ("proved", "untried")
        assert shown(run, "nfs").failover_ms is None

    run_sequence(sequence, node_count=1)


def test_wrong_settings_leave_a_pool_working_and_a_new_key_repairs_it():
    async def sequence(run):
        with servers(run) as fake:
            fake.key = KEY
        await create_pool(run, "ceph")
        assert (await refusal(ask(run, "SetPool", "ceph", key=NEW_KEY))).code == "pool-access-denied"
        await create_vm(run, "ceph")
        with servers(run) as fake:
            fake.key = NEW_KEY
        await run.do("wait", seconds=6)
        assert shown(run, "ceph").reached_by == []
        await ask(run, "SetPool", "ceph", key=NEW_KEY)
        await run.do("wait", seconds=1)
        assert shown(run, "ceph").reached_by == ["h1", "h2"]

    run_sequence(sequence)


def test_check_withdraws_the_proof_for_a_broken_fence_but_not_for_an_outage():
    async def sequence(run):
        await create_pool(run, "ceph")
        for is_down, is_broken, fence in ((True, False, "proved"), (False, True, "failed")):
            with servers(run) as fake:
                fake.monitors_are_down, fake.ignores_fences = is_down, is_broken
            await refusal(ask(run, "CheckPool", "ceph"))
            assert shown(run, "ceph").shared.fence == fence
        with servers(run) as fake:
            fake.ignores_fences = False
        await run.do("cut_power", node="h3", seconds=7)
        checked = await ask(run, "CheckPool", "ceph")
        assert (checked.nodes, checked.not_tried, shown(run, "ceph").shared.fence) == (["h1", "h2"], ["h3"], "proved")

    run_sequence(sequence, node_count=3)


def test_pool_that_hangs_names_its_waiting_vms_and_delays_no_other():
    async def sequence(run):
        for kind in ("ceph", "nfs"):
            await create_pool(run, kind)
        await create_vm(run, "nfs")
        with servers(run) as fake:
            fake.down = [shown(run, "nfs").path]
        await run.do("wait", seconds=11)
        with servers(run) as fake:
            fake.health = "warning"
        await run.do("wait", seconds=5.5)
        states = [(shown(run, kind).health, shown(run, kind).waiting_vms) for kind in ("ceph", "nfs")]
        assert states == [("warning", []), ("unknown", ["db"])]
        with servers(run) as fake:
            fake.down = []
        await run.do("wait", seconds=11)
        assert shown(run, "nfs").waiting_vms == []

    run_sequence(sequence)


def test_storage_of_another_cluster_is_taken_only_on_request_and_that_cluster_then_stops_using_it():
    async def sequence(run):
        await create_pool(run, "ceph")
        first = run.cluster
        await run.do("set_up_host")
        recover(run, run.cluster.nodes[0])  # all simulated clusters begin with the same incarnation
        assert (await refusal(create_pool(run, "ceph"))).code == "pool-foreign"
        await create_pool(run, "ceph", take_over=True)
        assert (shown(run, "ceph").health, await connections(run)) == ("unclaimed", set())
        await ask(run, "ClaimPool", "ceph")
        await run.do("wait", seconds=7)
        assert (shown(run, "ceph").health, shown(run, "ceph").shared.fence) == ("ok", "proved")
        run.cluster = first
        assert (shown(run, "ceph").health, await connections(run)) == ("unclaimed", set())

    run_sequence(sequence, settles=False)


def test_check_lists_the_guests_with_a_former_user_until_they_start_again_or_migrate(monkeypatch):
    async def hanging_libvirt(path):
        raise HostError("libvirt-timeout", "libvirt does not answer")

    async def former(run):
        checked = await ask(run, "CheckPool", "ceph")
        return [(each.vm, each.node, each.ceph_user) for each in checked.former_ceph_users], checked.guests_unknown_on

    async def sequence(run):
        await create_pool(run, "ceph")
        await create_vm(run, "ceph", "db", "h2")
        await create_vm(run, "ceph", "shop", "h1")
        assert await former(run) == ([], ())
        await ask(run, "SetPool", "ceph", ceph_user="second", key=NEW_KEY)
        await run.do("wait", seconds=6)
        assert await former(run) == ([("db", "h2", "gvm"), ("shop", "h1", "gvm")], ())
        await step(run, "MigrateVm", vm="db", target="h1")
        assert await former(run) == ([("shop", "h1", "gvm")], ())
        await step(run, "StopVm", vm="shop")
        await step(run, "StartVm", vm="shop")
        assert await former(run) == ([], ())
        monkeypatch.setattr(run.cluster.nodes[1].host.shared_pools, "guest_users", hanging_libvirt)
        assert await former(run) == ([], ("h2",))

    run_sequence(sequence, node_count=2)
