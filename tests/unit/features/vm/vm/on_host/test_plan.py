"""The steps that are planned for a VM, with their reasons."""

import msgspec
import pytest

from girginosvm.core.host.host_types import DiskSpec, ObservedDomain, ObservedNic, PowerState
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.texts.messages import message
from girginosvm.features.vm.snapshot.commands import RevertSnapshotTask
from girginosvm.features.vm.vm.desired_state import DesiredDisk, DesiredNic, DesiredVm
from girginosvm.features.vm.vm.on_host import task_plan
from girginosvm.features.vm.vm.on_host.plan import (
    Adopt,
    Define,
    Done,
    EndCrashedGuest,
    EnsureSeed,
    EnsureVolume,
    FullDisk,
    ObservedVm,
    PowerOff,
    Reboot,
    RemoveFiles,
    RequirePool,
    Shutdown,
    Start,
    Step,
    Undefine,
    VolumeMissing,
    Wait,
    guest_lacks,
    plan,
)
from girginosvm.features.vm.vm.on_host.report_diff import disks_never_created
from girginosvm.features.vm.vm.options import OPTIONS, VmOptions
from girginosvm.features.vm.vm.records import StoredTask
from tests.support.changed_options import CHANGED_OPTIONS

DISK = DesiredDisk("/pool/a.qcow2", "qcow2", 1)
NIC = DesiredNic("52:54:00:00:00:01", "gvm1", "br0", 1500)


def desired(**changes: object) -> DesiredVm:
    fields: dict[str, object] = {
        "id": "a",
        "name": "a",
        "generation": 1,
        "power": "on",
        "stop_mode": "",
        "stop_deadline_ms": 0,
        "reboot_requests": 0,
        "reboot_force": False,
        "deletion": "",
        "adopted": False,
        "vcpu": 1,
        "memory_bytes": 1,
        "firmware": "bios",
        "disks": (DISK,),
        "nics": (NIC,),
    }
    return DesiredVm(**{**fields, **changes})  # type: ignore[arg-type]


def domain(power: PowerState = PowerState.RUNNING, generation: int = 1, managed: bool = True) -> ObservedDomain:
    disks = (DiskSpec(DISK.path, "qcow2", "vda", serial="a-0"), DiskSpec("/seed", "raw", "vdb", serial="cidata"))
    hardware = {"vcpu": 1, "memory_bytes": 1, "disks": disks, "nics": (ObservedNic(NIC.mac, NIC.bridge, NIC.tap),)}
    return ObservedDomain(id="a", name="a", managed=managed, generation=generation, power=power, **hardware)


def observed(**changes: object) -> ObservedVm:
    fields: dict[str, object] = {
        "domain": None,
        "volumes": frozenset({DISK.path}),
        "bridges": frozenset({"br0"}),
        "filtered_taps": frozenset({"gvm1"}),
        "seed_written": True,
        "shutdown_sent_ms": None,
        "files_removed": False,
        "now_ms": 1000,
    }
    return ObservedVm(**{**fields, **changes})  # type: ignore[arg-type]


def kinds(steps: tuple[Step, ...]) -> list[type]:
    return [type(step) for step in steps]


def test_new_vm_is_built_defined_and_started_in_order() -> None:
    steps = plan(desired(), observed(volumes=frozenset(), seed_written=False))
    assert kinds(steps) == [EnsureVolume, EnsureSeed, Define, Start, Done]


def test_vm_waits_for_its_anti_spoofing_filter() -> None:
    assert plan(desired(), observed(filtered_taps=frozenset())) == (Wait(message("step.guard", tap="gvm1")),)


def test_vm_waits_for_its_bridge() -> None:
    assert plan(desired(), observed(bridges=frozenset())) == (Wait(message("step.bridge", bridge="br0")),)


def test_vm_in_desired_state_needs_no_step() -> None:
    assert plan(desired(), observed(domain=domain())) == (Done(),)


def test_killed_vm_is_started_again() -> None:
    assert kinds(plan(desired(), observed(domain=domain(PowerState.STOPPED)))) == [Start, Done]


