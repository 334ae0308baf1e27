"""A cluster with a destination, fresh for each test."""

import pytest

from tests.support.feature_engine import Engine
from tests.support.policy_cluster import PolicyCluster


@pytest.fixture
def cluster(engine: Engine) -> PolicyCluster:
    engine.furnish()
    return PolicyCluster(engine, shared=True)
