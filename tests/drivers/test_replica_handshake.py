"""A connection of DRBD 8.4 that may be in its handshake never gets new options: they can crash the kernel."""

import pytest

from tests.drivers.drbd_hosts import DrbdReplicaHost, DrbdReplicaHosts
from tests.support.lab.kernel_host import KernelHosts

pytestmark = pytest.mark.lab
VM = "pair"
# drbdadm runs the program of its version directly. The state is that of the moment before the call.
PROGRAM = "/usr/lib/drbd/drbdsetup-84"
RECORDER = """#!/bin/bash
case $1 in net-options | connect | disconnect)
    echo "$1 $(sed -n 's/.* cs:\\([A-Za-z]*\\) .*/\\1/p' /proc/drbd)" >>/run/calls
esac
exec -a drbdsetup /run/real/drbdsetup-84 "$@"
"""


def record_calls(host: DrbdReplicaHost) -> None:
    script = 'mkdir /run/real; cp "$0" /run/real; cat >/run/recorder; chmod +x /run/recorder; : >/run/calls'
    host.machine.run("sh", "-ec", f'{script}; mount --bind /run/recorder "$0"', PROGRAM, stdin=RECORDER)


def take_calls(host: DrbdReplicaHost) -> list[str]:
    """Return the commands since the last call. The state is only kept for changes of options."""
    lines = host.machine.run("sh", "-c", "cat /run/calls; : >/run/calls").stdout.splitlines()
    return [line if line.startswith("net-options") else line.split()[0] for line in lines]


def allows_two_primaries(host: DrbdReplicaHost) -> bool:
    return "allow-two-primaries" in host.machine.run("drbdsetup", "show", VM).stdout


async def test_options_change_only_on_an_established_connection_or_with_a_new_one():
    with KernelHosts(2, memory_mib=384) as kernels:
        hosts = DrbdReplicaHosts(kernels)
        host, other, (spec, other_spec) = hosts.first, hosts.second, await hosts.create(VM)
        await host.replicas.ensure(spec)
        record_calls(host)

        async def adjust() -> None:
            await host.interrupt_ensure(VM)
            await host.replicas.ensure(spec)

        # The other host is not there yet.
        for allowed, calls in ((False, []), (True, ["disconnect", "connect"]), (True, [])):
            await host.replicas.allow_two_primaries(VM, allowed=allowed)
            assert (take_calls(host), allows_two_primaries(host)) == (calls, allowed)
        await adjust()
        assert (take_calls(host), allows_two_primaries(host)) == (["disconnect", "connect"], False)

        await other.replicas.ensure(other_spec)
        await host.wait_for(VM, lambda replica: replica.peer_disk == "inconsistent", "the connection")
        await host.replicas.skip_first_sync(VM)
        await host.wait_for(VM, lambda replica: replica.is_in_sync, "equal copies")
        await host.replicas.promote(VM)
        await host.replicas.set_fencing(VM, enabled=True)
        await host.replicas.allow_two_primaries(VM, allowed=True)
        await adjust()
        assert (take_calls(host), allows_two_primaries(host)) == (["net-options Connected"] * 2, False)

        # A primary whose writes wait for the other copy must not begin to write alone.
        await host.replicas.allow_two_primaries(VM, allowed=True)
        hosts.cut(spec)
        await host.wait_for(VM, lambda replica: replica.suspended and not replica.is_connected, "the loss")
        await other.wait_for(VM, lambda replica: not replica.is_connected, "the loss")
        assert not await host.write_completes(spec, "waited")
        take_calls(host)
        for each in (host, other):
            await each.replicas.allow_two_primaries(VM, allowed=False)
        assert take_calls(host) == ["disconnect", "connect"]
        assert (await host.observe(VM)).suspended
        assert (await other.observe(VM)).disk == "up-to-date"

        hosts.restore(spec)
        await host.wait_for(VM, lambda replica: replica.is_in_sync and not replica.suspended, "the connection")
        assert await host.read(spec) == "waited"
        await host.replicas.demote(VM)
        await other.replicas.promote(VM)
        assert await other.read(other_spec) == "waited"
