"""The start order meets batches, power failures, failovers, restores and changes of VMs. "web" is on h1, "db" on h2."""

import asyncio
from itertools import pairwise
from unittest.mock import patch

import pytest

from girginosvm.core.errors import Conflict, Forbidden
from girginosvm.features.tenants.availability import statements
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.start_order.commands import SetStartOrder
from tests.simulation.walk.hosting_audit import ask
from tests.simulation.walk.hosting_company import BILLING
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up, outcome
from tests.simulation.walk.test_live_restores import source  # noqa: F401 - a fixture
from tests.simulation.walk.test_recoveries import foreseen
from tests.simulation.walk.test_vm_restores import LONG_S


async def create(run, name, node="h2"):
    await step(run, "CreateVm", name=name, image="linux", node=node, memory_mb=256, disk_gb=2)


async def with_db(run, **terms):
    await create(run, "db")
    await step(run, "SetStartOrder", vm="web", after="db", **terms)


def set_deaf(run, is_deaf):
    with run.cluster.node("h2").host.state.edit("guest_faults") as faults:
        faults.clear()
        faults.update({run.find_vm("db").id: "deaf"} if is_deaf else {})


def slow_down(run, node, method):
    domains = run.cluster.node(node).host.domains
    original = getattr(domains, method)

    async def slowly(*arguments, **keywords):
        await asyncio.sleep(20)
        await original(*arguments, **keywords)

    setattr(domains, method, slowly)


def runs(run, name):
    vm = run.find_vm(name)
    return bool(run.cluster.node(vm.node).host.guest(vm.id))


def wait_of(run, name):
    vm = run.find_vm(name).id
    wait = ask(run.cluster, "ShowVm", vm=vm).start_wait
    return (wait.request, *wait.vms) if wait else None


def events(run, kind):
    return run.cluster.list("ListEvents", filter=f"kind={kind}")


def links(run):
    return [(each.vm, each.after, each.missing) for each in run.cluster.list("ListStartOrder")]


async def send(run, action, seconds=15, **fields):
    assert await run.do(action, **fields) == ""
    await run.do("wait", seconds=seconds)


@pytest.mark.parametrize("ready", [" TCP:5432", pytest.param("agent", marks=pytest.mark.soak)])
def test_after_a_power_failure_the_stored_state_does_not_count_and_the_wait_belongs_to_the_failure(ready):
    async def sequence(run):
        await with_db(run, ready=ready)
        await run.do("cut_all_power", first="h1", seconds=20)
        assert (run.find_vm("db").state, runs(run, "web")) == ("running", False)
        set_deaf(run, True)
        run.cluster.node("h2").start()
        await run.do("wait", seconds=130)
        web = run.find_vm("web")
        assert (runs(run, "db"), runs(run, "web")) == (True, False)
        assert (web.state, web.problem, wait_of(run, "web")) == ("starting", None, ("start", "db"))
        assert not [alert for alert in run.cluster.list("ListAlerts") if alert.rule == "vm-down"]
        set_deaf(run, False)
        await run.do("wait", seconds=8)
        assert (runs(run, "web"), wait_of(run, "web")) == (True, None)
        assert events(run, "vm.start-order-timeout") == []
        with patch.object(statements, "present_time_ms", lambda reader: reader.log_time_ms):
            (outage,) = ask(run.cluster, "ShowVmAvailability", vm=web.id).interruptions
        assert (outage.reason, outage.duration_s > 130) == ("host-failed", True)

    run_sequence(sequence)


def test_batch_waits_until_the_limit_a_single_start_does_not_and_no_vm_is_started_for_another():
    async def sequence(run):
        await with_db(run, timeout_s=30)
        await step(run, "StopVms", vms=["web", "db"], force=True)
        await send(run, "StartVms", vms=["web"], seconds=3)
        assert (runs(run, "web"), runs(run, "db")) == (True, False)
        for ends_the_wait in (True, False):
            await step(run, "StopVms", vms=["web", "db"], force=True)
            set_deaf(run, True)
            await send(run, "StartVms", vms=["web", "db"])
            assert (runs(run, "web"), runs(run, "db")) == (False, True)
            await (send(run, "StartVm", vm="web", seconds=2) if ends_the_wait else run.do("wait", seconds=18))
            assert runs(run, "web")
            assert len(events(run, "vm.start-order-timeout")) == (0 if ends_the_wait else 1)

    run_sequence(sequence)