def test_domain_in_unknown_state_is_left_alone() -> None:
    for one in (domain(PowerState.UNKNOWN), domain(PowerState.UNKNOWN, managed=False)):
        assert kinds(plan(desired(), observed(domain=one))) == [Wait]
        assert kinds(plan(desired(adopted=True), observed(domain=one))) == [Wait]


def test_guest_that_shut_down_stays_off_until_started() -> None:
    shut_down = ObservedDomain(
        id="a", name="a", managed=True, generation=1, power=PowerState.STOPPED, reason="shutdown"
    )
    assert plan(desired(reported_generation=1), observed(domain=shut_down)) == (Done(),)
    assert kinds(plan(desired(generation=2, reported_generation=1), observed(domain=shut_down))) == [
        Define,
        Start,
        Done,
    ]


def test_unmanaged_domain_with_same_id_is_never_touched() -> None:
    assert kinds(plan(desired(deletion="purge"), observed(domain=domain(managed=False)))) == [Wait]


def test_domain_with_newer_generation_is_left_alone() -> None:
    assert kinds(plan(desired(), observed(domain=domain(generation=7)))) == [Wait]


def test_shutdown_request_is_repeated_for_15_minutes() -> None:
    """A guest that is still starting ignores the first ones."""
    off = desired(power="off", stop_mode="graceful", requested_ms=1000)
    running = domain()
    waiting = plan(off, observed(domain=running, shutdown_sent_ms=1000, now_ms=20_999))
    assert waiting == (Wait(message("step.stops"), 21_000, is_expected=True),)
    assert kinds(plan(off, observed(domain=running, shutdown_sent_ms=1000, now_ms=21_000))) == [Shutdown, Wait]
    late = plan(off, observed(domain=running, shutdown_sent_ms=900_000, now_ms=1_000_000))
    assert late == (Wait(message("step.stops"), is_expected=True),)


def test_graceful_stop_asks_and_then_waits() -> None:
    off = desired(power="off", stop_mode="graceful", generation=2)
    assert kinds(plan(off, observed(domain=domain(generation=2)))) == [Shutdown, Wait]
    assert kinds(plan(off, observed(domain=domain(generation=2), shutdown_sent_ms=0))) == [Wait]
    assert kinds(plan(off, observed(domain=domain(PowerState.STOPPED, 2)))) == [Done]


def test_guest_is_powered_off_after_the_deadline() -> None:
    off = desired(power="off", stop_mode="graceful", stop_deadline_ms=5000)
    assert kinds(plan(off, observed(domain=domain(), shutdown_sent_ms=0, now_ms=4999))) == [Wait]
    assert kinds(plan(off, observed(domain=domain(), shutdown_sent_ms=0, now_ms=5000))) == [PowerOff, Done]


def test_reboot_happens_once_per_request() -> None:
    assert kinds(plan(desired(reboot_requests=1), observed(domain=domain()))) == [Reboot, Done]
    assert kinds(plan(desired(reboot_requests=1, reported_reboots=1), observed(domain=domain()))) == [Done]


def test_reboot_counted_by_host_is_not_repeated() -> None:
    counted = ObservedDomain(id="a", name="a", managed=True, generation=1, power=PowerState.RUNNING, reboot_count=1)
    assert plan(desired(reboot_requests=1), observed(domain=counted)) == (Done(),)
    assert plan(desired(reboot_requests=1, adopted=True), observed(domain=counted)) == (Done(),)
    assert kinds(plan(desired(reboot_requests=2, adopted=True), observed(domain=counted))) == [Reboot, Done]


def test_missing_disk_is_reported_and_never_replaced() -> None:
    without_disk = observed(volumes=frozenset(), domain=domain(PowerState.STOPPED))
    assert kinds(plan(desired(reported_generation=1), without_disk)) == [VolumeMissing, Start, Done]
    assert kinds(plan(desired(reported_generation=0), without_disk)) == [EnsureVolume, Start, Done]


