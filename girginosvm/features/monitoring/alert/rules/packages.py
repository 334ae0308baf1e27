"""The rules about the packages of hosts. Hosts report only while the daily check is on."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.host_packages.records import PackageSummary, summaries
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.records import Severity
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command
from girginosvm.features.storage.health.members import load_members

_OVERVIEW: Final = "girginosvm node list --packages"
_HOUR_S: Final = 3600


def _rule(
    name: str,
    description: Message,
    *,
    count: Callable[[PackageSummary], int],
    message: Callable[[str, int], Message],
    advice: str,
    delay_s: int,
    severity: Severity = "warning",
) -> Rule:
    """Return a rule with a cause for each host whose ``count`` is not 0. ``advice`` gets the host's name appended."""

    def find(situation: Situation) -> Iterator[Cause]:
        counts = {node: count(summary) for node, summary in summaries(situation.db).items() if count(summary)}
        for member in load_members(situation.db) if counts else ():
            if member.id in counts:
                yield Cause(
                    resource="node",
                    object=member.id,
                    name=member.name,
                    node=member.id,
                    message=message(member.name, counts[member.id]),
                    advice=command(f"{advice} {member.name}"),
                    is_hidden=severity != "critical" and situation.is_excused(member.id),
                )

    return Rule(
        name=name,
        description=description,
        severity=severity,
        delay_s=delay_s,
        find=find,
        overview=_OVERVIEW,
        interval_s=60,
    )


RULES: Final = (
    _rule(
        "security-updates",
        phrase("security updates are available for a host"),
        count=lambda summary: summary.security,
        message=lambda name, count: phrase(
            "security updates are available for node {name}: {count}", name=name, count=count
        ),
        advice="girginosvm node upgrade --security",
        delay_s=0,
    ),
    _rule(
        "packages-waiting",
        phrase("package updates other than security updates are available for a host"),
        count=lambda summary: summary.waiting - summary.security,
        message=lambda name, count: phrase(
            "package updates are available for node {name}: {count}", name=name, count=count
        ),
        advice="girginosvm node upgrade",
        delay_s=7 * 24 * _HOUR_S,
    ),
    _rule(
        "reboot-needed",
        phrase("installed packages take effect only with a reboot of their host"),
        count=lambda summary: summary.needs_reboot,
        message=lambda name, _: phrase("node {name} needs a reboot for its new packages", name=name),
        advice="girginosvm node upgrade --reboot-only",
        delay_s=_HOUR_S,
    ),
    _rule(
        "qemu-outdated",
        phrase("VMs still run a QEMU that has been replaced"),
        count=lambda summary: summary.old_qemu,
        message=lambda name, count: phrase("VMs run an old QEMU on node {name}: {count}", name=name, count=count),
        advice=_OVERVIEW,
        delay_s=_HOUR_S,
    ),
    _rule(
        "packages-damaged",
        phrase("an installation has left packages of a host incomplete"),
        count=lambda summary: summary.is_damaged,
        message=lambda name, _: phrase("the packages of node {name} need repair", name=name),
        advice=_OVERVIEW,
        delay_s=0,
        severity="critical",
    ),
    _rule(
        "package-check-failed",
        phrase("a host cannot check for package updates"),
        count=lambda summary: summary.has_failed,
        message=lambda name, _: phrase("node {name} cannot check for package updates", name=name),
        advice=_OVERVIEW,
        delay_s=25 * _HOUR_S,  # two checks have failed
    ),
)