@pytest.mark.parametrize("action", ["StartVms", pytest.param("RebootVms", marks=pytest.mark.soak)])
def test_limit_does_not_run_while_the_awaited_vm_waits_itself(action):
    async def sequence(run):
        await with_db(run, ready="running", timeout_s=15)
        await create(run, "nas", node="h1")
        await step(run, "SetStartOrder", vm="db", after="nas", ready="running", delay_s=40)
        if action == "StartVms":
            await step(run, "StopVms", vms=["web", "db", "nas"], force=True)
        await send(run, action, vms=["web", "db", "nas"], seconds=12)
        entries = run.cluster.engine.reader.applied_index
        await run.do("wait", seconds=20)
        assert [wait_of(run, name)[1] for name in ("db", "web")] == ["nas", "db"]
        assert run.cluster.engine.reader.applied_index - entries < 10  # the wait is not reported each second
        await run.do("wait", seconds=20)
        assert (runs(run, "web"), wait_of(run, "web"), events(run, "vm.start-order-timeout")) == (True, None, [])

    run_sequence(sequence)


def test_limit_runs_again_when_the_node_of_the_awaited_vm_fails():
    async def sequence(run):
        await with_db(run, ready="running", timeout_s=15)
        await create(run, "nas", node="h1")
        await step(run, "SetStartOrder", vm="db", after="nas", ready="running", delay_s=200)
        await step(run, "StopVms", vms=["web", "db", "nas"], force=True)
        await send(run, "StartVms", vms=["web", "db", "nas"], seconds=20)
        assert not runs(run, "web")
        await run.do("cut_power", node="h2", seconds=30)
        assert runs(run, "web")

    run_sequence(sequence, settles=False)


def test_batch_reboots_in_order_and_shuts_down_in_reverse():
    async def sequence(run):
        await with_db(run, ready="running", delay_s=5)
        slow_down(run, "h2", "reboot")
        await send(run, "RebootVms", vms=["web", "db"])
        assert wait_of(run, "web") == ("reboot", "db")
        await run.settle()
        slow_down(run, "h1", "shutdown")
        await send(run, "StopVms", vms=["db", "web"])
        assert (runs(run, "db"), wait_of(run, "db")) == (True, ("shutdown", "web"))
        await run.settle()
        assert (runs(run, "db"), events(run, "vm.start-order-timeout")) == (False, [])

    run_sequence(sequence)


def test_crash_and_failover_do_not_wait():
    async def sequence(run):
        await with_db(run)
        set_deaf(run, True)
        await step(run, "PrepareVm", vm="web")
        await step(run, "ArmHa")
        run.cluster.node("h1").host.domains.kill(run.find_vm("web").id)
        await run.do("wait", seconds=40)
        assert runs(run, "web")
        await run.do("cause_failover", vm="web")
        assert (run.find_vm("web").node, runs(run, "web")) == ("h2", True)

    run_sequence(sequence)


def test_order_outlasts_the_loss_of_both_vms_and_holds_for_their_restore():
    async def sequence(run):
        await create(run, "db", node="h1")
        await step(run, "add_destination", name="nas", shared=True)
        await create(run, "app")
        await step(run, "SetStartOrder", vm="web", after="db", ready="running", delay_s=40)
        await step(run, "ChangeVm", vm="app", start_after=["db"])
        for name in ("web", "db"):
            await back_up(run, name)
        await run.do("cut_power", node="h1", seconds=20)
        await step(run, "RemoveMember", member="h1", lost=True)
        assert links(run) == [("app", "db", True)]
        await send(run, "RestoreVms", start=True, seconds=30)
        assert links(run) == [("app", "db", False), ("web", "db", False)]
        assert (runs(run, "db"), runs(run, "web")) == (True, False)
        await run.do("wait", seconds=30)
        assert runs(run, "web")

    run_sequence(sequence, settles=False)  # the walk does not know which data this command brings back


