"""The manifest of the feature ``selftest``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.administration.selftest import requests


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.administration.selftest.reconciler import SelftestReconciler  # only the agent needs it

    return (SelftestReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.administration.selftest.handlers import run_selftest  # only the agent needs it

    return {requests.RunSelftest: run_selftest}


MANIFEST: Final = Feature(
    name="selftest",
    actions=(requests.RunSelftest,),
    admin_permissions=("selftest",),
    handlers=_handlers,
    reconcilers=_reconcilers,
    starts_without_quorum=True,
)
