"""A LUN is listed, tested, checked and released by real agents on fake hosts. A refusal leaves it as it was."""

import asyncio
import contextlib

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import GIB
from girginosvm.features.replication.lun_access import claim
from girginosvm.features.storage.lun_pool.creation import add_lun_pool
from girginosvm.features.storage.lun_pool.records import all_work
from girginosvm.features.storage.lun_pool.steps import Step, do_step
from girginosvm.features.storage.lun_pool.trial import LunTrial
from girginosvm.features.storage.pool.commands import AddPool, ForgetDisk
from girginosvm.hypervisor.fake.lun.link import SECOND_WWID, WWID
from tests.simulation.walk.pool_requests import ask, connections, create_pool, create_vm, recover, refusal, shown
from tests.simulation.walk.sequences import run_sequence, step

OTHER_KEY = "0x00000000000000aa"


def host(run, name="h1"):
    return run.cluster.node(name).host


def link(run, name="h1"):
    return host(run, name).luns.link


def set_iscsi(run, name, **values):
    with host(run, name).state.edit("iscsi") as section:
        section.clear()
        section.update(values)


async def state_of_lun(run):
    lun, reservation = link(run).read(), await host(run).luns.read_reservation(WWID)
    gates = {each.gate for each in lun.hosts.values()}
    return {"keys": reservation.keys, "type": reservation.type, "group": lun.group, "notes": lun.notes, "gates": gates}


async def assert_untouched(run, data=""):
    assert await state_of_lun(run) == {"keys": (), "type": 0, "group": None, "notes": {}, "gates": {"missing"}}
    assert link(run).read().data == data
    assert ([pool.name for pool in run.cluster.list("ListPools")], await connections(run)) == (["default"], set())
    assert all_work(run.cluster.engine.reader) == []


async def listed(run):
    answer = await ask(run, "ListLuns")
    return next(lun for lun in answer.items if lun.wwid == WWID), answer.not_asked


async def create(run, name="lun", **fields):
    await create_pool(run, "lun", name=name, **fields)
    await run.do("wait", seconds=6)


def test_pool_is_proved_used_and_deleted_and_its_lun_can_be_used_again():
    async def sequence(run):
        await create(run, lun=f" /dev/disk/by-id/wwn-0x{WWID[1:].upper()}\r\n")
        pool = shown(run, "lun")
        assert (pool.health, pool.reached_by, pool.shared.fence) == ("ok", ["h1", "h2", "h3"], "proved")
        assert (pool.shared.lun, [(each.paths, each.paths_up) for each in pool.nodes]) == (WWID, [(2, 2)] * 3)
        keys = (await state_of_lun(run))["keys"]
        assert (len(keys), len(set(keys)), any(key.startswith("0x747269") for key in keys)) == (6, 3, False)
        assert (await refusal(create(run, "again", wipe=True))).code == "pool-exists"
        assert ((await listed(run))[0].pool, (await listed(run))[0].problem) == ("lun", "")
        await step(run, "RemovePool", pool="lun")
        await create(run, "again")
        await create_vm(run, "again")
        await step(run, "DestroyVm", vm="db", force=True, purge=True)
        await step(run, "RemovePool", pool="again")
        await run.do("wait", seconds=10)
        await assert_untouched(run)

    run_sequence(sequence, node_count=3)


