"""The options of a backup policy, which its command and the preview of a change share."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Request
from girginosvm.core.fields import SCHEDULE_ZONE_HELP, Name, field
from girginosvm.features.shared.selector import MATCH_HELP, Match
from girginosvm.features.vm.vm.new_hardware import Tag

_Count = Annotated[int, msgspec.Meta(ge=0, le=400)]
_Project = Annotated[str, msgspec.Meta(min_length=1, max_length=63)]
_Vm = Annotated[str, msgspec.Meta(min_length=1, max_length=127)]


class PolicyFields(Request, frozen=True, kw_only=True):
    """An option that is left out stays as it is."""

    name: Annotated[Name, field("Name of the policy.")]
    destination: Annotated[
        str, field("Where the backups go; needed for a new policy.", resource="destination", max_length=63)
    ] = ""
    all_vms: Annotated[bool | None, field("Back up all VMs, including future ones.", flag="all")] = None
    projects: Annotated[
        Annotated[tuple[_Project, ...], msgspec.Meta(max_length=100)] | None,
        field("Back up the VMs of these projects.", flag="project"),
    ] = None
    tags: Annotated[
        Annotated[tuple[Tag, ...], msgspec.Meta(max_length=32)] | None,
        field("Back up the VMs that have one of these tags.", flag="tag", separated=True),
    ] = None
    vms: Annotated[
        Annotated[tuple[_Vm, ...], msgspec.Meta(max_length=500)] | None,
        field("Back up these VMs.", flag="vm", resource="vm"),
    ] = None
    add_vms: Annotated[
        tuple[_Vm, ...],
        field("Also back up these VMs; the other VMs stay.", flag="add-vm", resource="vm", max_length=500, since=3),
    ] = ()
    plans: Annotated[
        Annotated[tuple[Name, ...], msgspec.Meta(max_length=1000)] | None,
        field('Also back up the VMs of these plans; "": no plans.', flag="plan", separated=True, since=2),
    ] = None
    match: Annotated[Match | None, field(f"{MATCH_HELP} Default: any.", since=3)] = None
    center: Annotated[bool | None, field("Back up the center.")] = None
    cron: Annotated[str, field("When the window opens, as in crontab. Default: 0 1 * * *", max_length=100)] = ""
    schedule_zone: Annotated[str, field(SCHEDULE_ZONE_HELP, max_length=200, since=3)] = ""
    window: Annotated[
        str,
        field(
            "How long backups may run and are tried again, from 1m to 7d. Default: 6h.", duration="hours", max_length=40
        ),
    ] = ""
    bandwidth_mib_s: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=100_000)] | None,
        field(
            "Bandwidth limit for each backup of a VM, in MiB per second; 0: no limit.", flag="bandwidth", unit="MiB/s"
        ),
    ] = None
    keep_last: Annotated[_Count | None, field("Keep this many of the newest backups.")] = None
    keep_hourly: Annotated[
        _Count | None, field("Keep the newest backup of each hour, for this many hours.", since=2)
    ] = None
    keep_daily: Annotated[_Count | None, field("Keep the newest backup of each day, for this many days.")] = None
    keep_weekly: Annotated[_Count | None, field("Keep the newest backup of each week, for this many weeks.")] = None
    keep_monthly: Annotated[_Count | None, field("Keep the newest backup of each month, for this many months.")] = None
    keep_yearly: Annotated[
        _Count | None, field("Keep the newest backup of each year, for this many years.", since=2)
    ] = None
    keep_within: Annotated[
        str,
        field(
            "Keep all backups made within this time before the newest: 1h to 30d, or off. Default: 24h, "
            "or off with --keep-last.",
            duration="days",
            max_length=40,
            since=2,
        ),
    ] = ""
    time_zone: Annotated[
        str,
        field(
            "Time zone in which the retention counts days, such as Europe/Istanbul. Default: the "
            "--schedule-zone of a new policy.",
            max_length=200,
            since=2,
        ),
    ] = ""
    keep_deleted: Annotated[
        str,
        field(
            "How long backups stay after their VM is deleted: 1d to 3650d, or forever (default).",
            duration="days",
            max_length=40,
        ),
    ] = ""
    keep_inherited: Annotated[
        bool | None,
        field(
            "Keep all backups from before the last restore of the center, and the backups that a "
            "destination already had when the policy began to use it. A restore of the center or a change "
            "of the destination switches this on."
        ),
    ] = None
    keep_utc_days: Annotated[
        bool | None,
        field(
            "Also keep the backups that the rule of releases before 0.4.0 would keep, which counted days in UTC.",
            since=2,
        ),
    ] = None
    verify: Annotated[bool | None, field("Read each new backup of a VM back from the destination.", since=2)] = None
    copy_to: Annotated[
        str, field("Copy each new backup to this second destination.", resource="destination", max_length=63, since=2)
    ] = ""
    copy_keep: Annotated[
        str, field("Retention of the copies, such as daily=7,monthly=12, or same (default).", max_length=100, since=2)
    ] = ""
    copy: Annotated[bool | None, field("--no-copy ends the copying; the copies stay.", since=2)] = None
    restore_test: Annotated[
        str,
        field(
            "How often a backup of each VM is booted, from 1m to 365d, or off. Default: 30d.",
            duration="days",
            max_length=40,
        ),
    ] = ""
    enabled: Annotated[
        bool | None, field("Whether the policy runs; --no-enabled also cancels its running backups of VMs.")
    ] = None
