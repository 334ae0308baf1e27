"""What a run on the hosts leaves out, and which kernel it boots."""

import json

import pytest

from girginosvm.core.host.package_types import Package
from girginosvm.hypervisor.packages.fake import FIRST_KERNEL
from tests.simulation.walk.rebooting_hosts import run_with_hosts
from tests.simulation.walk.test_host_upgrades import KERNEL, NEW_KERNEL, OPENSSL, host_in, rest, resume, status

GLIBC = Package("glibc", "2-1", is_security=True)
MINOR_KERNEL, MINOR_MODULE = Package("kernel-core", "6.3.0-1.el10_1"), Package("kmod-drbd9x", "2-1.el10_1.elrepo")
NEXT_KERNEL = "6.3.0-1.el10_1.x86_64"


async def upgrade(run, hosts, *packages, **options):
    """Upgrade h3, and return the code with which the run has stopped."""
    hosts.packages("h3").publish(*packages)
    nodes = (run.cluster.node("h3").id,)
    await run.cluster.report("StartHostRun", kind="upgrade", nodes=nodes, options=json.dumps(options))
    return await rest(run)


def kernels(hosts):
    system = hosts.packages("h3").system()
    return system.running_kernel, system.default_kernel


def left_out(run):
    return {name: each.why for each in host_in(run, "h3").left_out for name in each.names}


def test_kernel_that_was_given_up_is_not_booted_by_a_later_run():
    async def sequence(run, hosts):
        with hosts.packages("h3").edit() as system:
            system.unbootable_kernels = [NEW_KERNEL]
        assert await upgrade(run, hosts, KERNEL) == "host-unhealthy"
        await run.do("CancelHostRun")
        with hosts.packages("h3").edit() as system:
            system.unbootable_kernels = []
        for packages, options, boots in (([OPENSSL], {}, 1), ([], {"reboot_only": True}, 1), ([GLIBC], {}, 2)):
            assert (await upgrade(run, hosts, *packages, **options), len(hosts.shutdowns)) == ("", boots)
            assert (kernels(hosts), "was cancelled" in left_out(run)[NEW_KERNEL]) == (
                (FIRST_KERNEL, FIRST_KERNEL),
                True,
            )
        assert await upgrade(run, hosts, Package("kernel-core", "6.2.0-2")) == ""
        assert kernels(hosts) == ("6.2.0-2.x86_64",) * 2

    run_with_hosts(sequence, settles=False)


@pytest.mark.soak
def test_kernel_without_a_module_blocks_no_later_run_and_is_booted_when_the_module_arrives():
    async def sequence(run, hosts):
        assert await upgrade(run, hosts, MINOR_KERNEL) == "kernel-lacks-drbd"
        await run.do("CancelHostRun")
        assert (await upgrade(run, hosts, GLIBC), kernels(hosts)) == ("", (FIRST_KERNEL, FIRST_KERNEL))
        assert (await upgrade(run, hosts, MINOR_MODULE), kernels(hosts)) == ("", (NEXT_KERNEL, NEXT_KERNEL))

    run_with_hosts(sequence, settles=False)


@pytest.mark.soak
def test_uninstallable_module_keeps_its_kernel_out_and_the_rest_is_installed():
    async def sequence(run, hosts):
        hosts.packages("h3").publish(MINOR_MODULE, requires={"drbd9x-utils": "10-1"})
        assert (await upgrade(run, hosts, MINOR_KERNEL, OPENSSL), hosts.shutdowns) == ("", [])
        system = hosts.packages("h3").system()
        assert (system.installed["openssl"], system.kernels) == (OPENSSL.version, [FIRST_KERNEL])
        assert "nothing provides drbd9x-utils" in left_out(run)["kmod-drbd9x"]
        assert "would have no DRBD" in left_out(run)["kernel-core"]

    run_with_hosts(sequence)


@pytest.mark.soak
def test_old_kernel_that_has_lost_drbd_is_not_booted_and_the_same_run_tries_the_new_one_again():
    async def sequence(run, hosts):
        with hosts.packages("h3").edit() as system:
            system.unbootable_kernels = [NEXT_KERNEL]
        assert await upgrade(run, hosts, MINOR_KERNEL, MINOR_MODULE) == "host-unhealthy"
        with hosts.packages("h3").edit() as system:
            system.unbootable_kernels = []
        await resume(run)
        assert kernels(hosts) == (NEXT_KERNEL, NEXT_KERNEL)
        with hosts.packages("h3").edit() as system:
            system.default_kernel = FIRST_KERNEL
        assert (await upgrade(run, hosts, GLIBC), len(hosts.shutdowns)) == ("kernel-lacks-drbd", 2)
        assert ("dnf downgrade" in status(run).why, host_in(run, "h3").in_maintenance) == (True, False)

    run_with_hosts(sequence, settles=False)


@pytest.mark.soak
def test_host_with_a_kernel_of_another_name_boots_the_next_one_of_that_name():
    async def sequence(run, hosts):
        with hosts.packages("h3").edit() as system:
            system.add(Package("kernel-ml-core", "6.17.1-1"))
            system.running_kernel = system.default_kernel = "6.17.1-1.x86_64"
        assert await upgrade(run, hosts, KERNEL, Package("kernel-ml-core", "6.17.9-1")) == ""
        assert (kernels(hosts), len(hosts.shutdowns)) == (("6.17.9-1.x86_64",) * 2, 1)

    run_with_hosts(sequence)