def test_recovery_of_a_node_keeps_the_order_but_a_promotion_does_not_wait():
    async def sequence(run):
        await step(run, "add_destination", name="nas")
        for name in ("db", "copied"):
            await create(run, name, node="h1")
        await step(run, "PrepareVm", vm="copied")
        for name in ("web", "copied"):
            await step(run, "SetStartOrder", vm=name, after="db", ready="running", delay_s=40)
        for name in ("web", "db"):
            await back_up(run, name)
        await run.do("cut_power", node="h1", seconds=20)
        await send(run, "RecoverNode", node="h1", live=False, seconds=30)
        assert [runs(run, name) for name in ("db", "copied", "web")] == [True, True, False]
        await run.do("wait", seconds=30)
        assert (runs(run, "web"), events(run, "vm.start-order-timeout")) == (True, [])

    run_sequence(sequence, settles=False)


def test_recovery_waits_for_a_slow_restore_but_not_for_a_vm_that_stays_behind():
    async def sequence(run):
        await step(run, "add_destination", name="nas")
        for name in ("db", "unsaved"):
            await create(run, name, node="h1")
        await step(run, "SetStartOrder", vm="web", after="db", ready="running", timeout_s=15)
        await step(run, "SetStartOrder", vm="db", after="unsaved")
        for name in ("web", "db"):
            await back_up(run, name)
        await run.do("cut_power", node="h1", seconds=20)
        assert {name: plan.after for name, plan in foreseen(run).items()} == {"db": [], "unsaved": [], "web": ["db"]}
        run.world.archive.duration_s = 50
        await send(run, "RecoverVm", vm="db", live=False, seconds=5)
        run.world.archive.duration_s = 4
        await send(run, "RecoverVm", vm="web", live=False, seconds=35)
        assert (runs(run, "db"), runs(run, "web"), wait_of(run, "web")) == (False, False, ("start", "db"))
        await run.do("wait", seconds=25)
        assert (runs(run, "db"), runs(run, "web"), events(run, "vm.start-order-timeout")) == (True, True, [])

    run_sequence(sequence, settles=False)


def test_recovery_is_done_when_a_start_ends_its_wait():
    async def sequence(run):
        await with_db(run)
        await step(run, "add_destination", name="nas")
        await back_up(run)
        set_deaf(run, True)
        await run.do("cut_power", node="h1", seconds=20)
        await send(run, "RecoverVm", vm="web", live=False, seconds=20)
        assert (wait_of(run, "web"), outcome(run, "vm.restore")) == (("start", "db"), "running")
        await send(run, "StartVm", vm="web", seconds=5)
        assert (runs(run, "web"), outcome(run, "vm.restore")) == (True, "done")

    run_sequence(sequence, settles=False)


@pytest.mark.usefixtures("source")
def test_start_ends_the_wait_of_a_live_recovery():
    async def sequence(run):
        await with_db(run)
        await step(run, "add_destination", name="nas")
        await back_up(run)
        set_deaf(run, True)
        await run.do("cut_power", node="h1", seconds=20)
        assert await run.do("StartVm", vm="web") == ""  # a request from before the recovery does not count
        await send(run, "RecoverVm", vm="web", live=True, seconds=20)
        assert (runs(run, "web"), wait_of(run, "web")) == (False, ("start", "db"))
        await send(run, "StartVm", vm="web", seconds=5)
        assert runs(run, "web")

    run_sequence(sequence, settles=False)


