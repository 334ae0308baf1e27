"""The check of fast failover. Pure."""

from __future__ import annotations

from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check


def check_probes(facts: Facts) -> list[Check]:
    """All nodes answer probes, and the silence after which a host counts as failed suits this host."""
    state = facts.fast_failover
    if state is None:
        return []
    if not state.dead_after_ms:
        return [check_result("probes", "ok", "probes.off", "probes.off" if state.is_off_since_upgrade else "")]
    results, ms = [], state.dead_after_ms
    if state.silent_nodes:
        names = ", ".join(state.silent_nodes)
        results.append(check_result("probes", "warn", "probes.silent", "probes.silent", names=names))
    if state.gap:
        name, gap_ms = state.gap
        results.append(check_result("probes", "warn", "probes.gap", "probes.gap", name=name, gap_ms=gap_ms, ms=ms))
    if state.is_default and state.lacp_bonds:
        names = ", ".join(state.lacp_bonds)
        results.append(check_result("probes", "warn", "probes.lacp", "probes.longer", names=names, ms=ms))
    if state.is_default and state.is_virtual:
        results.append(check_result("probes", "ok", "probes.virtual", "probes.longer", ms=ms))
    return results or [check_result("probes", "ok", "probes.ok", ms=ms)]
