"""Decides the next steps for one VM from its desired and its observed state. Pure.

A VM starts in this order: volumes, seed, bridge and anti-spoofing filter, domain, guest. It is deleted in the opposite
order, and its row goes last. After a crash at any point the next round finishes the rest.
"""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.guests.pauses import may_resume, pause_kind
from girginosvm.core.host.host_types import SECOND_ISO_SERIAL, Acceleration, ObservedDomain, PowerState, drive_serial
from girginosvm.core.host.hung_domains import is_hung
from girginosvm.core.host.processor_types import has_nesting
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.storage.write_gate import AWAITS_RECORD
from girginosvm.core.texts.messages import Message, message
from girginosvm.features.vm.vm.desired_state import REQUEST_TIMEOUT_MS, DesiredDisk, DesiredVm
from girginosvm.features.vm.vm.options import OPTIONS


class Wait(msgspec.Struct, frozen=True):
    """Do nothing until something changes, or until ``until_ms``.

    A request fails with the message when it has waited for ``WAIT_LIMIT_MS``. A wait that ``is_expected`` has no such
    limit: it is for a download that continues, or for the guest, which a user can power off.
    """

    message: Message
    until_ms: int = 0
    is_expected: bool = False


class EnsureVolume(msgspec.Struct, frozen=True):
    """Create a disk."""

    disk: DesiredDisk


class VolumeMissing(msgspec.Struct, frozen=True):
    """Report that a disk which existed before is missing. It is never replaced by an empty one."""

    path: str


class RequirePool(msgspec.Struct, frozen=True):
    """Report why a deletion waits for the pool at ``directory``, unless that is back by now."""

    directory: str


class LostLock(msgspec.Struct, frozen=True):
    """Report that a guest cannot write to NFS. It is not restarted, since the server may also have a passing fault."""


class FullDisk(msgspec.Struct, frozen=True):
    """Report that a guest is paused because the pool at ``path`` is full."""

    path: str


class RequireCopy(msgspec.Struct, frozen=True):
    """Report that a guest is paused because no copy of its replicated disks can be used, unless one can by now."""


class Expire(msgspec.Struct, frozen=True):
    """Withdraw an old request to shut down or reboot instead of carrying it out."""


class EnsureSeed(msgspec.Struct, frozen=True):
    """Write the cloud-init seed."""


class Define(msgspec.Struct, frozen=True):
    """Define the domain in libvirt, in this generation."""

    reason: str


class Adopt(msgspec.Struct, frozen=True):
    """Write girginosvm's metadata into an adopted domain."""


class LowerRebootCount(msgspec.Struct, frozen=True):
    """Let a domain forget the reboots that were requested before its VM got its present row, as by a join.

    ``generation`` is the one that the domain has, and keeps.
    """

    generation: int


class Start(msgspec.Struct, frozen=True):
    """Start or resume the guest. ``is_warm``: activate its warm standby, or else define the domain first."""

    reason: str
    is_warm: bool = False


class Pause(msgspec.Struct, frozen=True):
    """Pause the guest, because a user wants that."""


class Shutdown(msgspec.Struct, frozen=True):
    """Ask the guest to shut down."""


class PowerOff(msgspec.Struct, frozen=True):
    """Stop the guest at once."""

    reason: str


class EndCrashedGuest(msgspec.Struct, frozen=True):
    """End the QEMU of a guest that cannot continue, and report the crash. The VM then starts as after any crash."""


class Reboot(msgspec.Struct, frozen=True):
    """Ask the guest to reboot, or reset it."""

    force: bool


class Undefine(msgspec.Struct, frozen=True):
    """Remove the stopped domain from libvirt."""


class RemoveFiles(msgspec.Struct, frozen=True):
    """Delete the seed, the serial log and these disks."""

    disks: tuple[str, ...]


class Done(msgspec.Struct, frozen=True):
    """End a plan: the VM is as this generation describes it."""


