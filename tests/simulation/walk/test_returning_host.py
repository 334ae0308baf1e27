"""The host h1 returns after its VM "db" was recovered on h2. Its VM "web" was not, and has to run on it again.

The safeguard ``boot-quorum`` is off, as in an upgraded cluster. ``test_boots_without_quorum.py`` switches it on.
"""

import asyncio
import inspect
from unittest.mock import patch

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import parse_duration_s
from tests.simulation.walk.isolated_node import CURRENT, OLDER_RELEASE, IsolatedNode, copy_database
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up, until
from tests.support.fake_network import answered_addresses

NEWER = "written after the backup"
STAGES = ["requested", "restoring", "running", "deleted", "moved again"]
BOOT_S = 25  # the wait for a leader, the question to silent members, and the pause between two attempts


class Scene:
    """Both hosts, the VM as it was before the failure, and the steps of the tests."""

    def __init__(self, run):
        self.run, self.cluster, self.vm = run, run.cluster, run.find_vm("db")
        self.old, self.new, self.web = run.cluster.node("h1"), run.cluster.node("h2"), run.find_vm("web").id
        (snapshot,) = run.cluster.engine.rows("SELECT memory_path FROM snapshot")
        self.files = [self.old.host.path(path) for path in (self.vm.disks[0].path, snapshot["memory_path"])]

    def guests(self):
        return [node.name for node in self.cluster.nodes if node.host.guest(self.vm.id)]

    def answered(self):
        return answered_addresses(self.old.host.state, self.old.host.frame_filter)

    def filtered_macs(self):
        return {rule["mac"] for rule in self.old.host.state.section("guards").get("in_force", ())}

    def events(self):
        return self.cluster.engine.event_texts("vm.old-guest-ended")

    async def fail(self, *, keeps_running=False):
        self.old.host.write(self.vm.disks[0].path, NEWER)
        for section in ("uefi_variables", "tpms"):
            self.old.host.state.section(section)[self.vm.id] = NEWER
        self.old.isolate()
        if not keeps_running:
            self.old.lose_power()
        await asyncio.sleep(20)

    async def recover(self, stage="running"):
        run = self.run
        run.world.archive.duration_s = 100 if stage in ("requested", "restoring") else 4
        assert await run.do("RecoverVm", vm="db", node="h2", live=False) == ""
        if stage == "restoring":
            await asyncio.sleep(10)
        elif stage != "requested":
            await self.finish()
        if stage == "deleted":
            await self.do("DestroyVm", vm="db", force=True, purge=True)
        elif stage == "moved again":
            await self.do("MigrateVm", vm="db", target="h3")

    async def finish(self):
        await self.run.outlast()
        await asyncio.sleep(5)

    async def do(self, command, **fields):
        assert await self.run.do(command, **fields) == ""
        await self.finish()
        operation = self.cluster.list("ListOperations")[-1]
        assert operation.state == "done", operation

    async def boot(self, **reached):
        """Switch the host on without a leader, and wait until it has started what it may."""
        self.old.reached = reached
        self.old.start()
        await asyncio.sleep(BOOT_S)

    async def catch_up(self):
        self.old.catch_up()
        await self.finish()
        await asyncio.sleep(10)

    def assert_retained(self):
        """All files are there and listed, and the disk, the UEFI variables and the TPM have their last contents."""
        host = self.old.host
        listed = {host.path(disk.path) for disk in self.cluster.list("ListDisks") if disk.node == "h1"}
        assert set(self.files) <= listed
        assert all(disk.state == "retained" for disk in self.cluster.list("ListDisks"))
        assert host.read(self.vm.disks[0].path) == NEWER
        assert any(host.path(self.vm.disks[0].path) in paths for paths in host.state.section("snapshots").values())
        kept = host.settings.path("retained-firmware", self.vm.id).glob("*/*")
        assert [file.read_text() for file in kept] == [NEWER, NEWER]

    async def assert_cleaned_up(self):
        """The domain is gone, nobody was alarmed about it, and another VM can have the old disk."""
        self.assert_retained()
        assert self.vm.id not in self.old.host.state.section("domains")
        assert not self.cluster.engine.event_texts("vm.stray%")
        (disk,) = (each for each in self.cluster.list("ListDisks") if each.path == self.vm.disks[0].path)
        await self.do("AttachDisk", vm="web", disk=disk.id)
        assert self.old.host.read(self.run.find_vm("web").disks[1].path) == NEWER