def test_vm_that_waits_for_a_fence_does_not_miss_a_disk_that_cannot_be_listed() -> None:
    """An array may answer nothing during a fence. The pause after a failure would then delay the start."""
    silent_pool = observed(volumes=frozenset(), unreadable=frozenset({"/pool"}))
    steps = plan(desired(reported_generation=1, awaits_fence=True), silent_pool)
    assert VolumeMissing not in kinds(steps)
    assert steps[-1] == Wait(message("step.fence"))


def test_vm_with_missing_disk_can_be_stopped() -> None:
    without_disk = observed(volumes=frozenset(), domain=domain(generation=2))
    off = desired(power="off", stop_mode="force", generation=2, reported_generation=1)
    assert kinds(plan(off, without_disk)) == [PowerOff, Done]


def test_deletion_is_done_when_files_are_removed() -> None:
    assert kinds(plan(desired(deletion="purge"), observed())) == [RemoveFiles, Done]
    assert plan(desired(deletion="purge"), observed(files_removed=True, volumes=frozenset())) == (Done(),)
    assert plan(desired(deletion="keep"), observed(files_removed=True)) == (Done(),)
    assert kinds(plan(desired(deletion="purge"), observed(files_removed=True, domain=domain()))) == [
        PowerOff,
        Undefine,
        RemoveFiles,
        Done,
    ]


def test_deletion_removes_domain_first_and_disks_only_if_purged() -> None:
    steps = plan(desired(deletion="keep"), observed(domain=domain()))
    assert kinds(steps) == [PowerOff, Undefine, RemoveFiles, Done]
    assert RemoveFiles(()) in steps
    assert RemoveFiles((DISK.path,)) in plan(desired(deletion="purge"), observed())


def test_purge_after_deletion_removes_retained_disks() -> None:
    assert RemoveFiles((DISK.path,)) in plan(desired(deletion="purge"), observed(files_removed=True))


def test_adopted_domain_deleted_early_is_marked_first() -> None:
    steps = plan(desired(deletion="keep", adopted=True, disks=()), observed(domain=domain(managed=False)))
    assert kinds(steps) == [Adopt, PowerOff, Undefine, RemoveFiles, Done]


def test_only_disks_never_created_are_not_retained() -> None:
    without_disks = observed(volumes=frozenset())
    assert disks_never_created(desired(deletion="keep"), without_disks) == (0,)
    assert disks_never_created(desired(deletion="keep", reported_generation=1), without_disks) == ()
    assert disks_never_created(desired(deletion="keep"), observed()) == ()
    assert disks_never_created(desired(), without_disks) == ()


def paused(reason: str, generation: int = 1) -> ObservedDomain:
    return msgspec.structs.replace(domain(PowerState.PAUSED, generation), reason=reason)


REACHED = desired(reported_generation=1)
REQUESTED = desired(generation=2, reported_generation=1)


def test_guest_paused_by_full_disk_resumes_with_free_space() -> None:
    assert kinds(plan(REACHED, observed(domain=paused("ioerror"), now_ms=60_000))) == [Start, Done]
    assert kinds(plan(REACHED, observed(domain=paused("ioerror"), full_pool="/pool"))) == [FullDisk, Done]
    resumed_before = observed(domain=paused("ioerror"), now_ms=60_000, resumed_ms=50_000)
    assert kinds(plan(REACHED, resumed_before)) == [Wait]


def test_resume_after_io_error_names_no_cause() -> None:
    """libvirt gives the same reason for a full disk, a failed one and a lost NFS lock."""
    steps = plan(REACHED, observed(domain=paused("ioerror"), now_ms=60_000))
    assert steps[0] == Start("an I/O error paused it, and its disks may work again")


@pytest.mark.parametrize("reason", ["user", "unexplained", "asleep", "watchdog"])
def test_guest_paused_by_hand_resumes_on_request(reason: str) -> None:
    assert kinds(plan(REACHED, observed(domain=paused(reason)))) == [Done]
    assert kinds(plan(REQUESTED, observed(domain=paused(reason, 2)))) == [Start, Done]
    assert kinds(
        plan(desired(generation=2, reported_generation=1, reboot_requests=1), observed(domain=paused(reason, 2)))
    ) == [
        Start,
        Reboot,
        Done,
    ]