Step = (
    Wait
    | EnsureVolume
    | VolumeMissing
    | RequirePool
    | FullDisk
    | LostLock
    | RequireCopy
    | Expire
    | EnsureSeed
    | Define
    | Adopt
    | LowerRebootCount
    | Start
    | Pause
    | Shutdown
    | PowerOff
    | EndCrashedGuest
    | Reboot
    | Undefine
    | RemoveFiles
    | Done
)
# Time between two starts of a guest that KVM stops again and again.
CRASH_INTERVAL_MS: Final = 30_000
# Time between two attempts to resume a guest that a full disk has paused.
RESUME_INTERVAL_MS: Final = 30_000
_DEVICES: Final = frozenset(("disks", "nics", *(option.name for option in OPTIONS if option.guest_lacks == "devices")))
# Time between two shutdown requests. A guest that is still starting ignores them.
SHUTDOWN_INTERVAL_MS: Final = 20_000
WAIT_LIMIT_MS: Final = 10 * 60_000


class ObservedVm(msgspec.Struct, frozen=True):
    """What the host has of one VM now."""

    domain: ObservedDomain | None
    volumes: frozenset[str]
    bridges: frozenset[str]
    filtered_taps: frozenset[str]
    seed_written: bool
    shutdown_sent_ms: int | None  # when the guest was last asked to shut down in this generation, in the log's time
    files_removed: bool  # the files of a VM that is being deleted were removed
    now_ms: int  # the log's time
    wall_ms: int = 0  # the host's time
    full_pool: str = ""  # a pool of its disks without free space; checked for paused guests only
    resumed_ms: int = 0  # when it was last resumed after a full disk had paused it
    crashed_ms: int | None = None  # when a crashed guest was last ended in this generation
    request_confirmed: bool = False  # the cluster has confirmed that the present request is not too old
    host_shuts_down: bool = False  # the host is shutting all guests down
    unreadable: frozenset[str] = frozenset()  # directories and volume groups whose volumes cannot be seen now
    has_warm_standby: bool = False  # it has no domain yet. Defining one would end its warm standby
    acceleration: Acceleration | None = None  # what the node starts guests with


def plan(desired: DesiredVm, observed: ObservedVm) -> tuple[Step, ...]:
    """Return the steps that can be taken now, in order. The last one is always ``Done`` or a ``Wait``."""
    domain = observed.domain
    if power_off := urgent_power_off(desired, observed):
        return (power_off, Done())
    if obstacle := domain and _obstacle(desired, domain):
        return (Wait(obstacle),)
    if desired.deletion:
        return _plan_deletion(desired, observed)
    if domain and has_crashed(domain) and observed.crashed_ms is not None:
        return (Wait(message("step.paused", why=domain.reason), observed.crashed_ms + CRASH_INTERVAL_MS),)
    if domain and _counts_former_reboots(desired, domain):
        return (LowerRebootCount(domain.generation), *_plan_existing(desired, observed))
    return _plan_existing(desired, observed)


def _plan_existing(desired: DesiredVm, observed: ObservedVm) -> tuple[Step, ...]:
    domain = observed.domain
    if desired.adopted:
        return _plan_adopted(desired, observed)
    if pending := _pending_image(desired, observed):
        return (Wait(pending, is_expected=pending.code != "step.image-fails"),)
    steps = _plan_files(desired, observed)
    if pending := _pending_replica(desired, observed):  # defining the domain meanwhile makes a cold start faster
        has_qemu = has_guest(domain) or observed.has_warm_standby
        return (*steps, *(() if has_qemu else _plan_definition(desired, domain)), Wait(pending))
    if desired.power == "off":
        return (*steps, *_plan_stopped(desired, observed))
    return (*steps, *_plan_running(desired, observed))


