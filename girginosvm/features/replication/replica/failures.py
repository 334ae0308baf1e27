"""Why DRBD has detached a copy. It reports a full pool like any other error of a disk, so the pool is looked at."""

from __future__ import annotations

import enum
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase

_FULL: Final = "disk-full"
_ERROR: Final = "replica-detached"
PROBLEM_CODES: Final = (_FULL, _ERROR)
BOOT_WAIT: Final = "replica-not-ready"


class Failure(enum.Enum):
    """What is known about a detached copy."""

    FULL = enum.auto()
    WAS_FULL = enum.auto()  # there is space again, so the copy is attached without a user
    ERROR = enum.auto()


def reported_failure(problem_code: str) -> Failure | None:
    """Return the failure that an earlier process has reported with this code, or None."""
    return {_FULL: Failure.FULL, _ERROR: Failure.ERROR}.get(problem_code)


def next_failure(before: Failure | None, *, is_full: bool) -> Failure:
    """Return what is known about a copy that is detached now. Only the first look at its pools decides on the cause."""
    if before is Failure.ERROR or (before is None and not is_full):
        return Failure.ERROR
    return Failure.FULL if is_full else Failure.WAS_FULL


def describe_doubt(vm_name: str) -> HostError:
    """Return why a VM does not start from a copy that was attached again, but not compared with the other one."""
    detail = phrase(
        "this copy had an error and may lack writes, so the VM waits for the other copy; if the other copy "
        "is permanently lost, run: girginosvm ha repair {vm} --force",
        vm=vm_name,
    )
    return HostError("replica-detached", detail)


def describe_wait_for_last_write(vm_name: str, *, has_moved: bool) -> HostError:
    """Return why a VM waits without a time limit after a boot."""
    if has_moved:
        detail = phrase(
            "the host went down just as the VM moved to it, so its copy may lack the last write; the VM waits "
            "until the copies are connected; to start without that write: girginosvm ha repair {vm} --force",
            vm=vm_name,
        )
    else:
        detail = phrase(
            "after a boot the VM waits for the other copy, which may have newer writes; "
            "to start without it: girginosvm ha repair {vm} --force",
            vm=vm_name,
        )
    return HostError("replica-not-ready", detail)


def describe_boot_wait(vm_name: str, seconds: int, *, may_lose_write: bool) -> HostError:
    """Return why a VM does not start at once after a boot without the standby node."""
    if may_lose_write:
        warning = phrase(
            "the host went down just as the VM moved to it, so its copy may lack the last write; the VM waits up "
            "to {seconds} s for the other host, and then starts without that write; to wait longer: girginosvm "
            "cluster safeguard set last-write --enabled",
            seconds=seconds,
        )
        return HostError("replica-not-ready", warning)
    detail = phrase(
        "after a boot the VM waits up to {seconds} s for the other copy, which may have newer writes; "
        "to start without it: girginosvm ha repair {vm} --force",
        seconds=seconds,
        vm=vm_name,
    )
    return HostError("replica-not-ready", detail)


def describe_failure(failure: Failure, vm_name: str) -> HostError:
    """Return the problem that a node reports about its detached copy."""
    if failure is Failure.ERROR:
        detail = phrase(
            "the copy was detached after a disk error; repair the disk, then run: girginosvm ha repair {vm}",
            vm=vm_name,
        )
        return HostError("replica-detached", detail)
    detail = phrase(
        "the copy was detached because its storage pool is full; it is attached again when there is free space"
    )
    return HostError("disk-full", detail)