def test_each_refusal_names_its_cause_and_changes_nothing_even_with_wipe():
    async def refused(run, code, cause, **fields):
        problem = await refusal(create(run, **{"wipe": True} | fields))
        assert (problem.code, cause in problem.detail) == (code, True), problem.detail

    async def sequence(run):
        link(run).change(data="xfs")
        await refused(run, "disk-not-empty", "has data (xfs)", wipe=False)
        await refused(run, "pool-unavailable", "on h1, h2: there is no multipath device", lun=WWID[:-1] + "f")
        for change, code, cause in (
            ({"lacks": ["reservations"]}, "pool-unsuitable", "on h1, h2: "),
            ({"lacks": ["type"]}, "pool-unsuitable", "no reservations of type 7"),
            ({"lacks": ["aptpl"]}, "pool-unsuitable", "lacks APTPL"),
            ({"lacks": ["abort"]}, "pool-unsuitable", "on h1: abort"),
            ({"lacks": ["reset"]}, "pool-unsuitable", "Operation not supported"),
            ({"ignores_reservation": True}, "pool-fence-failed", "h2 could still write after h1 had fenced it"),
        ):
            link(run).change(**change)
            await refused(run, code, cause)
            link(run).change(lacks=[], ignores_reservation=False)
            await assert_untouched(run, "xfs")
        for change, code, cause in (
            ({"is_mounted": True}, "pool-in-use", "mounted or open on h2"),
            ({"multipath_key": OTHER_KEY}, "pool-unsuitable", "on h2: multipathd has a reservation_key"),
            ({"is_attached": False}, "pool-unavailable", "on h2: there is no multipath device"),
        ):
            link(run, "h2").change_host(**change)
            await refused(run, code, cause)
            link(run, "h2").change_host(is_mounted=False, multipath_key="", is_attached=True)
            await run.do("wait", seconds=6)
            await assert_untouched(run, "xfs")
        for values, cause in (
            ({"initiator": link(run).initiator.upper()}, "the nodes h1, h2 have the same initiator name"),
            ({"problem": "install multipath-tools"}, "on h2: install multipath-tools"),
        ):
            set_iscsi(run, "h2", **values)
            await refused(run, "pool-unsuitable", cause)
            set_iscsi(run, "h2")
            await assert_untouched(run, "xfs")
        assert (await refusal(ask(run, "DoLunStep", step="{}"))).code == "peer-unknown"
        await create(run, wipe=True)
        assert (link(run).read().data, shown(run, "lun").health) == ("", "ok")

    run_sequence(sequence)


def test_lun_that_other_hosts_have_reserved_keeps_their_reservation():
    async def sequence(run):
        await host(run, "h2").luns.register(WWID, OTHER_KEY)
        before = await state_of_lun(run)
        problem = await refusal(create(run, wipe=True, take_over=True))
        assert (problem.code, OTHER_KEY in problem.detail, await state_of_lun(run)) == ("pool-in-use", True, before)

    run_sequence(sequence)


def test_single_node_finds_a_missing_command_and_proves_nothing():
    async def sequence(run):
        for command in ("abort", "reset"):
            link(run).change(lacks=[command])
            assert (await refusal(create(run))).code == "pool-unsuitable"
            await assert_untouched(run)
        link(run).change(lacks=[])
        await create(run)
        assert (shown(run, "lun").shared.fence, shown(run, "lun").failover_ms) == ("untried", None)
        assert "needs two nodes" in (await ask(run, "CheckPool", "lun")).lun.untried_because

    run_sequence(sequence, node_count=1)


@pytest.mark.parametrize(
    "method", ["register", "try_paths", "preempt", "open_gate", "create_group", "write_note", "clear"]
)
@pytest.mark.parametrize("ending", ["error", "power"])
def test_creation_that_ends_in_the_middle_is_undone(method, ending, monkeypatch):
    async def sequence(run):
        luns, is_reached = host(run).luns, asyncio.Event()
        original = getattr(luns, method)

        async def end_afterwards(*args, **kwargs):
            await original(*args, **kwargs)
            monkeypatch.setattr(luns, method, original)
            is_reached.set()
            if ending == "error":
                raise HostError("pool-unavailable", "no answer")
            await asyncio.Event().wait()

        monkeypatch.setattr(luns, method, end_afterwards)
        creation = asyncio.create_task(create(run))
        await asyncio.wait_for(is_reached.wait(), 60)
        if ending == "power":
            await run.do("cut_power", node="h1", seconds=0)
            creation.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            assert "no answer" in (await refusal(creation)).detail
        if ending == "power":
            await run.do("wait", seconds=30)
            await run.settle()
        await assert_untouched(run)

    run_sequence(sequence, node_count=3)


