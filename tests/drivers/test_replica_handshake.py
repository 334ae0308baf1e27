"""A connection of DRBD that may be in its handshake gets no needless options: they can crash DRBD 8.4."""

import re

import pytest

from tests.drivers.drbd_hosts import DrbdReplicaHosts
from tests.support.lab.kernel_host import KernelHosts

pytestmark = pytest.mark.lab
RECORDER = '#!/bin/sh\necho "$@" >>/run/calls\nexec /usr/sbin/drbdadm "$@"\n'


async def test_options_of_a_connecting_copy_are_written_only_if_they_change():
    with KernelHosts(2, memory_mib=384) as kernels:
        hosts = DrbdReplicaHosts(kernels)
        host, (spec, _) = hosts.first, await hosts.create("alone")
        await host.replicas.ensure(spec)
        host.machine.run("sh", "-c", 'cat >"$0"; chmod +x "$0"', "/usr/local/sbin/drbdadm", stdin=RECORDER)
        for allowed in (False, True, True, False):
            await host.replicas.allow_two_primaries("alone", allowed=allowed)
        calls = host.machine.run("cat", "/run/calls").stdout
    assert re.findall(r"allow-two-primaries=(\w+)", calls) == ["yes", "no"]
