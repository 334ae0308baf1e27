"""How the addresses of a rule are stored, and how many entries they count as."""

import ipaddress

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.network.firewall.rules import FirewallRule, count_entries, normalize


@pytest.mark.parametrize(
    "text",
    [
        "10.0.0.1",
        "10.0.0.1/32",
        "0.0.0.0/0",
        "10.0.0.0/255.0.0.0",
        "::",
        "::/0",
        "1::/32",
        "1::1/128",
        "1:0:0:2::",
        "::1.2.3.4",
    ],
)
def test_address_is_stored_as_python_writes_it(text: str) -> None:
    network = ipaddress.ip_network(text)
    (rule,) = normalize([FirewallRule(source=text)])
    assert rule.source == str(network[0] if network.num_addresses == 1 else network)


@pytest.mark.parametrize(
    "text", ["10.0.0.1/24", "10.0.0.01", "10.0.0.0/33", "10.0.0.0/-1", "10.0.0.0/-99999999999", "10.0.0.0/"]
)
def test_wrong_address_is_refused(text: str) -> None:
    with pytest.raises(Invalid):
        normalize([FirewallRule(source=text)])


def test_range_counts_as_its_networks() -> None:
    rules = [FirewallRule(protocol="tcp", ports="22,80-90", source="10.0.0.1 - 10.0.0.6, ::1-::ff, network")]
    assert count_entries(rules) == 2 + len(normalize(rules)[0].remote) == 15