@pytest.mark.parametrize("outcome", ["slow", "hangs", "fails"])
def test_creation_waits_for_claim_and_admissions_only_while_they_make_progress(outcome, monkeypatch):
    fence_all = claim.fence_all

    async def fence_slowly(access, key):
        await asyncio.sleep(1000 if outcome == "hangs" else 7)
        await fence_all(access, key)
        if outcome == "fails":
            raise HostError("pool-unavailable", "no answer")

    async def sequence(run):
        with monkeypatch.context() as patch:
            patch.setattr(claim, "fence_all", fence_slowly)
            await create(run)
            await asyncio.sleep(50)
            rows = run.cluster.engine.rows("SELECT state FROM operation WHERE subject_id = ?", shown(run, "lun").id)
        assert [row["state"] for row in rows] == ["done" if outcome == "slow" else "failed"]
        await asyncio.sleep(1000 if outcome == "hangs" else 30)

    run_sequence(sequence, node_count=3)


@pytest.mark.parametrize("other", [{"name": "second"}, {"name": "first", "lun": SECOND_WWID}], ids=["lun", "name"])
def test_one_of_two_creations_at_once_wins(other):
    async def sequence(run):
        results = await asyncio.gather(create(run, "first"), create(run, **other), return_exceptions=True)
        assert [each.code for each in results if each is not None] == ["pool-in-use"]
        assert [pool.health for pool in run.cluster.list("ListPools") if pool.kind == "lun"] == ["ok"]

    run_sequence(sequence)


def test_late_step_of_an_earlier_test_changes_nothing():
    async def sequence(run):
        await create(run)
        before = await state_of_lun(run)
        for verb in ("register", "create", "clear", "release"):
            late = do_step(run.cluster.node("h2").context, Step(verb, WWID, "an earlier trial", wipe=True))
            assert (await refusal(late)).code == "pool-changed"
        assert await state_of_lun(run) == before

    run_sequence(sequence)


def test_list_shows_what_each_node_sees():
    async def sequence(run):
        link(run, "h2").cut_paths(1)
        lun, _ = await listed(run)
        assert (lun.contents, lun.paths, lun.problem) == ("empty", "h1 2/2, h2 1/2, h3 2/2", "")
        link(run).change(data="xfs")
        assert (await listed(run))[0].problem == f"LUN {WWID} has data (xfs)"
        link(run, "h2").change_host(is_attached=False)
        await run.do("cut_power", node="h3", seconds=7)
        lun, not_asked = await listed(run)
        assert (lun.missing_on, lun.problem) == (["h2"], "it is not attached on h2")
        assert [each.node for each in not_asked] == ["h3"]

    run_sequence(sequence, node_count=3)


def test_check_fences_only_a_node_without_guests_and_only_on_request():
    async def sequence(run):
        await create(run)
        checked = await ask(run, "CheckPool", "lun")
        assert (checked.fence, checked.lun.fenced_node, checked.lun.registrations) == ("proved", "h3", 6)
        assert [each.result for each in checked.lun.paths] == ["written"] * 6
        await create_vm(run, "lun", node="h3")
        checked = await ask(run, "CheckPool", "lun")
        assert (checked.fence, "--prove-fence" in checked.lun.untried_because) == ("untried", True)
        assert (await ask(run, "CheckPool", "lun", prove_fence=True)).lun.fenced_node == "h2"
        link(run).change(ignores_reservation=True)
        assert (await refusal(ask(run, "CheckPool", "lun", prove_fence=True))).code == "pool-fence-failed"
        assert (shown(run, "lun").shared.fence, shown(run, "lun").failover_ms) == ("failed", None)
        link(run).change(ignores_reservation=False)
        await ask(run, "CheckPool", "lun", prove_fence=True)
        await run.do("wait", seconds=6)
        assert (shown(run, "lun").shared.fence, shown(run, "lun").reached_by) == ("proved", ["h1", "h2", "h3"])
        for name, node in (("a", "h1"), ("b", "h2")):
            await create_vm(run, "lun", name, node)
        assert "a node without guests" in (await refusal(ask(run, "CheckPool", "lun", prove_fence=True))).detail
        link(run, "h2").change_host(multipath_key=OTHER_KEY)
        assert "reservation_key" in (await refusal(ask(run, "CheckPool", "lun"))).detail
        assert shown(run, "lun").shared.fence == "failed"
        link(run, "h2").change_host(multipath_key="")

    run_sequence(sequence, node_count=3)