def urgent_power_off(desired: DesiredVm, observed: ObservedVm) -> PowerOff | EndCrashedGuest | None:
    """Return the power-off that has to come before every other step, or None.

    It comes first because the other steps may wait for a QEMU that does not answer.
    """
    domain = observed.domain
    if domain is None or domain.generation > desired.generation:
        return None
    if not (is_hung(domain) or (domain.managed and has_guest(domain))):
        return None
    if desired.deletion:  # otherwise the power-off is the first step of the deletion
        return PowerOff("it is being deleted") if is_hung(domain) else None
    is_repeated = observed.crashed_ms is not None and observed.now_ms < observed.crashed_ms + CRASH_INTERVAL_MS
    if has_crashed(domain) and not is_repeated:
        return EndCrashedGuest()
    if desired.power == "off":
        return forced_stop(desired, observed)
    return PowerOff("it is reset") if is_hung(domain) and _is_reset_due(desired, observed) else None


def _is_reset_due(desired: DesiredVm, observed: ObservedVm) -> bool:
    return desired.reboot_force and _reboot_is_due(desired, observed.domain) and not _is_expired(desired, observed)


def forced_stop(desired: DesiredVm, observed: ObservedVm) -> PowerOff | None:
    """Return the power-off of a VM that is to be off, if that was requested or its time for a shutdown is over."""
    if desired.stop_mode == "force":
        return PowerOff("a user has requested it")
    if desired.stop_deadline_ms and observed.now_ms >= desired.stop_deadline_ms:
        return PowerOff("the guest did not shut down in time")
    return None


def _obstacle(desired: DesiredVm, domain: ObservedDomain) -> Message | None:
    """Return why a VM's domain cannot be changed now, or None if it can."""
    if domain.power is PowerState.UNKNOWN or is_hung(domain):
        return message("step.unreadable", why=domain.reason or "no state")
    if not domain.managed and not desired.adopted:
        return message("step.domain-foreign", id=desired.id)
    if domain.generation > desired.generation:
        return message("step.domain-newer", held=domain.generation, wanted=desired.generation)
    return None


def _pending_image(desired: DesiredVm, observed: ObservedVm) -> Message | None:
    """Return the message for a new VM that waits until this node has one of its images, or None."""
    if desired.reported_generation:
        return None
    missing = [disk for disk in desired.disks if disk.path not in observed.volumes]
    return next((disk.waiting_for for disk in missing if disk.waiting_for), desired.iso_waiting_for)


def _pending_replica(desired: DesiredVm, observed: ObservedVm) -> Message | None:
    """Return the message for a VM that waits until this node may write to its disks, or None."""
    if desired.awaits_fence and desired.power == "on" and not has_guest(observed.domain):
        return message("step.fence")
    is_waiting = any(disk.is_replicated and disk.path not in observed.volumes for disk in desired.disks)
    return message("step.replica") if is_waiting and desired.power == "on" else None


def _plan_files(desired: DesiredVm, observed: ObservedVm) -> tuple[Step, ...]:
    """Return the steps that create the disks and the seed of a VM.

    If a VM was ready before and a disk is missing now (its pool is not mounted, or the file was deleted), the VM cannot
    start, but it can always be stopped. During a fence a pool may not answer, so no disk counts as missing then.
    """
    missing = [disk for disk in desired.volumes if disk.path not in observed.volumes]
    steps: list[Step] = []
    if not desired.reported_generation:
        steps += [EnsureVolume(disk) for disk in missing]
    elif desired.power == "on" and not has_guest(observed.domain) and not desired.awaits_fence:
        steps += [VolumeMissing(disk.path) for disk in missing]
    if not observed.seed_written:
        steps.append(EnsureSeed())
    return tuple(steps)


def _unreadable_pool(desired: DesiredVm, observed: ObservedVm) -> RequirePool | None:
    """Return the step for a pool in which a disk that is not observed may still exist, or None."""
    directories = (disk.path.rpartition("/")[0] for disk in desired.volumes)
    return next((RequirePool(directory) for directory in directories if directory in observed.unreadable), None)


def has_guest(domain: ObservedDomain | None) -> bool:
    """Whether the domain has a guest, running or paused."""
    return domain is not None and domain.power in (PowerState.RUNNING, PowerState.PAUSED)


def has_crashed(domain: ObservedDomain) -> bool:
    """Whether the domain has a guest that cannot continue."""
    return domain.power is PowerState.PAUSED and pause_kind(domain.reason) == "crash"


