"""A site makes backups for up to a year and is lost. The second site then has what a ledger of the test expects.

`SEEDS=1 FIRST=n pytest tests/simulation/walk/test_backup_year.py -m soak` repeats one year.
"""

from __future__ import annotations

import functools
import os
from collections import Counter
from unittest.mock import patch

import pytest

from tests.simulation.walk import backup_year_events as events
from tests.simulation.walk import node
from tests.simulation.walk.backup_year_sites import DAY_MS, HOUR_MS, IDLE_RECONCILERS, Year
from tests.simulation.walk.backup_year_takeover import take_over
from tests.simulation.walk.hosting_events import Unsuitable
from tests.simulation.walk.world import simulate
from tests.support.feature_engine import START_MS

FIRST = int(os.environ.get("FIRST", "2"))
SEEDS = range(FIRST, FIRST + int(os.environ.get("SEEDS", "199")))
BUSY_DAYS = 7
SITUATIONS = (
    *("reused name", "reused address", "deletion after a change", "destination lost with the site"),
    *("stopped VM to bring back", "VM with two interfaces to bring back", "VM whose newest backup is lost"),
    *("VM without an intact backup", "deletion that has arrived", "deletion that has not arrived"),
    *("deleted VM with a claim of a living one", "drill left behind", "copy with old data left behind"),
    "takeover that fails",
)
_MIDNIGHT_MS = START_MS - START_MS % DAY_MS


async def happen(year, weights):
    """Let one of these events happen, if any finds something to act on."""
    weights = dict(weights)
    while weights:
        (event,) = year.random.choices(list(weights), list(weights.values()))
        try:
            await event(year)
        except Unsuitable:
            del weights[event]
        else:
            year.happened[event.__name__] += 1
            return


def kept_backups(year):
    """Each backup that a destination has, and that the first site lists there. A deleted one may stay for a while, or
    for good. A damaged copy that is replaced by a new one is the same backup."""
    rows = year.first.cluster.engine.rows("SELECT snapshot FROM vm_backup WHERE deleter = ''")
    listed = {row["snapshot"] for row in rows}
    snapshots = year.ledger.snapshots(year.first.destinations)
    return {(each.destination, each.backup) for each in snapshots if each.name in listed}


async def pass_night(year, day):
    """Let the policy run. After a change, it may delete at each destination only as many backups as were announced."""
    for vm in year.ledger.living:
        events.write(year, vm)
    before = kept_backups(year)
    await year.skip_to(_MIDNIGHT_MS + (day + 1) * DAY_MS + HOUR_MS)
    await year.share_keys()
    deleted = Counter(destination for destination, _ in before - kept_backups(year))
    if year.announced:
        announced = Counter({each.destination: each.next_run for each in year.announced.destinations})
        year.happened["deletion after a change"] += deleted.total()
        if deleted - announced:
            year.faults.append(f"the change on day {day} has deleted {dict(deleted)}, and announced {dict(announced)}")
    year.announced = None


async def pass_year(year):
    random = year.random
    last_day = random.randrange(60, 366)
    await year.begin()
    for _ in range(3):
        await events.create_vm(year)
    await pass_night(year, 0)
    for day in [*sorted(random.sample(range(2, last_day - 1, 2), BUSY_DAYS - 1)), last_day]:
        await year.skip_to(_MIDNIGHT_MS + day * DAY_MS + 12 * HOUR_MS)
        await year.end_outages()
        for _ in range(random.randint(2, 5)):
            await happen(year, events.WEIGHTS)
        if day == last_day and random.random() < 0.5:
            break
        await year.settle()
        if random.random() < 0.6:
            await happen(year, events.POLICY_WEIGHTS)
        await pass_night(year, day)
    if random.random() < 0.5:
        await happen(year, {events.damage_bytes: 1})
    await take_over(year)


@functools.cache
def play(seed):
    """Return what has happened in the year of a seed. Raises AssertionError with its history."""

    async def scenario(world):
        year = Year(world)
        try:
            await pass_year(year)
        except Exception as error:
            error.add_note("\n".join([f"seed {seed}:", *year.history]))
            raise
        faults = [*year.faults, *year.find_bugs()]
        assert not faults, "\n".join([*faults, "", f"seed {seed}:", *year.history])
        return year.happened

    with patch.object(node, "_LEFT_OUT", (*node._LEFT_OUT, *IDLE_RECONCILERS)):
        return simulate(scenario, seed)


def test_second_site_has_the_right_vms_after_a_year():
    assert play(1)["VM to bring back"]


@pytest.mark.soak
@pytest.mark.parametrize("seed", SEEDS)
def test_second_site_has_the_right_vms_after_other_years(seed):
    """Fails if the second site differs from the ledger."""
    play(seed)


@pytest.mark.soak
def test_years_have_each_kind_of_event_and_situation():
    """Any change of timing gives a seed another year, so further seeds follow until nothing is missing."""
    missing = {*SITUATIONS, *(event.__name__ for event in events.WEIGHTS | events.POLICY_WEIGHTS)}
    for seed in range(1, 61):
        if missing:
            missing -= set(+play(seed))
    assert missing == set()
