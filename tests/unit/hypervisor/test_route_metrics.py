"""The metric that routes get on the bond or bridge to which they move."""

import pytest

from girginosvm.hypervisor.host_network.route_metrics import metric_to_keep


def defaults(**metrics):
    """Return default routes as ``ip -json route`` lists them, which is the best one first."""
    return [{"dst": "default", "dev": name, "metric": metric} for name, metric in metrics.items()]


@pytest.mark.parametrize(
    ("routes", "expected"),
    [
        pytest.param(defaults(eno1=100, eno3=101), 99, id="best"),
        pytest.param(defaults(eno1=20_100), 99, id="without internet"),
        pytest.param(defaults(eno1=50, eno3=60), 50, id="better than a card"),
        pytest.param(defaults(eno3=100, eno1=101), 101, id="second"),
        pytest.param(defaults(eno2=100, eno1=101, eno3=102), 99, id="best once the other port has no route"),
        pytest.param([{"dst": "10.0.0.0/24", "dev": "eno1", "protocol": "kernel", "metric": 102}], 102, id="subnet"),
        pytest.param([{"dst": "fe80::/64", "dev": "eno1", "protocol": "kernel", "metric": 1024}], None, id="link"),
    ],
)
def test_routes_keep_their_rank(routes, expected):
    assert metric_to_keep(routes, "eno1", ("eno1", "eno2")) == expected
