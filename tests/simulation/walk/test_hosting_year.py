"""A hosting company sells VMs for a year. Usage and availability then equal a ledger that the test has kept by itself.

`SEEDS=1 FIRST=n pytest tests/simulation/walk/test_hosting_year.py -m soak` repeats one year.
"""

from __future__ import annotations

import os
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.usage import periods, reconciler
from tests.simulation.walk import hosting_events as events
from tests.simulation.walk.hosting_audit import usage_differences
from tests.simulation.walk.hosting_company import Company
from tests.simulation.walk.hosting_ledger import DAY_MS, HOUR_MS
from tests.simulation.walk.world import simulate
from tests.support.feature_engine import START_MS
from tests.support.former_customer import HISTORY, USAGE, tables_with

FIRST = int(os.environ.get("FIRST", "1"))
SEEDS = range(FIRST, FIRST + int(os.environ.get("SEEDS", "4")))
# Each kind of event that the requirements name, in an order in which all of them find something to act on.
SHORT_STORY = (
    *(events.sign_up, events.sign_up, events.order, events.protect, events.change_plan, events.change_order),
    *(events.suspend_customer, events.back_up_and_restore, events.fail_host, events.change_owner, events.fail_agent),
    *(events.cancel, events.end_customer),
)


async def happen(company, event):
    """Let an event happen, and then hours or days pass. Returns whether it has found something to act on."""
    company.history.append(f"{rfc3339(company.world.wall_ms())} {event.__name__}")
    try:
        await event(company)
    except events.Unsuitable:
        company.history.pop()
        return False
    await company.pass_time(company.random.randrange(HOUR_MS, 6 * DAY_MS))
    return True


def words_of_former_customers(company):
    """Their names and IDs, those of their backups, and those of the VMs that no present customer has had."""
    former = company.former_customers
    services = [each for each in company.ledger.former_services if each.owners <= former.keys()]
    backups = [backup for backup, customer in company.backups.items() if customer in former]
    return {*former, *former.values(), *backups, *(word for each in services for word in (each.id, each.name))}


async def close_the_books(company):
    await company.pass_time(15 * DAY_MS)  # deleted backups can be brought back for a while
    for customer in company.customers:
        company.check_availability(customer)
    company.faults += usage_differences(company.world, company.cluster, company.ledger)
    left = tables_with(company.cluster.engine, words_of_former_customers(company))
    company.faults += [f"the table {table} knows a former customer" for table in sorted(left - USAGE - HISTORY)]
    assert left >= {"usage_interval", "event"}
    assert not company.faults, "\n".join([*company.faults[:30], "", *company.history])


def play(story, seed):
    async def scenario(world):
        clock = SimpleNamespace(time_ns=lambda: world.wall_ms() * 10**6)
        with patch.object(periods, "time", clock), patch.object(reconciler, "REPORT_INTERVAL_MS", 0):
            company = await Company.found(world)
            try:
                await story(company)
                await close_the_books(company)
            except Exception as error:
                error.add_note("\n".join(company.history[-12:]))
                raise
            finally:
                company.watcher.kill()

    simulate(scenario, seed)


def test_books_are_right_after_one_event_of_each_main_kind():
    async def story(company):
        for event in SHORT_STORY:
            assert await happen(company, event), event.__name__

    play(story, seed=1)


@pytest.mark.soak
@pytest.mark.parametrize("seed", SEEDS)
def test_books_are_right_after_a_year(seed):
    async def story(company):
        missing = set(events.WEIGHTS)
        while company.world.wall_ms() < START_MS + 365 * DAY_MS:
            weights = [weight * (4 if event in missing else 1) for event, weight in events.WEIGHTS.items()]
            (event,) = company.random.choices(list(events.WEIGHTS), weights)
            if await happen(company, event):
                missing.discard(event)
        assert ([event.__name__ for event in missing], company.throttled_count > 0) == ([], True)

    play(story, seed)
