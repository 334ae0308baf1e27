"""When a controller runs its reconciler, in virtual time.

The first pass starts at 0 s, and takes 0.1 s unless a test says otherwise. A pause follows each pass: three times as
long as the pass, and 0.25 s at most.
"""

import asyncio
import contextlib

from girginosvm.core.errors import Conflict
from girginosvm.core.logger import Logger
from girginosvm.daemon.agent.controllers import Controller, ControllerManager
from girginosvm.daemon.agent.own_changes import OwnChanges
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from tests.simulation.simulated_node import VirtualTimeLoop


class SlowReconciler:
    """A reconciler whose passes take some time."""

    name = "slow"
    watched_tables = ("vm",)
    resync_s = 30.0

    def __init__(self, duration_s: float) -> None:
        self.duration_s = duration_s
        self.run_times: list[float] = []

    async def reconcile(self, queue: WorkQueue) -> None:
        self.run_times.append(asyncio.get_running_loop().time())
        await asyncio.sleep(self.duration_s)


def run_times(
    changes: list[float], until: float, duration_s: float = 0.1, *, hurry_at: float = 0, kind: type = SlowReconciler
) -> list[float]:
    """The times at which the passes start, if the watched table changes at the given times."""
    loop, reconciler = VirtualTimeLoop(), kind(duration_s)

    async def run_controller() -> None:
        controller = Controller(reconciler, Logger(level="error"))
        for at in changes:
            loop.call_at(at, controller.notify, ("vm",))
        if hurry_at:
            loop.call_at(hurry_at, controller.hurry)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(until):
                await controller.run()

    loop.run_until_complete(run_controller())
    loop.close()
    return [round(at, 3) for at in reconciler.run_times]


def test_burst_of_changes_uses_a_quarter_of_the_time() -> None:
    """A pass of 0.04 s and its pause of 0.12 s follow each other."""
    changes = [0.01 * number for number in range(1, 90)]
    assert run_times(changes, until=0.9, duration_s=0.04) == [0.0, 0.16, 0.32, 0.48, 0.64, 0.8]


def test_pause_after_a_long_pass_is_a_quarter_of_a_second() -> None:
    """A pass of 0.25 s and the longest pause follow each other."""
    assert run_times([0.01 * number for number in range(1, 140)], until=1.5, duration_s=0.25) == [0.0, 0.5, 1.0]


def test_urgent_pass_skips_the_pause_once() -> None:
    assert run_times([0.05, 0.2], until=1.0, hurry_at=0.15) == [
        0.0,
        0.15,  # hurried, although the pause would last until 0.35
        0.5,  # the change at 0.2 waits for the end of the urgent pass at 0.25, and for a whole pause
    ]
    assert run_times([], until=1.0, hurry_at=0.05) == [0.0, 0.1]  # the urgent pass waits only for the running pass


def test_end_of_the_work_of_an_urgent_pass_skips_the_pause_once() -> None:
    class Working(SlowReconciler):
        async def reconcile(self, queue: WorkQueue) -> None:
            await super().reconcile(queue)
            if len(self.run_times) > 1:
                queue.keep_running("work", lambda: asyncio.sleep(0.05))

    assert run_times([], until=0.9, hurry_at=0.15, kind=Working) == [
        0.0,  # starts no work
        0.15,  # hurried; the pass ends at 0.25, and its work at 0.3
        0.3,  # no pause after the urgent work; the pass ends at 0.4, and its work at 0.45
        0.65,  # the whole pause after 0.4, because this work was not urgent
    ]


def test_ends_of_work_skip_pauses_only_for_a_while() -> None:
    """A pass takes 0.02 s, and its pause 0.06 s. Three pauses are skipped, since a fourth would exceed 0.2 s in all."""

    class Working(SlowReconciler):
        async def reconcile(self, queue: WorkQueue) -> None:
            await super().reconcile(queue)
            queue.keep_running("work", lambda: asyncio.sleep(0))

    assert run_times([], until=0.35, duration_s=0.02, kind=Working) == [0.0, 0.02, 0.04, 0.06, 0.14, 0.22, 0.3]


def test_change_after_a_pause_starts_a_pass_at_once() -> None:
    assert run_times([0.5], until=1.0) == [0.0, 0.5]


class VmWatcher(SlowReconciler):
    """Records which VMs each pass was about. ``watches_all_vms`` and ``fails`` apply to the passes that follow."""

    watched_tables = own_vms("vm")
    watches_all_vms = fails = False

    def __init__(self) -> None:
        super().__init__(1.0)
        self.selections: list[frozenset[str] | None] = []

    async def reconcile(self, queue: WorkQueue) -> None:
        self.selections.append(queue.changes.vms)
        await super().reconcile(queue)
        queue.watches_all_vms = self.watches_all_vms
        if self.fails:
            self.fails = False
            raise Conflict("test", "the pass has failed")