def _guest_shut_down(desired: DesiredVm, domain: ObservedDomain | None) -> bool:
    """Whether the guest shut itself down after this generation was reached. It then stays off until a user starts it.
    After a crash, a kill or a restart of the host the reason is another one, and the guest is started again."""
    is_reached = desired.reported_generation == desired.generation
    return is_reached and domain is not None and domain.power is PowerState.STOPPED and domain.reason == "shutdown"


def _plan_running(desired: DesiredVm, observed: ObservedVm) -> tuple[Step, ...]:
    reason = _network_not_ready(desired, observed)
    if reason:
        return (Wait(reason),)
    if _guest_shut_down(desired, observed.domain):
        return (Done(),)
    if observed.has_warm_standby and not observed.host_shuts_down:
        return (Start("its desired state is on", is_warm=True), Done())
    definition = _plan_definition(desired, observed.domain) or _plan_acceleration(observed)
    return (*definition, *_plan_guest(desired, observed))


def _plan_acceleration(observed: ObservedVm) -> tuple[Step, ...]:
    """Define a stopped domain again if the node has got or given up KVM since its definition."""
    domain = observed.domain
    if domain is None or has_guest(domain) or None in (domain.acceleration, observed.acceleration):
        return ()
    return () if domain.acceleration == observed.acceleration else (Define(f"it is defined for {domain.acceleration}"),)


def _plan_definition(desired: DesiredVm, domain: ObservedDomain | None) -> tuple[Step, ...]:
    if domain is None:
        return (Define("not defined"),)
    if domain.generation < desired.generation:
        return (Define(f"generation {domain.generation} is defined"),)
    if domain.host_devices and not has_guest(domain) and not (desired.host_devices and desired.power == "on"):
        return (Define("it still has devices of the host"),)
    if domain.nested != desired.nested and not has_guest(domain):  # a safeguard raises no generation
        return (Define("its nested virtualization has changed"),)
    return ()


def _plan_guest(desired: DesiredVm, observed: ObservedVm) -> tuple[Step, ...]:
    """Start or resume the guest of a defined domain, then reboot it if that was requested."""
    domain = observed.domain
    is_paused = domain is not None and domain.power is PowerState.PAUSED
    if is_paused and _is_reset_due(desired, observed) and not observed.host_shuts_down:
        return (PowerOff("it is reset"), Done())  # QEMU would stay paused after a reset, and may be unable to resume
    resume = _plan_resume(desired, observed, domain) if domain and is_paused else ()
    if resume and isinstance(resume[-1], Wait):
        return resume
    if observed.host_shuts_down:  # a paused guest could not react to the host's request
        return (*resume, Wait(message("step.host-shutdown"), is_expected=True))
    if domain is None or not has_guest(domain):
        return (Start("its desired state is on"), Done())
    if not _reboot_is_due(desired, domain):
        return (*resume, Done())
    if guest_lacks(desired, domain) and not _is_expired(desired, observed):  # only a new QEMU has the changes
        return (PowerOff("it is reset"), Done()) if desired.reboot_force else _plan_shutdown(desired, observed)
    return (*resume, Expire() if _is_expired(desired, observed) else Reboot(desired.reboot_force), Done())


def guest_lacks(desired: DesiredVm, domain: ObservedDomain | None) -> str:
    """Return what a running guest gets only at its next start.

    That is ``devices``, ``size`` (which includes firmware and processor), or an empty text for nothing.
    """
    changes = changes_at_restart(desired, domain)
    if not changes:
        return ""
    return "size" if _DEVICES.isdisjoint(changes) else "devices"


def _differs_in_nesting(desired: DesiredVm, model: str, nested: bool | None) -> bool:
    return has_nesting(model, nested) != has_nesting(model, desired.nested)


