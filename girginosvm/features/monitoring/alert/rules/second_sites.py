"""The rule for a second site that could not take the VMs of its first site over as it should."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.second_site.queries import SiteVm, site_problem, site_vms
from girginosvm.features.backup.second_site.records import all_sites
from girginosvm.features.backup.vm_backup.scan_results import unreachable_destinations
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command

_OVERVIEW: Final = "girginosvm backup site status"


def _not_ready(situation: Situation) -> Iterator[Cause]:
    db = situation.db
    for site in all_sites(db):
        if problem := site_problem(db, site):
            name = get_destination(db, site.destination).name
            yield Cause(
                resource="destination",
                object=site.destination,
                name=name,
                message=problem,
                advice=command(f"girginosvm vm backup scan {name}"),
            )
        if site.destination in unreachable_destinations(db):
            continue  # each VM would repeat that
        for vm in site_vms(db, site, situation.now_ms):
            if message := _describe(vm):
                advice = command(f"{_OVERVIEW} {vm.destination}")
                yield Cause(
                    resource="destination",
                    object=f"{site.destination}/{vm.id}",
                    name=vm.name,
                    message=message,
                    advice=advice,
                )


def _describe(vm: SiteVm) -> Message | None:
    if vm.state == "old":
        return phrase(
            "the copy of VM {name} at this second site is outdated: it dates from {time}",
            name=vm.name,
            time=vm.backup_at,
        )
    if vm.state in ("blocked", "outdated"):
        return phrase("this second site could not restore VM {name}: {reason}", name=vm.name, reason=vm.problem_said)
    if vm.state == "test-failed":
        return phrase("the last restore test of VM {name} has failed", name=vm.name)
    return None


RULES: Final = (
    Rule(
        name="second-site-not-ready",
        description=phrase("at a second site, the copy of a VM is old, cannot be restored, or has failed its test"),
        severity="critical",
        delay_s=600,
        find=_not_ready,
        overview=_OVERVIEW,
        interval_s=300,
        limit=10,
    ),
)