def run_manager(reconcilers: list[SlowReconciler], changes: dict[float, str], until: float) -> None:
    """At each of the times, a VM of this node changes; an empty ID stands for one of another node."""
    loop, manager = VirtualTimeLoop(), ControllerManager(Logger(level="error"))

    async def run() -> None:
        for at, vm in changes.items():
            loop.call_at(at, manager.notify, ("vm",), OwnChanges(frozenset(vm.split())))
        async with asyncio.TaskGroup() as group:
            manager.start(group, reconcilers)
            await asyncio.sleep(until)
            manager.stop()

    loop.run_until_complete(run())
    loop.close()


def test_changes_of_single_vms_do_not_postpone_the_pass_for_all() -> None:
    run_manager([watcher := VmWatcher()], {10: "a", 15: "", 20: "b"}, until=35)
    assert watcher.selections == [None, {"a"}, {"b"}, None]
    assert round(watcher.run_times[-1]) == 31


def passes_around(*, switchovers: list[float], changes: list[float], hurry_at: float = 0) -> dict[str, list[float]]:
    """The times of the passes after the first one, for the reconciler of migrations and two others."""
    loop, manager = VirtualTimeLoop(), ControllerManager(Logger(level="error"))
    reconcilers = {name: SlowReconciler(0.01) for name in ("migration", "network", "ha")}
    for name, reconciler in reconcilers.items():
        reconciler.name = name

    async def run() -> None:
        for at in switchovers:
            loop.call_at(at, manager.make_way_for_switchover)
        for at in changes:
            loop.call_at(at, manager.notify, ("vm",))
        if hurry_at:
            loop.call_at(hurry_at, manager.hurry, "ha")
        async with asyncio.TaskGroup() as group:
            manager.start(group, reconcilers.values())
            await asyncio.sleep(3)
            manager.stop()

    loop.run_until_complete(run())
    loop.close()
    return {name: [round(at, 3) for at in each.run_times[1:]] for name, each in reconcilers.items()}


def test_other_passes_wait_a_quarter_of_a_second_for_the_end_of_a_migration() -> None:
    times = passes_around(switchovers=[1], changes=[1.05, 2])
    assert times == {"migration": [1.05, 2], "network": [1.25, 2], "ha": [1.25, 2]}


def test_guest_that_hurries_one_reconciler_ends_the_wait_of_all() -> None:
    times = passes_around(switchovers=[1], changes=[1.05], hurry_at=1.1)
    assert times == {"migration": [1.05], "network": [1.1], "ha": [1.1]}


def test_pass_that_was_hurried_before_the_end_of_a_migration_does_not_wait() -> None:
    assert passes_around(switchovers=[1.006], changes=[1], hurry_at=1.005)["ha"] == [1, 1.01]


def test_migrations_that_keep_ending_do_not_keep_a_pass_waiting() -> None:
    switchovers = [1 + number / 10 for number in range(15)]
    assert passes_around(switchovers=switchovers, changes=[1.05])["network"] == [1.25]


def test_urgent_pass_for_one_vm_leaves_the_others_out() -> None:
    loop, watcher = VirtualTimeLoop(), VmWatcher()

    async def run() -> None:
        controller = Controller(watcher, Logger(level="error"))
        loop.call_at(1.1, controller.hurry, "a")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(5):
                await controller.run()

    loop.run_until_complete(run())
    loop.close()
    assert (watcher.selections, round(watcher.run_times[1], 3)) == ([None, {"a"}], 1.1)


def test_pass_after_a_failed_one_is_about_all_vms() -> None:
    watcher = VmWatcher()
    watcher.fails = True
    run_manager([watcher], {}, until=10)
    assert watcher.selections == [None, None]


def test_change_on_another_node_is_not_lost_while_a_pass_begins_to_depend_on_it() -> None:
    watcher = VmWatcher()
    watcher.watches_all_vms = True
    run_manager([watcher], {0.5: "", 10: ""}, until=20)
    assert watcher.selections == [None, None, None]


def test_routine_passes_follow_each_other_but_a_change_does_not_wait() -> None:
    run_manager(pair := [SlowReconciler(1.0), SlowReconciler(1.0)], {40: "a"}, until=45)
    assert sorted([round(at) for at in each.run_times] for each in pair) == [[0, 31, 40], [0, 32, 40]]