def changes_at_restart(desired: DesiredVm, domain: ObservedDomain | None) -> tuple[str, ...]:
    """Name the settings that a running guest gets only at its next start. ``iso`` is the drive and the boot order."""
    if desired.adopted or domain is None or not has_guest(domain):
        return ()
    serials, options = {disk.serial for disk in domain.disks}, desired.options
    wanted = {disk.path: desired.disk_serial(disk) for disk in desired.disks}
    is_swapped = any(wanted.get(disk.path, disk.serial) != disk.serial for disk in domain.disks)
    differs = {
        "vcpu": desired.vcpu != domain.vcpu,
        "memory": desired.memory_bytes != domain.memory_bytes,
        "firmware": desired.firmware != domain.firmware,
        "processor": domain.processor and desired.processor.differ_from(domain.processor),
        "nested": domain.processor and _differs_in_nesting(desired, domain.processor.model, domain.nested),
        "disks": {desired.seed_serial, *wanted.values()} - serials or is_swapped or domain.fails_at_fence,
        "iso": options.iso and drive_serial(boots_iso=options.boots_iso) not in serials,
        "nics": {(nic.mac, nic.number in options.disconnected) for nic in desired.nics}
        - {(nic.mac, nic.mac in domain.disconnected_nics) for nic in domain.nics},
        "host_devices": domain.host_devices and not desired.host_devices,
        "watchdog": options.watchdog != domain.watchdog,
        "second_iso": options.second_iso and SECOND_ISO_SERIAL not in serials,
        "os": options.os != domain.os,
        "boot_disks": desired.boot_targets != domain.boot_targets,
        "smbios_uuid": options.smbios_uuid != domain.smbios_uuid,
        "disk_bus": any(disk.bus != options.disk_bus for disk in domain.disks if not disk.read_only),
        "nic_model": any((nic.mac in domain.emulated_nics) != (options.nic_model == "e1000e") for nic in domain.nics),
    }
    return tuple(name for name, is_different in differs.items() if is_different)


def _plan_resume(desired: DesiredVm, observed: ObservedVm, domain: ObservedDomain) -> tuple[Step, ...]:
    """Resume a paused guest. One that a full disk paused is resumed when there is space again. One that may be part of
    a migration is never resumed here. The others are resumed by the next request, or when the host shuts down."""
    if domain.reason == AWAITS_RECORD:
        return (Start("it waits until its clients of Ceph are recorded"),)
    if pause_kind(domain.reason) == "storage":
        # With replicated disks, the other node's copy is enough.
        checks = (RequireCopy(),) if any(disk.is_replicated for disk in desired.disks) else ()
        if observed.full_pool and not checks:
            return (FullDisk(observed.full_pool),)
        if observed.now_ms - observed.resumed_ms < RESUME_INTERVAL_MS:
            if any(kind_of(disk.path).fence == "lock" for disk in desired.disks):
                return (LostLock(),)
            return (Wait(message("step.full-again"), observed.resumed_ms + RESUME_INTERVAL_MS),)
        return (*checks, Start("an I/O error paused it, and its disks may work again"))
    if not may_resume(domain.reason):
        return (Wait(message("step.paused", why=domain.reason)),)
    if desired.reported_generation >= desired.generation and not observed.host_shuts_down:
        return ()
    return (Start("it is paused, and its desired state is on"),)


def _is_expired(desired: DesiredVm, observed: ObservedVm) -> bool:
    """Whether the request is older than ``REQUEST_TIMEOUT_MS``, so that carrying it out now would surprise users.

    A node that was unreachable knows the log's time only up to its last entry, so the host's clock counts, too. The
    cluster then decides which of the two is right.
    """
    now_ms = max(observed.now_ms, observed.wall_ms)
    is_old = bool(desired.requested_ms) and now_ms - desired.requested_ms > REQUEST_TIMEOUT_MS
    return is_old and not observed.request_confirmed


def _network_not_ready(desired: DesiredVm, observed: ObservedVm) -> Message | None:
    if observed.domain is not None and observed.domain.power is PowerState.RUNNING:
        return None
    for nic in desired.nics:
        if nic.bridge not in observed.bridges:
            return message("step.bridge", bridge=nic.bridge)
        if nic.tap not in observed.filtered_taps:
            return message("step.guard", tap=nic.tap)
    return None


