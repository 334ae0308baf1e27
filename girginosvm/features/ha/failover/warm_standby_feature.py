"""A paused QEMU on the standby node of each protected VM, which makes a failover faster. It has no rows in the log."""

from typing import Any, Final

from girginosvm.core.registry import Feature


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.ha.failover.warm_standby_reconciler import WarmStandbyReconciler  # only the agent needs it

    return (WarmStandbyReconciler(context),)


MANIFEST: Final = Feature(name="warm_standby", actions=(), reconcilers=_reconcilers)
