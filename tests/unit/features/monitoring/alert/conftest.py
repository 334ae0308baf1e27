"""A cluster of four nodes whose leader watches for alerts."""

import pytest

from tests.support.alert_watch import AlertWatch
from tests.support.replica_records import create_members


@pytest.fixture
def watch(engine, tmp_path) -> AlertWatch:
    create_members(engine)
    return AlertWatch(engine, tmp_path)
