"""What an import writes into a guest with cloud-init, and into one that it has written to before."""

import pytest

from girginosvm.core.converter.guest_changes import CLOUD_INIT_FILE, plan
from tests.support.import_guests import INTERFACES, LINK_FILE, order_for

FIXED = {"/etc/network/interfaces": INTERFACES.encode()}
ACTIVE = {"/etc/cloud/cloud.cfg": b""}
HEADER = b"# This file is generated from information provided by the datasource.\n"
GENERATED = {"/etc/network/interfaces": HEADER + INTERFACES.encode()}


@pytest.mark.parametrize(
    ("files", "leases", "keeps_name", "stops_cloud_init"),
    [
        (FIXED, (), True, False),
        (FIXED | ACTIVE, ("192.0.2.7",), True, True),
        (FIXED | ACTIVE | {"/etc/cloud/cloud-init.disabled": b""}, (), True, False),
        (FIXED | ACTIVE | {"/etc/cloud/cloud.cfg.d/99.cfg": b"network:\n  config: disabled\n"}, (), True, False),
        (GENERATED | ACTIVE, (), True, True),
        (GENERATED | ACTIVE, ("192.0.2.7",), False, False),
        ({"/etc/network/interfaces": b"auto ens192\niface ens192 inet dhcp\n"} | ACTIVE, (), True, False),
    ],
)
def test_cloud_init_does_not_replace_a_fixed_address(files, leases, keeps_name, stops_cloud_init) -> None:
    _, changes = plan(files, order_for(leases=leases))
    assert (LINK_FILE in changes, CLOUD_INIT_FILE in changes) == (keeps_name, stops_cloud_init)


def test_second_write_gives_the_same_files() -> None:
    _, first = plan(FIXED | ACTIVE, order_for())
    assert plan(FIXED | ACTIVE | first, order_for())[1] == first
