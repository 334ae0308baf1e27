"""The manifest of the feature ``availability``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Call, Delete, Holding, Keep
from girginosvm.core.registry import AfterCommand, Feature
from girginosvm.core.tenant_actions import TenantApi
from girginosvm.features.tenants.availability import gaps, intervals, queries, routes, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.tenants.availability.reconciler import AbsenceReporter  # only the agent needs it

    return () if context.settings.witness else (AbsenceReporter(context),)


MANIFEST: Final = Feature(
    name="availability",
    actions=(queries.ShowVmAvailability, queries.ShowCustomerAvailability, gaps.ReportAbsence),
    tenant_api=TenantApi(actions=routes.ACTIONS),
    schema=schema.CHANGES,
    after_command=AfterCommand("availability_change", intervals.record_changes),
    holdings=(
        Holding(
            "availability_interval", vm=Keep(), node=Keep(), customer=Delete(), backup=LEFT_OUT, customer_change=Keep()
        ),
        Holding("availability_gap", node=Call(gaps.end_gap)),
    ),
    reconcilers=_reconcilers,
)
