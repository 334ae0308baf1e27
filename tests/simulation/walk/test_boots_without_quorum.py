"""The host h1 boots without a quorum while the safeguard ``boot-quorum`` is on. It has the VMs "db" and "web"."""

import asyncio
from unittest.mock import patch

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import HostError, SafetyCheckFailed
from girginosvm.core.host.host_types import PowerState
from girginosvm.core.node_control import RaftView
from girginosvm.daemon.diagnostics.own_host import OwnHost
from girginosvm.features.vm.boot_wait.handlers import start_waiting_vms
from girginosvm.features.vm.boot_wait.requests import StartWaitingVms
from tests.simulation.walk.isolated_node import CURRENT, copy_database
from tests.simulation.walk.pool_requests import create_pool
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_returning_host import BOOT_S, NEWER, with_scene

ADA = Actor(kind="user", id="ada", name="ada@example.org", role=Role.ADMIN)


async def switch_on(scene):
    await step(scene.run, "SetSafeguard", safeguard="boot-quorum", enabled=True)


async def local_vms(scene):
    return await OwnHost(scene.old.context, scene.old.context.is_isolated).list_vms()


async def waiting(scene):
    return [vm.name for vm in (await local_vms(scene)).items if vm.waits_for_quorum]


async def override(scene, *, confirm=True):
    answer = await start_waiting_vms(scene.old.context, StartWaitingVms(confirm=confirm), ADA)
    await asyncio.sleep(BOOT_S)
    return answer.vms


def running(scene):
    return sorted(scene.run.find_vm(vm).name for vm in scene.old.host.running_vms())


@with_scene
async def test_host_that_reaches_nobody_starts_nothing_until_it_has_a_quorum(scene):
    await switch_on(scene)
    await scene.fail()
    await scene.recover()
    await scene.boot()
    await asyncio.sleep(300)
    assert (running(scene), scene.answered(), await waiting(scene)) == ([], set(), ["db", "web"])
    says = (await local_vms(scene)).says[0]
    assert all(part in says for part in ("db, web", "recovered or moved", "quorum is back", "node start-waiting-vms"))
    scene.old.catch_up()
    await asyncio.sleep(8)  # no growing pause delays the start
    assert running(scene) == ["web"]
    await scene.catch_up()
    assert (scene.guests(), scene.events(), await waiting(scene)) == (["h2"], [], [])
    await scene.assert_cleaned_up()


@with_scene
async def test_override_starts_the_vms_that_no_member_has_elsewhere_and_is_an_event_after_another_boot(scene):
    await switch_on(scene)
    await scene.fail()
    await scene.recover()
    await scene.boot(h2=CURRENT)
    with pytest.raises(SafetyCheckFailed, match="will run twice"):
        await override(scene, confirm=False)
    assert await waiting(scene) == ["web"]
    assert await override(scene) == ["web"]
    assert (running(scene), await waiting(scene), await override(scene)) == (["web"], [], [])
    scene.old.lose_power()
    await scene.boot()
    assert (running(scene), await waiting(scene)) == ([], ["web"])  # it was for one boot
    await scene.catch_up()
    (event,) = scene.cluster.engine.event_texts("node.started-without-quorum")
    assert event.startswith("ada@example.org told node h1 at ")
    assert event.endswith("without a quorum: web")
    assert not list(scene.old.host.settings.path("starts-without-quorum").iterdir())


@with_scene
async def test_wait_is_shown_and_can_be_ended_while_the_first_entry_is_under_way(scene):
    async def never(command):
        await asyncio.Event().wait()

    await switch_on(scene)
    await scene.fail()
    scene.old.reached = {"h2": CURRENT, "witness": CURRENT}
    with patch.object(scene.old, "propose", never):
        scene.old.start()
        await asyncio.sleep(0.1)
        assert await waiting(scene) == ["db", "web"]
        await asyncio.sleep(BOOT_S)
        await start_waiting_vms(scene.old.context, StartWaitingVms(confirm=True), ADA)
        await asyncio.sleep(2)
        assert running(scene) == ["db", "web"]


@with_scene
async def test_vm_on_shared_disks_is_shown_as_waiting_and_is_not_overridden(scene):
    await switch_on(scene)
    await create_pool(scene.run, "nfs")
    await step(scene.run, "CreateVm", name="files", image="linux", node="h1", pool="nfs")
    await scene.fail()
    await scene.boot()
    assert (await waiting(scene), await override(scene)) == (["db", "files", "web"], ["db", "web"])
    assert (running(scene), await waiting(scene)) == (["db", "web"], ["files"])
    says = (await local_vms(scene)).says[0]
    assert "only with a quorum: files. `node start-waiting-vms` does not apply" in says


@with_scene
async def test_wait_is_unknown_while_libvirt_does_not_answer(scene):
    with patch.object(scene.old.context.host.domains, "observe", side_effect=HostError("libvirt-away", "no answer")):
        assert {vm.waits_for_quorum for vm in (await local_vms(scene)).items} == {None}


@with_scene
async def test_override_includes_the_vms_that_wait_for_their_turn(scene):
    await switch_on(scene)
    await step(scene.run, "SetStartOrder", vm="web", after="db")
    await scene.fail()
    await scene.boot()
    assert await override(scene) == ["db", "web"]
    assert running(scene) == ["db"]
    await asyncio.sleep(600)  # the time limit of the start order
    assert running(scene) == ["db", "web"]


@with_scene
async def test_guest_that_crashes_on_a_host_that_has_not_booted_starts_again_without_a_quorum(scene):
    await switch_on(scene)
    await scene.fail(keeps_running=True)
    scene.old.host.domains.kill(scene.web)
    await asyncio.sleep(10)  # the report of the crash, and the question to silent members
    assert running(scene) == ["db", "web"]
    scene.old.stop_agent()
    scene.old.host.domains.kill(scene.web, power=PowerState.CRASHED, reason="crashed")
    await scene.boot()
    assert running(scene) == ["db", "web"]


@pytest.mark.parametrize(("others", "started"), [(1, ["db", "web"]), (2, [])])
@with_scene
async def test_only_a_voter_without_which_the_others_are_no_majority_starts_its_vms(scene, others, started):
    async def view():
        return RaftView(leader="", voters=frozenset((scene.old.id, scene.new.id, scene.cluster.witness)[: others + 1]))

    await switch_on(scene)
    await scene.fail()
    scene.old.start()
    await asyncio.sleep(0)
    scene.old.context.control.view = view
    await asyncio.sleep(BOOT_S)
    assert running(scene) == started


@pytest.mark.parametrize("is_on", [False, True])
@with_scene
async def test_deletion_that_was_withdrawn_while_the_host_was_off_deletes_nothing(scene, is_on):
    await step(scene.run, "SetSafeguard", safeguard="boot-quorum", enabled=is_on)
    await scene.fail()
    assert await scene.run.do("DestroyVm", vm="db", force=True, purge=True) == ""
    scene.old.own_database = copy_database(scene.cluster)  # it has lost its leader again while it was catching up
    assert await scene.run.do("StartVm", vm="db") == ""
    await scene.boot()
    await scene.catch_up()
    await asyncio.sleep(60)
    host = scene.old.host
    assert (scene.guests(), host.read(scene.vm.disks[0].path)) == (["h1"], NEWER)
    assert host.state.section("tpms")[scene.vm.id] == NEWER