def test_array_without_tas_gets_a_failover_by_trust_or_after_its_change():
    async def sequence(run):
        link(run).change(reports_aborts=False)
        await create(run)
        keys, has_failover = (await state_of_lun(run))["keys"], [shown(run, "lun").failover_ms is not None]
        for trust_abort in (True, False):
            await ask(run, "SetPool", "lun", trust_abort=trust_abort)
            await run.do("wait", seconds=2)
            has_failover.append(shown(run, "lun").failover_ms is not None)
        link(run).change(reports_aborts=True)
        await ask(run, "CheckPool", "lun")
        await run.do("wait", seconds=2)
        assert [*has_failover, shown(run, "lun").failover_ms is not None] == [False, True, False, True]
        assert (await state_of_lun(run))["keys"] == keys
        assert (await refusal(ask(run, "SetPool", "lun", ceph_user="x"))).code == "body-invalid"

    run_sequence(sequence)


@pytest.mark.parametrize("fault", ["initiator", "problem"])
def test_node_that_comes_later_with_a_taken_initiator_name_or_without_programs_is_not_admitted(fault):
    async def sequence(run):
        await run.do("cut_power", node="h3", seconds=7)
        await create(run)
        keys = (await state_of_lun(run))["keys"]
        set_iscsi(run, "h3", **{fault: link(run).initiator if fault == "initiator" else "install multipath-tools"})
        run.cluster.node("h3").start()
        await run.do("wait", seconds=20)
        pool = shown(run, "lun")
        cause = "the nodes h1, h3 have the same initiator name" if fault == "initiator" else "install multipath-tools"
        assert f"h3: {cause}" in pool.problem
        assert (pool.reached_by, link(run, "h3").attachment().gate != "open") == (["h1", "h2"], True)
        assert (await state_of_lun(run))["keys"] == keys
        set_iscsi(run, "h3")
        await run.do("wait", seconds=70)
        assert shown(run, "lun").reached_by == ["h1", "h2", "h3"]

    run_sequence(sequence, node_count=3)


def test_pool_grows_with_its_lun():
    async def sequence(run):
        await create(run)
        before = shown(run, "lun").capacity_bytes
        link(run).change(size_bytes=1500 * GIB)
        await run.do("wait", seconds=30)
        assert shown(run, "lun").capacity_bytes - before == 500 * GIB

    run_sequence(sequence)


def test_deleted_pool_keeps_its_reservation_while_a_node_is_away():
    async def sequence(run):
        await create(run)
        await run.do("cut_power", node="h3", seconds=7)
        await run.do("RemovePool", pool="lun")
        await run.do("wait", seconds=20)
        assert (await state_of_lun(run))["type"] == 7
        assert "until these nodes return or are removed: h3" in (await refusal(create(run))).detail
        await run.settle()
        await run.do("wait", seconds=20)
        await assert_untouched(run)

    run_sequence(sequence, node_count=3)


