"""Linux's NFS server keeps the locks of a silent host until another host tests one of them.

``tests/unit/hypervisor/test_fake_shared_pools.py`` requires the same of the fake.
"""

import time

import pytest

from tests.drivers.test_nfs_pools import POOL, Lab, connected, create, error_of, lab
from tests.support.lab.namespaces import wait_until
from tests.support.lab.nfs_server import LEASE_S

__all__ = ["connected", "lab"]
pytestmark = [pytest.mark.lab, pytest.mark.soak]


def test_guest_outlasts_a_long_cut_unless_another_node_has_tested_a_lock_of_its_host(connected: Lab) -> None:
    server, host, surveyor = connected
    disks = {name: create(host, name) for name in ("tested", "bystander")}
    for name, disk in disks.items():
        writer = f"while echo write -P 17 0 4k; do sleep 1; done | qemu-io -t directsync -f qcow2 {disk}"
        host.shell(f"setsid -f sh -c '{writer}' </dev/null >/run/{name}.log 2>&1")

    def count(name: str, word: str) -> int:
        return server.host.run("cat", f"/run/{name}.log").stdout.count(word)

    def outcomes_of_cut(*, tests_lock: bool) -> list[str]:
        with server.silent_for(host.address):
            time.sleep(3 * LEASE_S)  # nothing shows the end of a lease without changing the outcome
            assert not host.call("serves_data", POOL)
            surveyor.call("observe", POOL)  # the other half of a survey
            if tests_lock:
                surveyor.call("is_locked", disks["tested"])
            written = {name: count(name, "wrote") for name in disks}

        def have_returned() -> bool:
            return all(count(name, "failed") > 2 or count(name, "wrote") > written[name] + 2 for name in disks)

        wait_until(have_returned, 200, "the return of the host")
        wait_until(lambda: not error_of(host, "probe", POOL), 200, "its pool")
        assert host.call("serves_data", POOL)
        return ["all writes fail" if count(name, "failed") else "continues" for name in disks]

    wait_until(lambda: all(count(name, "wrote") > 1 for name in disks), 120, "the writers")
    surveyor.call("observe", POOL)  # an earlier survey opens each disk, which ends its delegation to the host
    assert outcomes_of_cut(tests_lock=False) == ["continues"] * 2
    assert outcomes_of_cut(tests_lock=True) == ["all writes fail"] * 2
