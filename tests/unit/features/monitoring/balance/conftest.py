import pytest

from tests.support.balance_cluster import BalanceCluster
from tests.support.member_records import THIRD


@pytest.fixture
def cluster(engine, tmp_path):
    """The node second is empty, and third has a little load."""
    cluster = BalanceCluster(engine, tmp_path)
    cluster.add("quiet", 1, THIRD)
    return cluster


@pytest.fixture
def web(cluster):
    """The only VM that may leave the node first, which needs 100 % of its processors."""
    cluster.add("fixed", 5, tags=("No-Balance",))
    return cluster.add("web", 3)
