"""The manifest of the feature ``boot_wait``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.vm.boot_wait import reports, requests


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.vm.boot_wait.reconciler import OverrideReconciler  # only the agent needs it

    return (OverrideReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.vm.boot_wait.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="boot_wait",
    actions=(requests.ShowWaitingVms, requests.StartWaitingVms, reports.ReportStartWithoutQuorum),
    reconcilers=_reconcilers,
    handlers=_handlers,
    event_messages={
        "node.started-without-quorum": "{user} told node {name} at {time} to start these VMs without a quorum: {vms}",
    },
)
