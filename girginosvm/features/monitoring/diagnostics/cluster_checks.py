"""Checks of the cluster as this node sees it: Raft, keys, clocks, releases and tokens."""

from __future__ import annotations

from typing import Final

from girginosvm.features.access.auth.service import tokens_without_expiry
from girginosvm.features.access.center import certificates
from girginosvm.features.access.portal.acme import get_order_plan
from girginosvm.features.cluster.membership.service import old_keys, removed_since
from girginosvm.features.cluster.node.service import node_name, unresponsive_nodes
from girginosvm.features.ha.failover.queries import all_protections
from girginosvm.features.monitoring.diagnostics.facts import Facts, Isolation, Situation
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check, State
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.shared.restore_pause import is_rehearsal

LEADER_LATE_MS: Final = 1_000  # a leader sends ten messages a second
MAX_LAG_ENTRIES: Final = 200  # as ``CAUGHT_UP_ENTRIES`` of the Raft layer
CLOCK_OFFSET_WARN_MS: Final = 5_000
CLOCK_OFFSET_FAIL_MS: Final = 60_000
LOG_AHEAD_WARN_MS: Final = 600_000
_DAY_MS: Final = 86_400_000
_OLD_TOKEN_MS: Final = 180 * _DAY_MS
_HOSTING_NODE: Final = "SELECT node FROM vm WHERE id = ?1 UNION SELECT node FROM vm_foreign WHERE id = ?1 ORDER BY node"


def check_raft(facts: Facts) -> list[Check]:
    """Changes are possible, and this node is a working member of the cluster."""
    quorum = facts.quorum
    if quorum is None:
        return [check_result("raft", "fail", "raft.away", "raft", why=facts.raft_error)] if facts.raft_error else []
    if facts.removed_notice:
        return [check_result("raft", "fail", "raft.removed", "raft.removed", why=facts.removed_notice)]
    if facts.split_notice:  # a leader and a majority do not help: there are two clusters
        return [check_result("raft", "fail", "raft.removed", "raft.parted", why=facts.split_notice)]
    if quorum.code == "quorum.halted":
        return [check_result("raft", "fail", "quorum.halted", "raft", **quorum.values)]
    if quorum.code == "quorum.lacking":
        return [check_result("raft", "fail", "raft.lacking", "raft.lacking", **quorum.values)]
    if not quorum.quorum:
        return [check_result("raft", "fail", quorum.code, "raft.stands", **quorum.values)]
    others = [member for member in quorum.members if not member.here]
    unreachable = ", ".join(member.name for member in others if member.reached is False)
    if unreachable:
        values: dict[str, str | int] = {
            "leader": quorum.leader,
            "reached": quorum.voters_reached,
            "voters": quorum.voters,
        }
        return [check_result("raft", "warn", "raft.unreached", "raft.unreached", names=unreachable, **values)]
    if quorum.leader_age_ms is not None and quorum.leader_age_ms >= LEADER_LATE_MS:
        return [check_result("raft", "warn", "raft.late", "raft.late", seconds=f"{quorum.leader_age_ms / 1000:.1f}")]
    api_unreachable = ", ".join(member.name for member in others if member.reached and member.panel is False)
    if api_unreachable:
        return [check_result("raft", "warn", "raft.closed", "raft.closed", names=api_unreachable)]
    return [check_result("raft", "ok", quorum.code, **quorum.values)]


def unknown_results(checks: list[str]) -> Check:
    """Return the warning that stands for the results of these checks while no report can be stored."""
    return check_result("stored data", "warn", "stored.outdated", "raft.stands", names=", ".join(dict.fromkeys(checks)))


def check_lag(facts: Facts) -> list[Check]:
    """No member lacks many entries, and this node has applied its own."""
    if facts.quorum is None:
        return []
    lag = {member.name: member.lag for member in facts.quorum.members if not member.here and member.lag is not None}
    results = [
        check_result("lag", "warn", "lag.lacks", "lag", name=name, count=count)
        for name, count in sorted(lag.items())
        if count > MAX_LAG_ENTRIES
    ]
    if facts.unapplied_entries > MAX_LAG_ENTRIES:
        results.insert(0, check_result("lag", "warn", "lag.not-applied", "lag", count=facts.unapplied_entries))
    return results or ([check_result("lag", "ok", "lag.ok")] if lag else [])


