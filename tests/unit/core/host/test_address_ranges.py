"""The fast functions for lists of addresses agree with ``ipaddress``."""

import random
from ipaddress import collapse_addresses, ip_address, ip_network

import pytest

from girginosvm.core.host.address_ranges import collapse, contains


@pytest.mark.parametrize("base", ["0.0.0.0", "10.0.0.0", "255.255.255.0", "2001:db8::"])
def test_lists_are_collapsed_as_ipaddress_does_it(base):
    rng, first = random.Random(base), ip_address(base)

    def networks(count):
        lengths = (first.max_prefixlen - rng.choice((0, 0, 1, 3, 5)) for _ in range(count))
        return [ip_network((first + rng.randrange(256), length), strict=False) for length in lengths]

    for _ in range(30):
        listed, holes, asked = networks(rng.randrange(20)), networks(rng.randrange(4)), first + rng.randrange(256)
        left = {address for network in listed for address in network} - {address for hole in holes for address in hole}
        assert collapse(map(str, listed), without=map(str, holes)) == tuple(map(str, collapse_addresses(left)))
        assert contains(map(str, listed), str(asked)) == any(asked in network for network in listed)


def test_versions_stay_apart():
    assert collapse(["::/0", "0.0.0.0/0", "10.0.0.1"], without=["::/1"]) == ("0.0.0.0/0", "8000::/1")
    assert not contains(["::/0"], "10.0.0.1")
