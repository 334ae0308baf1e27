"""Backups that learn their changes from a real thin pool. Each is compared with its disk."""

from __future__ import annotations

import json

import pytest

from tests.support import thin_backup_scenarios
from tests.support.lab.thin_host import thin_host

pytestmark = [pytest.mark.lab, pytest.mark.soak]


@pytest.fixture(scope="module")
def failures(request) -> dict[str, str]:
    """Runs the scenarios of the selected tests in one process, since Python starts slowly there."""
    names = [item.callspec.params["scenario"] for item in request.session.items if item.path == request.path]
    with thin_host(thin_backup_scenarios.POOL_MIB) as host:
        results = host.state / "results.log"
        host.run_python(
            thin_backup_scenarios.__name__, results, *names, timeout=len(names) * thin_backup_scenarios.SCENARIO_S + 60
        )
        return dict(map(json.loads, results.read_text().splitlines()))


@pytest.mark.parametrize("scenario", [each.__name__ for each in thin_backup_scenarios.SCENARIOS])
def test_scenario_passes(failures, scenario):
    assert not failures[scenario], failures[scenario]