def with_scene(test):
    """Make a test of ``test(scene, ...)``. Unless it sets ``may_run_twice``, two guests at any time fail it."""

    async def watch(scene, seen):
        while True:
            if len(scene.guests()) > 1 and not getattr(scene, "may_run_twice", False):
                seen.append(scene.run.world.now_s)
            await asyncio.sleep(0.1)

    def run_test(**parameters):
        async def prepared(run):
            if parameters.get("stage") == "moved again":
                run.cluster.nodes.append(IsolatedNode(run.world, run.cluster))
                run.cluster.nodes[-1].start()
            await step(run, "SetSafeguard", safeguard="boot-quorum", enabled=False)
            await step(run, "add_destination", name="nas")
            await step(run, "AddNetwork", name="public", bridge="br-public", kind="routed", cidr="10.9.0.0/24")
            fields = {"firmware": "uefi", "tpm": True, "disk_gb": 2, "network": "public"}
            await step(run, "CreateVm", name="db", image="linux", node="h1", **fields)
            await step(run, "CreateSnapshot", vm="db", name="monday", memory=True)
            await back_up(run, "db")
            scene, seen = Scene(run), []
            watcher = asyncio.create_task(watch(scene, seen))
            await test(scene, **parameters)
            watcher.cancel()
            assert not seen
            assert '"bug"' not in run.world.output.getvalue()

        with patch("tests.simulation.walk.cluster.Node", IsolatedNode):
            run_sequence(prepared, settles=False)

    run_test.__signature__ = inspect.Signature(list(inspect.signature(test).parameters.values())[1:])
    return run_test


def cases(values, *quick):
    return [value if value in quick else pytest.param(value, marks=pytest.mark.soak) for value in values]


def home_after(stage):
    return {"deleted": [], "moved again": ["h3"]}.get(stage, ["h2"])


@pytest.mark.parametrize("stage", cases(STAGES, "restoring", "deleted"))
@with_scene
async def test_host_that_boots_without_a_leader_asks_and_does_not_start_the_vm(scene, stage):
    await scene.fail()
    await scene.recover(stage)
    await scene.boot(h2=CURRENT)
    assert scene.old.host.running_vms() == [scene.web]
    assert not scene.answered()
    await scene.catch_up()
    assert (scene.guests(), scene.events()) == (home_after(stage), [])
    await scene.assert_cleaned_up()


@pytest.mark.parametrize("stage", cases(STAGES))
@with_scene
async def test_host_that_has_a_leader_but_catches_up_slowly_starts_nothing_meanwhile(scene, stage):
    await scene.fail()
    await scene.recover(stage)
    scene.old.has_leader = True
    await scene.boot()
    assert scene.old.host.running_vms() == []
    await scene.catch_up()
    assert (scene.guests(), scene.old.host.running_vms()) == (home_after(stage), [scene.web])
    await scene.assert_cleaned_up()


@pytest.mark.parametrize("told_by", cases(["member", "leader"], "member"))
@pytest.mark.parametrize("stage", cases(STAGES, "running"))
@with_scene
async def test_host_that_was_only_isolated_closes_the_interfaces_and_ends_the_guest(scene, stage, told_by):
    scene.may_run_twice, domains, at_power_off = True, scene.old.host.domains, []
    await scene.fail(keeps_running=True)
    began_s = scene.run.world.now_s
    await scene.recover(stage)
    assert ("h1" in scene.guests(), scene.answered()) == (True, {scene.vm.nics[0].address})
    power_off = domains.power_off

    async def observed_power_off(vm, **options):
        at_power_off.append(scene.vm.nics[0].mac in scene.filtered_macs())
        await power_off(vm, **options)

    domains.power_off, told_s = observed_power_off, scene.run.world.now_s
    scene.old.reached = {"witness": CURRENT}
    if told_by == "leader":
        scene.old.catch_up()
    await until(lambda: "h1" not in scene.guests())
    ended_s, scene.may_run_twice = scene.run.world.now_s, False
    assert ended_s - told_s < 10  # as the manual says
    await asyncio.sleep(60)
    assert (at_power_off[0], scene.answered(), scene.old.host.running_vms()) == (False, set(), [scene.web])
    await scene.catch_up()
    (event,) = scene.events()
    if (stage, told_by) == ("restoring", "leader"):
        assert event.endswith("it has not run twice")
    elif stage not in ("requested", "restoring"):
        assert abs(parse_duration_s(event.rpartition("up to ")[2]) - (ended_s - began_s)) < 3
    assert scene.guests() == home_after(stage)
    await scene.assert_cleaned_up()


