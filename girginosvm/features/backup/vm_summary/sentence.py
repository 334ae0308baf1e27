"""Puts the facts of a VM into one sentence."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, cast

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.policy.records import Policy
from girginosvm.features.backup.vm_summary.backups import BackupSubject, schedule_of, selecting_policies, stay_on_host
from girginosvm.features.network.firewall.effective_rules import EffectiveRules
from girginosvm.features.network.firewall.rules import PRESETS, FirewallPolicy
from girginosvm.features.replication.protection.failover_policy import has_enough_nodes, load_policy
from girginosvm.features.shared.time_zone import zone_name
from girginosvm.features.shared.vm_summary import BackupSchedule, VmSummary
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database

_BACKUPS: Final[dict[BackupSchedule, Message]] = {
    "": phrase("not backed up"),
    "hourly": phrase("backed up hourly"),
    "nightly": phrase("backed up nightly"),
    "daily": phrase("backed up daily"),
    "weekly": phrase("backed up weekly"),
    "other": phrase("backed up on a schedule"),
}
_PROTECTION_FOLLOWS: Final = phrase("protected as soon as it has a standby node")
_FIREWALLS: Final = {
    "open": phrase("all ports open"),
    "web": phrase("HTTP and HTTPS open"),
    "db": phrase("database ports open to its own network"),
    "ssh-only": phrase("SSH open"),
    "locked": phrase("open only as far as enforced security groups allow"),
    "custom": phrase("with its own firewall rules"),
}


def _protection(db: Database) -> Message:
    """Describe a VM that has a standby node. It restarts there only while automatic failover works."""
    if load_policy(db).armed and has_enough_nodes(db):
        return phrase("protected")
    return phrase("protected as soon as automatic failover is on")


def summarize(
    db: Reader,
    *,
    project: str,
    node: str,
    pools: Iterable[str],
    networks: Iterable[str],
    firewall: FirewallPolicy,
    protect: bool,
    is_protected: bool,
    backups: BackupSubject | None,
) -> VmSummary:
    """Return the summary of a VM, from the names of its node, pools and networks.

    ``is_protected`` is false while a VM with ``protect`` has no standby node. ``backups`` is None if the VM cannot be
    backed up.
    """
    pools, networks = tuple(dict.fromkeys(pools)), tuple(dict.fromkeys(networks))
    policies = selecting_policies(db, backups) if backups else []
    preset, accepts = preset_name(firewall), accepts_connections(db, firewall, project)
    parts = [
        phrase("On {node}", node=node) if node else phrase("On a node that is not chosen yet"),
        *([phrase("in pool {pools}", pools=" + ".join(pools))] if pools else []),
        phrase("on network {networks}", networks=" + ".join(networks)) if networks else phrase("on no managed network"),
        _protection(db) if is_protected else _PROTECTION_FOLLOWS if protect else phrase("not protected"),
        _only_on_host(_backups(policies)) if stay_on_host(db, policies) else _backups(policies),
        _FIREWALLS[preset] if accepts else phrase("accepts no incoming connection"),
    ]
    sentence = _sentence(parts)
    return VmSummary(
        node=node,
        pools=pools,
        networks=networks,
        firewall=preset,
        accepts_connections=accepts,
        protect=protect,
        backup_policies=tuple(policy.name for policy in policies),
        backup_schedule=schedule_of(policies),
        says=sentence.text,
        said=sentence,
    )


def with_schedule(summary: VmSummary, schedule: BackupSchedule, *, own_disk: bool = False) -> VmSummary:
    """Return a summary as it will be once a policy with this schedule selects the VM.

    ``own_disk``: that policy keeps its backups on the VM's host.
    """
    facts = cast(list[Message], summary.said.values["facts"])
    before = _BACKUPS[summary.backup_schedule]
    after = _only_on_host(_BACKUPS[schedule]) if own_disk else _BACKUPS[schedule]
    sentence = _sentence([after if fact == before else fact for fact in facts])
    return msgspec.structs.replace(summary, backup_schedule=schedule, says=sentence.text, said=sentence)


def _only_on_host(backups: Message) -> Message:
    return phrase("{backups} but only to its own host", backups=backups)


def _sentence(facts: list[Message]) -> Message:
    return Message(phrase("{facts}.", facts="").code, {"facts": facts})


def preset_name(policy: FirewallPolicy) -> str:
    """Return the name of the preset that a firewall equals, or ``custom``."""
    return next((name for name, preset in PRESETS.items() if preset == policy), "custom")


def accepts_connections(db: Reader, policy: FirewallPolicy, project: str) -> bool:
    """Return whether the firewall of a VM may let a connection in, with its own and the enforced security groups."""
    effective = EffectiveRules(db)
    rules = (rule for _, rule in effective.with_origins(policy, effective.enforced_in(project)))
    # The first rule that accepts anything, or that refuses everything, decides. The last rule is the default.
    return next(
        rule.action == "accept"
        for rule in rules
        if rule.direction == "in" and (rule.action == "accept" or (rule.protocol == "any" and not rule.remote))
    )


def _backups(policies: list[Policy]) -> Message:
    """Say how often the VM is backed up, with the time zone if the policy runs in local time."""
    schedule = schedule_of(policies)
    zone = next((each.settings.schedule_zone for each in policies if schedule_of([each]) == schedule), "")
    return (
        phrase("{backups} ({zone})", backups=_BACKUPS[schedule], zone=zone_name(zone)) if zone else _BACKUPS[schedule]
    )
