"""The check of what the host says about its VMs, while the cluster cannot be told. Pure."""

from __future__ import annotations

from typing import Final

from girginosvm.core.host.vm_types import HostView, VmOnHost
from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check
from girginosvm.features.shared.timestamps import readable_time

_MAX_NAMES: Final = 20


def check_vms(facts: Facts) -> list[Check]:
    """No VM of this host is frozen, or waits for a quorum."""
    return [] if facts.host is None else describe_host(facts.host)


def describe_host(host: HostView) -> list[Check]:
    """Return which VMs are frozen or wait, of which the host does not say it, and how many run, the worst first."""
    vms, results = [vm for vm in host.vms if vm.is_managed], []
    if frozen := list(host.frozen.values()):
        since = readable_time(min(vm.frozen_since_ms for vm in frozen))
        results.append(check_result("vms", "fail", "vms.frozen", "vms.frozen", since=since, names=_names(frozen)))
    if waiting := [vm for vm in vms if vm.override_applies]:
        results.append(check_result("vms", "fail", "vms.waiting", "vms.waiting", names=_names(waiting)))
    if held := [vm for vm in vms if vm.waits_for_quorum and not vm.override_applies]:
        results.append(check_result("vms", "fail", "vms.need-quorum", "vms.need-quorum", names=_names(held)))
    unknown = [vm for vm in vms if vm.state == "unknown"]
    if unknown or (host.problem and not vms):
        values = {"why": host.problem or "libvirt", "names": _names(unknown) or "*"}
        results.append(check_result("vms", "warn", "vms.unknown", "vms.unknown", **values))
    running = sum(vm.state == "running" for vm in vms)
    return [*results, check_result("vms", "ok", "vms.running", running=running, count=len(vms))]


def _names(vms: list[VmOnHost]) -> str:
    more = f" (+{len(vms) - _MAX_NAMES})" if len(vms) > _MAX_NAMES else ""
    return ", ".join(vm.name for vm in vms[:_MAX_NAMES]) + more


def host_sentences(host: HostView) -> list[str]:
    """Return the results of ``describe_host`` in English, each with its advice."""
    return [f"{check.says}. What to do: {check.next}" if check.next else check.says for check in describe_host(host)]
