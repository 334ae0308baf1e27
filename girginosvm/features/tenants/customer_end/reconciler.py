"""Asks for the next steps of the customers that are being ended."""

from __future__ import annotations

from typing import Final

from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.tenants.customer_end import plan
from girginosvm.features.tenants.customer_end.commands import ContinueCustomerEnd
from girginosvm.state.reader import Reader

_POLL_S: Final = 2.0
_AGAIN_MS: Final = 60_000
_FIRST_NODE: Final = "SELECT id FROM node ORDER BY id IN (SELECT node FROM node_away), id LIMIT 1"


class CustomerEndReconciler:
    """The first reachable node asks. It looks every two seconds while there is such a customer, since its steps depend
    on many tables. Steps that were refused, as for a backup that is being read, are tried again after a minute."""

    name = "customer_end"
    watched_tables = ("customer_end",)
    resync_s = 600.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._asked: dict[str, tuple[list[plan.Step], int]] = {}  # the steps and the time, by customer

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Returns the seconds until the next round, or None to wait for a change."""
        due, now_ms = await self._context.read(self._due), self._context.clock.monotonic_ms()
        self._asked = {
            customer: (steps, at_ms)
            for customer, (steps, at_ms) in self._asked.items()
            if due and due.get(customer) == steps and now_ms - at_ms < _AGAIN_MS
        }
        for customer, steps in (due or {}).items():
            if customer not in self._asked:
                await self._context.propose(ContinueCustomerEnd(customer=customer, node=self._context.node))
                self._asked[customer] = steps, now_ms
        return None if due is None else _POLL_S

    def _due(self, reader: Reader) -> dict[str, list[plan.Step]] | None:
        """Return the steps by customer, or None if no customer is being ended. An empty customer has no steps."""
        endings = reader.load(plan.Ending, "SELECT * FROM customer_end ORDER BY customer")
        if not endings or reader.value(_FIRST_NODE) != self._context.node:
            return {} if endings else None
        now_ms = self._context.log_clock.now_ms(reader.log_time_ms)
        return {
            ending.customer: steps
            for ending in endings
            if (steps := plan.next_steps(reader, ending, now_ms)) or plan.is_empty(reader, ending.customer)
        }
