"""The manifest of the feature ``customer_end``."""

from typing import Final

from girginosvm.core.holdings import Call, Delete, Holding
from girginosvm.core.registry import AfterCommand, Feature
from girginosvm.features.tenants.customer_end import commands, queries, schema, steps
from girginosvm.features.tenants.customer_end.chore import CUSTOMER_END

MANIFEST: Final = Feature(
    name="customer_end",
    actions=(queries.PreviewCustomerEnd, commands.EndCustomer, commands.ContinueCustomerEnd),
    schema=schema.CHANGES,
    # After a restore of the center, an object may have changed hands since. So the request has to be repeated.
    holdings=(Holding("customer_end", customer=Call(steps.finish), restore=Delete()),),
    after_command=AfterCommand("customer_end_check", commands.refuse_additions),
    reconcilers=CUSTOMER_END.reconcilers,
    event_messages={"customer.ending": "customer {name} is being ended, with all its VMs and data"},
)