def check_cluster_key(situation: Situation) -> list[Check]:
    """The keys of removed nodes are not accepted any more."""
    old = old_keys(situation.db)
    if old.removed and old.waits:
        values = {"names": ", ".join(old.removed), "waits": ", ".join(old.waits), "node": old.waits[0]}
        return [check_result("cluster key", "fail", "key.old", "key.old", **values)]
    return check_key_age(situation.facts)


def check_key_age(facts: Facts) -> list[Check]:
    """Report the age of the cluster key."""
    days = facts.cluster_key_days
    return [] if days is None else [check_result("cluster key", "ok", "key.age", days=days)]


def check_center_certificate(situation: Situation) -> list[Check]:
    """Browsers trust the centers, also in the coming weeks."""
    db = situation.db
    certificate, account = certificates.get_certificate(db), certificates.get_account(db)
    advice, why = ("center.renewed", account.problem) if account else ("center", "")
    failed_order = [check_result("center certificate", "warn", "center.problem", advice, why=why)] if why else []
    if certificate is None:
        return failed_order
    days, results = (certificate.valid_until_ms - situation.now_ms) // _DAY_MS, []
    if days < 0:
        results.append(check_result("center certificate", "fail", "center.ended", advice, days=-days))
    elif certificate.ends_soon(situation.now_ms):
        results.append(check_result("center certificate", "warn", "center.ends", advice, days=days))
    # The cluster replaces a certificate that it has ordered itself. The original of a rehearsal still uses its own.
    if not (account or is_rehearsal(db)) and (names := ", ".join(removed_since(db, certificate.created_index))):
        results.append(check_result("center certificate", "warn", "center.known", advice, names=names))
    if hosts := ", ".join(certificates.uncovered_hosts(certificates.public_hosts(db), certificate.names)):
        results.append(check_result("center certificate", "warn", "center.names", advice, names=hosts))
    return [*results, *failed_order] or [check_result("center certificate", "ok", "center.ok", days=days)]


def check_portal_certificate(situation: Situation) -> list[Check]:
    """The tenant portal gets its certificate by ACME. This check never fails, since that would undo an update."""
    plan = get_order_plan(situation.db)
    if plan is None:
        return []
    if plan.account.problem:
        return [check_result("portal certificate", "warn", "portal.problem", "portal", why=plan.account.problem)]
    if plan.certificate is None:
        return []
    if plan.certificate.ends_soon(situation.now_ms):
        return [check_result("portal certificate", "warn", "portal.overdue", "portal")]
    days = (plan.certificate.valid_until_ms - situation.now_ms) // _DAY_MS
    return [check_result("portal certificate", "ok", "portal.ok", days=days)]


def check_clock(facts: Facts) -> list[Check]:
    """The nodes' clocks agree. Raft does not need that, but tokens, certificates and timestamps do."""
    results = _check_log_time(facts)
    if not facts.clock_offsets:
        return results
    worst = max(facts.clock_offsets, key=lambda offset: (abs(offset.offset_ms), offset.node))
    certain_ms = max(0, abs(worst.offset_ms) - worst.uncertainty_ms)
    if certain_ms < CLOCK_OFFSET_WARN_MS:
        limit_s, count = CLOCK_OFFSET_WARN_MS // 1000, len(facts.clock_offsets)
        return [*results, check_result("clock", "ok", "clock.ok", seconds=limit_s, count=count)]
    state: State = "fail" if certain_ms >= CLOCK_OFFSET_FAIL_MS else "warn"
    code = "clock.ahead" if worst.offset_ms > 0 else "clock.behind"
    seconds = int(f"{certain_ms / 1000:.0f}")
    return [*results, check_result("clock", state, code, "clock", name=worst.node, seconds=seconds)]


