"""The fixture of the tests of customers."""

from collections.abc import Iterator

import pytest

from tests.support.customer_cluster import CustomerCluster


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[CustomerCluster]:
    """It is at feature level 3, unless a test names another one as its parameter."""
    cluster = CustomerCluster(level=getattr(request, "param", 3))
    yield cluster
    cluster.engine.close()
