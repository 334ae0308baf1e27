"""The fixture of the tests of customers."""

from collections.abc import Iterator

import pytest

from tests.support.customer_cluster import CustomerCluster


@pytest.fixture
def cluster() -> Iterator[CustomerCluster]:
    cluster = CustomerCluster()
    yield cluster
    cluster.engine.close()