def test_vm_that_is_switched_off_is_not_waited_for_during_its_recovery():
    async def sequence(run):
        await step(run, "add_destination", name="nas")
        await create(run, "app")
        await step(run, "SetStartOrder", vm="app", after="web")
        await back_up(run)
        await step(run, "StopVms", vms=["web", "app"], force=True)
        run.world.archive.duration_s = LONG_S
        await run.do("cut_power", node="h1", seconds=20)
        await send(run, "RecoverVm", vm="web", live=False, seconds=1)
        await send(run, "StartVms", vms=["app"], seconds=5)
        assert (runs(run, "app"), run.cluster.engine.reader.column("SELECT kind FROM vm_task")) == (
            True,
            ["vm.recover"],
        )

    run_sequence(sequence, settles=False)


def test_vms_keep_their_order_when_their_node_joins():
    async def sequence(run):
        await run.do("set_up_host")
        await step(run, "upload_image", node="h3", name="other")
        for name in ("app", "db"):
            await step(run, "CreateVm", name=name, image="other", memory_mb=256, disk_gb=2)
        await step(run, "SetStartOrder", vm="app", after="db", ready="running", delay_s=7, timeout_s=70)
        await step(run, "join_host")
        (link,) = run.cluster.list("ListStartOrder")
        assert (link.vm_id, link.after_id) == (run.find_vm("app").id, run.find_vm("db").id)
        assert (link.ready, link.delay_s, link.timeout_s, link.missing) == ("running", 7, 70, False)

    run_sequence(sequence)


def test_links_follow_renames_clones_deletions_and_customers():
    async def sequence(run):
        await with_db(run)
        await step(run, "ChangeVm", vm="db", name="sql")
        await step(run, "CloneVm", vm="web", name="copy")
        assert links(run) == [("copy", "sql", False), ("web", "sql", False)]
        assert await run.do("CreateCustomer", name="acme", email="ops@acme.io") == ""
        await step(run, "ChangeVm", vm="copy", project="acme")
        assert links(run) == [("web", "sql", False)]
        assert await run.do("SetStartOrder", vm="web", after="copy") == "start-order-refused"
        copy, sql = run.find_vm("copy").id, run.find_vm("sql").id
        for command in (ChangeVm(vm=copy, start_after=(sql,)), SetStartOrder(vm=copy, after=sql)):
            with pytest.raises(Forbidden, match=r"the role billing cannot (change the|use PUT .*) ?start.order"):
                await run.cluster.execute(command, BILLING)
        await step(run, "DestroyVm", vm="sql", purge=True, force=True)
        assert (links(run), len(events(run, "vm.start-order-ended"))) == ([], 2)

    run_sequence(sequence)


def test_cycles_long_chains_and_wrong_terms_are_refused():
    async def sequence(run):
        names = ["web", *(f"v{number}" for number in range(1, 9))]
        for name in names[1:]:
            assert await run.do("CreateVm", name=name, image="linux", memory_mb=64, disk_gb=2, start=False) == ""
        for name, after in pairwise(names[:8]):
            assert await run.do("SetStartOrder", vm=name, after=after) == ""
        before = links(run)
        assert await run.do("SetStartOrder", vm="v7", after="v8") == "start-order-refused"
        assert await run.do("SetStartOrder", vm="v8", after="web") == "start-order-refused"
        assert await run.do("ChangeVm", vm="web", start_after=["v8", "web"]) == "start-order-cycle"
        assert await run.do("SetStartOrder", vm="v7", after="web") == "start-order-cycle"
        with pytest.raises(Conflict, match=r"v2 → web → v1 → v2$"):
            await run.cluster.execute(SetStartOrder(vm="v2", after="web"), run.audit.new_request("SetStartOrder").user)
        for terms in ({"ready": "tcp:65536"}, {"ready": "off"}, {"delay_s": 300}):
            assert await run.do("SetStartOrder", vm="web", after="v1", **terms) == "body-invalid"
        assert await run.do("RemoveStartOrder", vm="v1", after="web") == "start-order-missing"
        assert links(run) == before

    run_sequence(sequence)
