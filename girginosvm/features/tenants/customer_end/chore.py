"""Asks for the next steps of the customers that are being ended."""

from __future__ import annotations

from typing import Final

from girginosvm.features.cluster.chore.runner import Chore, Due, Findings, LookAgain
from girginosvm.features.tenants.customer_end import plan
from girginosvm.features.tenants.customer_end.commands import ContinueCustomerEnd
from girginosvm.state.reader import Reader

_POLL_MS: Final = 2000  # the steps depend on many tables


def _due_steps(reader: Reader, node: str, now_ms: int) -> Findings:
    for ending in reader.load(plan.Ending, "SELECT * FROM customer_end ORDER BY customer"):
        yield LookAgain(_POLL_MS)
        if (steps := plan.next_steps(reader, ending, now_ms)) or plan.is_empty(reader, ending.customer):
            yield Due(ContinueCustomerEnd(customer=ending.customer, node=node), state=steps)


# Steps that were refused, as for a backup that is being read, are tried again after a minute.
CUSTOMER_END: Final = Chore(
    "customer_end", on="cluster", tables=("customer_end",), every_s=600, due=_due_steps, repeat_s=60
)
