"""Balancing ends most of the overload of simulated days."""

from tests.support.balance_week import Cluster, by_plan, make_week


def test_most_overload_ends():
    week = make_week(1, peak_percent=80, days=2)._replace(outages=[])
    assert 5 * Cluster(week).run(by_plan).overload < Cluster(week).run(None).overload