def _reboot_is_due(desired: DesiredVm, domain: ObservedDomain | None) -> bool:
    """Return whether a requested reboot has not been carried out yet.

    The domain's metadata counts the reboots, too, so that a node that was killed before its report does not repeat one.
    """
    counted = 0 if domain is None or _counts_former_reboots(desired, domain) else domain.reboot_count
    return desired.reboot_requests > max(desired.reported_reboots, counted)


def _counts_former_reboots(desired: DesiredVm, domain: ObservedDomain) -> bool:
    """Return whether a domain has counted more reboots than were requested. It would ignore the next requests."""
    return domain.reboot_count > desired.reboot_requests


def _plan_stopped(desired: DesiredVm, observed: ObservedVm) -> tuple[Step, ...]:
    steps = _plan_definition(desired, observed.domain)
    if not has_guest(observed.domain):
        return (*steps, Done())
    return (*steps, *_plan_shutdown(desired, observed))


def _plan_shutdown(desired: DesiredVm, observed: ObservedVm) -> tuple[Step, ...]:
    if power_off := forced_stop(desired, observed):
        return (power_off, Done())
    is_expired = _is_expired(desired, observed)
    if observed.shutdown_sent_ms is not None:
        repeat_ms = 0 if is_expired else observed.shutdown_sent_ms + SHUTDOWN_INTERVAL_MS
        if is_expired or observed.now_ms < repeat_ms:
            next_ms = min(filter(None, (repeat_ms, desired.stop_deadline_ms)), default=0)
            return (Wait(message("step.stops"), next_ms, is_expected=True),)
    elif is_expired and not desired.stop_deadline_ms:
        return (Expire(), Done())
    domain = observed.domain
    # A paused guest does not react to a shutdown request, so it is resumed first.
    resume = _plan_resume(desired, observed, domain) if domain and domain.power is PowerState.PAUSED else ()
    if resume and isinstance(resume[-1], Wait):
        return resume
    return (*resume, Shutdown(), Wait(message("step.stop-asked"), desired.stop_deadline_ms, is_expected=True))


def _plan_adopted(desired: DesiredVm, observed: ObservedVm) -> tuple[Step, ...]:
    domain = observed.domain
    if domain is None:
        return (Wait(message("step.domain-gone")),)
    steps: tuple[Step, ...] = (Adopt(),) if not domain.managed or domain.generation < desired.generation else ()
    if desired.power == "off":
        return (*steps, *(_plan_shutdown(desired, observed) if has_guest(domain) else (Done(),)))
    reason = _network_not_ready(desired, observed)
    if reason:
        return (*steps, Wait(reason))
    if _guest_shut_down(desired, domain):
        return (*steps, Done())
    return (*steps, *_plan_guest(desired, observed))


def _plan_deletion(desired: DesiredVm, observed: ObservedVm) -> tuple[Step, ...]:
    domain = observed.domain
    # Disks that are retained need not be seen, unless it is unknown whether they were created.
    needs_disks = desired.deletion == "purge" or desired.memory_files or not desired.reported_generation
    if needs_disks and (pool := _unreadable_pool(desired, observed)):
        power_off = (PowerOff("it is being deleted"),) if domain and domain.managed and has_guest(domain) else ()
        return (*power_off, pool, Done())
    paths = tuple(disk.path for disk in desired.volumes) if desired.deletion == "purge" else ()
    # The files may have been removed while the disks were still to be kept.
    if domain is None and observed.files_removed and not observed.volumes & set(paths):
        return (Done(),)
    steps: list[Step] = []
    if domain is not None:
        # The VM is deleted before its metadata was written. Without that, the host's driver refuses to touch the
        # domain.
        if desired.adopted and not domain.managed:
            steps.append(Adopt())
        if has_guest(domain):
            steps.append(PowerOff("it is being deleted"))
        steps.append(Undefine())
    return (*steps, RemoveFiles(paths), Done())