def test_pool_of_another_cluster_is_only_read_until_its_claim_and_its_disks_become_orphans():
    async def sequence(run):
        await create(run)
        disk, first = await create_vm(run, "lun"), run.cluster
        before, first_link = await state_of_lun(run), link(run)
        await run.do("set_up_host")
        recover(run, run.cluster.nodes[0])  # all simulated clusters begin with the same incarnation
        assert (await refusal(create(run))).code == "pool-foreign"
        assert "never erases" in (await refusal(create(run, wipe=True, take_over=True))).detail
        await create(run, take_over=True)
        await run.do("RemovePool", pool="lun")
        await create(run, take_over=True)
        assert (shown(run, "lun").health, first_link.read().notes) == ("unclaimed", before["notes"])
        assert (await first.node("h1").host.luns.read_reservation(WWID)).keys == before["keys"]
        await ask(run, "ClaimPool", "lun")
        await run.do("wait", seconds=140)
        assert not set((await first.node("h1").host.luns.read_reservation(WWID)).keys) & set(before["keys"])
        assert (shown(run, "lun").health, [each.path for each in shown(run, "lun").shared.orphans]) == ("ok", [disk])
        assert (await refusal(ask(run, "RetainOrphan", path=disk + "9"))).code == "disk-missing"
        assert (await ask(run, "RetainOrphan", path=disk))["path"] == disk
        run.cluster = first
        assert shown(run, "lun").health == "unclaimed"

    run_sequence(sequence, settles=False)


def test_host_that_registers_during_the_test_keeps_its_key_and_the_data(monkeypatch):
    async def sequence(run):
        luns, original = host(run).luns, host(run).luns.reset

        async def register_another_host(wwid):
            await original(wwid)
            await host(run, "h2").luns.register(wwid, OTHER_KEY)

        link(run).change(data="xfs")
        monkeypatch.setattr(luns, "reset", register_another_host)
        await refusal(create(run, wipe=True))
        await run.do("wait", seconds=10)
        assert (OTHER_KEY in (await state_of_lun(run))["keys"], link(run).read().data) == (True, "xfs")
        assert all_work(run.cluster.engine.reader) == []

    run_sequence(sequence)


def test_passed_test_whose_pool_is_never_stored_is_undone():
    async def sequence(run):
        command = await add_lun_pool(run.cluster.node("h1").context, AddPool(name="lun", lun=WWID))
        assert link(run).read().group is not None
        await run.do("wait", seconds=45)
        await assert_untouched(run)
        assert (await refusal(run.cluster.node("h1").propose(command))).code == "pool-changed"

    run_sequence(sequence)


def test_orphan_outlives_its_deleted_pool_and_a_failed_test():
    async def sequence(run):
        await create(run)
        disk = await create_vm(run, "lun")
        await step(run, "DestroyVm", vm="db", force=True)
        run.cluster.engine.run(ForgetDisk(disk=run.cluster.list("ListDisks")[0].id))
        assert await run.do("RemovePool", pool="lun") == ""
        await run.do("wait", seconds=20)
        link(run).change(ignores_reservation=True)
        assert (await refusal(create(run))).code == "pool-fence-failed"
        left = await state_of_lun(run)
        assert (left["keys"], left["notes"], list(left["group"].volumes)) == ((), {}, [disk])
        link(run).change(ignores_reservation=False)
        await create(run)
        await run.do("wait", seconds=130)
        assert [each.path for each in shown(run, "lun").shared.orphans] == [disk]

    run_sequence(sequence, settles=False)


def test_victim_stays_fenced_for_a_slow_test_and_returns_when_the_testing_node_dies(monkeypatch):
    async def sequence(run):
        await create(run)
        luns, original = host(run).luns, host(run).luns.reset

        async def slow_reset(wwid):
            await original(wwid)
            await asyncio.sleep(20)

        monkeypatch.setattr(luns, "reset", slow_reset)
        assert (await ask(run, "CheckPool", "lun")).fence == "proved"
        check = asyncio.create_task(ask(run, "CheckPool", "lun"))
        await asyncio.sleep(10)
        monkeypatch.setattr(LunTrial, "gather", lambda *_, **__: asyncio.Event().wait())  # no step follows
        await asyncio.sleep(20)
        assert "h3" not in shown(run, "lun").reached_by
        await asyncio.sleep(150)
        assert (shown(run, "lun").reached_by, shown(run, "lun").shared.fence) == (["h1", "h2", "h3"], "proved")
        monkeypatch.undo()
        check.cancel()
        await asyncio.wait([check])

    run_sequence(sequence, node_count=3)