@pytest.mark.parametrize("reason", ["snapshot", "migration", "postcopy", "postcopy failed"])
def test_guest_that_libvirt_works_on_or_that_may_run_elsewhere_is_not_resumed(reason: str) -> None:
    (wait,) = plan(REACHED, observed(domain=paused(reason)))
    assert isinstance(wait, Wait)
    assert not wait.is_expected  # so that it becomes a problem if it lasts
    assert kinds(plan(REQUESTED, observed(domain=paused(reason, 2)))) == [Wait]


@pytest.mark.parametrize("reason", ["user", "ioerror", "migration", "postcopy failed", "api error", "unexplained"])
def test_reset_of_a_paused_guest_needs_no_resume(reason: str) -> None:
    reset = desired(generation=2, reported_generation=1, reboot_requests=1, reboot_force=True)
    assert kinds(plan(reset, observed(domain=paused(reason, 2), full_pool="/pool"))) == [PowerOff, Done]


@pytest.mark.parametrize("reason", ["internal error", "panicked"])
def test_crashed_guest_is_ended_at_most_every_30_seconds(reason: str) -> None:
    def steps(crashed_ms: int | None) -> list[type]:
        return kinds(plan(REACHED, observed(domain=paused(reason), now_ms=60_000, crashed_ms=crashed_ms)))

    assert (steps(None), steps(30_000), steps(30_001)) == ([EndCrashedGuest, Done], [EndCrashedGuest, Done], [Wait])


def test_paused_guest_resumes_before_shutdown_but_not_power_off() -> None:
    off = desired(power="off", stop_mode="graceful", generation=2, reported_generation=1)
    assert kinds(plan(off, observed(domain=paused("user", 2)))) == [Start, Shutdown, Wait]
    power_off = desired(power="off", stop_mode="force", generation=2, reported_generation=1)
    assert kinds(plan(power_off, observed(domain=paused("ioerror", 2), full_pool="/pool"))) == [PowerOff, Done]


@pytest.mark.parametrize(("deletion", "reported_generation"), [("purge", 1), ("keep", 0)])
def test_disk_that_cannot_be_seen_is_neither_deleted_nor_never_created(deletion: str, reported_generation: int) -> None:
    vm = desired(deletion=deletion, reported_generation=reported_generation)
    host = observed(volumes=frozenset(), files_removed=True, unreadable=frozenset({"/pool"}))
    assert plan(vm, host) == (RequirePool("/pool"), Done())


@pytest.mark.parametrize("option", OPTIONS, ids=lambda option: option.name)
def test_guest_lacks_a_changed_option_as_declared(option) -> None:
    disks = (DISK, DesiredDisk("/pool/b.qcow2", "qcow2", 1, number=1))
    guest = msgspec.structs.replace(domain(), disks=(*domain().disks, DiskSpec("/b", "qcow2", "vdc", serial="a-1")))
    guest = msgspec.structs.replace(guest, processor=GuestProcessor(model="Westmere", machine_type="pc-q35-7.2"))
    options = VmOptions().taking([option.name], CHANGED_OPTIONS)
    changed = desired(disks=disks, options=options, nested=options.nested)
    assert guest_lacks(desired(disks=disks), guest) == ""
    assert guest_lacks(changed, guest) == option.guest_lacks


def test_moment_for_which_a_revert_runs_its_guest_is_not_reported() -> None:
    fields = msgspec.json.encode(RevertSnapshotTask(id="s", name="s", memory_path="/pool/s")).decode()
    task = StoredTask(vm="a", created_index=1, kind=RevertSnapshotTask.kind, task=fields, operation="o")
    vm = desired(task=task, reported_state="paused")
    assert task_plan.report(vm, observed(domain=domain()), "n") is None
    assert task_plan.report(vm, observed(domain=domain(PowerState.STOPPED)), "n") is not None