def _check_log_time(facts: Facts) -> list[Check]:
    """The log's time never goes back: a leader that started with a wrong clock has an effect for long."""
    if facts.log_ahead_ms < LOG_AHEAD_WARN_MS:
        return []
    return [check_result("clock", "warn", "clock.log", "clock.log", minutes=facts.log_ahead_ms // 60_000)]


def check_nodes(situation: Situation) -> list[Check]:
    """Every node is reachable and reports its state."""
    facts = situation.facts
    if unreachable := list_unreachable_nodes(unresponsive_nodes(situation.db), facts.isolation):
        names = ", ".join(unreachable)
        vm_counts = {member.name: member.vms for member in facts.quorum.members} if facts.quorum else {}
        vms = ", ".join(f"{count} ({name})" for name in unreachable if (count := vm_counts.get(name)))
        if vms:
            return [check_result("nodes", "warn", "nodes.silent-vms", "nodes", names=names, vms=vms)]
        return [check_result("nodes", "warn", "nodes.silent", "nodes", names=names)]
    return [check_result("nodes", "ok", "nodes.ok")]


def check_failover(situation: Situation) -> list[Check]:
    """VMs with replicated disks would be taken over, and this node would not fail together with another one."""
    db = situation.db
    host = db.value(_HOSTING_NODE, (situation.facts.system_uuid,))
    hosted_by = node_name(db, host) if host else ""
    if situation.is_routine and not hosted_by:  # the rest can only be a warning
        return []
    vms = [vm for vm in all_protections(db) if vm.state not in ("stopped", "paused")]
    if not vms:
        return []
    results, unprotected = [], [vm.vm for vm in vms if vm.state != "protected"]
    if hosted_by:
        results.append(check_result("failover", "fail", "failover.nested", "failover.nested", node=hosted_by))
    if not load_policy(db).armed:
        results.append(check_result("failover", "warn", "failover.off", "failover.off"))
    elif unprotected:
        names = ", ".join(unprotected)
        results.append(check_result("failover", "warn", "failover.unprotected", "failover", names=names))
    return results or [check_result("failover", "ok", "failover.ok", count=len(vms))]


def check_releases(facts: Facts) -> list[Check]:
    """Every node runs the same release. Not checked on a removed node: its rows are out of date."""
    releases = facts.releases
    if releases is None or facts.removed_notice:
        return []
    nodes_by_release: dict[str, list[str]] = {}
    for name, release in sorted(releases.by_node.items()):
        nodes_by_release.setdefault(release or "?", []).append(name)
    if len(nodes_by_release) > 1:
        runs = "; ".join(f"{', '.join(names)}: {release}" for release, names in sorted(nodes_by_release.items()))
        return [check_result("releases", "warn", "releases.differ", "releases", runs=runs, why=[releases.level_reason])]
    return [check_result("releases", "ok", "releases.ok", level=releases.level)]


def check_tokens(situation: Situation) -> list[Check]:
    """No old token is valid for ever, and the token of the settings is hard to guess."""
    facts, results = situation.facts, []
    if facts.token_weakness:
        results.append(check_result("tokens", "fail", "tokens.weak", "tokens.weak", why=facts.token_weakness))
    if names := ", ".join(tokens_without_expiry(situation.db, situation.now_ms - _OLD_TOKEN_MS)):
        results.append(check_result("tokens", "warn", "tokens.endless", "tokens", names=names))
    return results or [check_result("tokens", "ok", "tokens.ok")]


def list_unreachable_nodes(recorded: tuple[str, ...], isolation: Isolation | None) -> tuple[str, ...]:
    """Return the names of unreachable nodes. ``recorded`` are those of the database.

    Without a leader nothing is recorded. So the nodes that this node cannot reach are added, and this node is left out.
    """
    return tuple(sorted({*recorded, *isolation.unreached} - {isolation.own_name})) if isolation else recorded
