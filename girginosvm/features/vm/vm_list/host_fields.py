"""What the answer for a VM has from the host itself, while its node is cut off from the cluster."""

from typing import Any

from girginosvm.core.errors import ErrorInfo
from girginosvm.core.host.vm_types import VmOnHost
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.timestamps import rfc3339


def host_fields(vm: VmOnHost | None) -> dict[str, Any]:
    """Return the fields of a ``Vm`` in which the host's own word replaces the stored report."""
    if vm is None:
        return {}
    if not vm.is_managed:
        return {"state_reason": vm.state}
    fields = {"state": vm.state, "state_reason": vm.reason, "agent": False}
    if vm.state != "frozen":
        return fields
    detail = phrase("the VM is frozen: its writes or its network wait for its standby node or a quorum")
    problem = ErrorInfo(code="vm-frozen", detail=detail.text, detail_said=detail)
    return fields | {"frozen_since": rfc3339(vm.frozen_since_ms), "problem": problem}