@with_scene
async def test_host_that_reaches_nobody_starts_the_vm_until_it_is_told_and_then_never_again(scene):
    scene.may_run_twice = True
    await scene.fail()
    await scene.recover()
    await scene.boot(h2=OLDER_RELEASE)
    assert scene.guests() == ["h1", "h2"]
    scene.old.reached = {"h2": OLDER_RELEASE, "witness": CURRENT}
    await until(lambda: scene.guests() == ["h2"])
    scene.may_run_twice = False
    scene.old.lose_power()
    await scene.boot()
    assert scene.old.host.running_vms() == [scene.web]
    await scene.catch_up()
    assert len(scene.events()) == 1
    assert not scene.old.host.settings.path("newer-state.json").exists()
    await scene.assert_cleaned_up()


@with_scene
async def test_start_waits_for_the_answer_of_a_member_that_was_silent_until_then(scene):
    """The questions in the background have found nobody, and the next of them would be too late."""
    await scene.fail()
    await scene.recover()
    with patch("girginosvm.features.vm.migration.former_host.reconciler._PAUSE_S", 600):
        scene.old.start()
        await asyncio.sleep(8)
        await scene.boot(h2=CURRENT)
    assert scene.old.host.running_vms() == [scene.web]


@with_scene
async def test_vm_that_has_moved_back_keeps_its_old_disks_and_no_older_database_stops_it(scene):
    await scene.fail()
    await scene.recover()
    older = copy_database(scene.cluster)
    await scene.boot(h2=CURRENT)
    await scene.catch_up()
    await scene.do("MigrateVm", vm="db", target="h1")
    await scene.do("AddDisk", vm="db", size_gb=1)
    scene.old.isolate()
    await scene.boot(witness=older)
    assert scene.guests() == ["h1"]
    scene.old.lose_power()
    await scene.boot(witness=older)
    assert (scene.guests(), scene.events()) == (["h1"], [])
    await scene.catch_up()
    await scene.do("DestroyVm", vm="db", force=True, purge=True)
    scene.assert_retained()


@pytest.mark.soak
@with_scene
async def test_copy_on_the_old_host_overwrites_no_old_disk(scene):
    await scene.fail()
    await scene.recover()
    await scene.catch_up()
    await scene.do("PrepareVm", vm="db", target="h1")
    scene.assert_retained()
    await scene.do("DestroyVm", vm="db", force=True, purge=True)
    await scene.assert_cleaned_up()


@with_scene
async def test_vm_whose_recovery_fails_starts_again_from_its_old_disks_when_any_member_says_so(scene):
    await scene.fail()
    await scene.recover("restoring")
    older = copy_database(scene.cluster)
    await scene.boot(witness=older)
    assert scene.guests() == []
    (operation,) = scene.cluster.list("ListOperations", filter="state=running,kind=vm.restore")
    assert await scene.run.do("CancelOperation", operation=operation.id) == ""
    await until(lambda: scene.run.find_vm("db").node == "h1")
    await scene.boot(witness=older, h2=CURRENT)
    assert scene.guests() == ["h1"]
    await scene.catch_up()
    host = scene.old.host
    assert (scene.guests(), host.read(scene.run.find_vm("db").disks[0].path)) == (["h1"], NEWER)
    assert host.state.section("tpms")[scene.vm.id] == host.state.section("uefi_variables")[scene.vm.id] == NEWER


@pytest.mark.soak
@with_scene
async def test_host_that_returns_before_the_command_keeps_its_vm(scene):
    await scene.fail()
    await scene.boot(h2=CURRENT)
    assert scene.guests() == ["h1"]
    await scene.catch_up()
    assert await scene.run.do("RecoverVm", vm="db") == "node-answers"
    assert (scene.guests(), scene.old.host.read(scene.vm.disks[0].path)) == (["h1"], NEWER)


@pytest.mark.soak
@with_scene
async def test_guest_is_ended_although_its_filter_cannot_be_removed(scene):
    async def refuse(rules):
        raise HostError("program-failed", "nft has failed")

    scene.may_run_twice = True
    await scene.fail(keeps_running=True)
    await scene.recover()
    scene.old.host.filter.apply, scene.old.reached = refuse, {"h2": CURRENT}
    await asyncio.sleep(12)
    assert (scene.guests(), scene.answered()) == (["h2"], set())


@pytest.mark.parametrize("call", cases(range(1, 13), 3))
@with_scene
async def test_agent_that_crashes_during_the_return_loses_nothing(scene, call):
    scene.may_run_twice = True
    await scene.fail(keeps_running=True)
    await scene.recover("deleted")
    await scene.run.do("crash_agent_after", node="h1", call=call)
    await scene.catch_up()
    scene.old.host.state.fatal.clear()
    assert (scene.guests(), len(scene.events())) == ([], 1)
    await scene.assert_cleaned_up()
