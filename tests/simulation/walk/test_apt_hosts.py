"""Runs on a host with Debian, beside hosts with AlmaLinux."""

import pytest

from tests.simulation.walk.rebooting_hosts import run_with_hosts
from tests.simulation.walk.test_host_upgrades import resume
from tests.simulation.walk.test_package_choice import kernels, left_out, upgrade
from tests.support.lab.deb_repository import IMAGES, INSTALLED, KERNELS, META, package, requirements

OPENSSL, LIBC = package("openssl"), package("libc6")


def use_debian(hosts):
    """h3 gets apt, and a new kernel waits there."""
    driver = hosts.packages("h3")
    driver.use_apt(KERNELS[0], {name: package(name, 0).version for name in INSTALLED})
    driver.publish(package("linux-image"))
    driver.publish(package(META), requires=requirements(package(META)))
    return driver


def test_run_stops_at_a_lock_and_then_keeps_the_new_kernel_and_names_a_hold_and_a_changed_file():
    async def sequence(run, hosts):
        with (driver := use_debian(hosts)).edit() as system:
            system.held, system.changed_settings = ["libc6"], {"/etc/ssl/openssl.cnf": "openssl"}
            system.locked_by = "unattended-upgrades"
        assert await upgrade(run, hosts, OPENSSL, LIBC) == "host-upgrade-failed"
        with driver.edit() as system:
            system.locked_by = ""
        await resume(run)
        assert (kernels(hosts), len(hosts.shutdowns)) == ((KERNELS[1], KERNELS[1]), 1)
        assert [driver.system().installed[name] for name in ("libc6", "openssl")] == ["1.0-1", "1.1-1"]
        reasons = left_out(run)
        assert sorted(reasons) == ["/etc/ssl/openssl.cnf.dpkg-dist", "libc6"]
        assert "apt-mark unhold" in reasons["libc6"]

    run_with_hosts(sequence, settles=False)


@pytest.mark.soak
@pytest.mark.parametrize("pattern", ["linux-image*", META, IMAGES[1]])
def test_exclusion_of_either_package_of_a_kernel_keeps_both_out(pattern):
    async def sequence(run, hosts):
        driver = use_debian(hosts)
        assert (await upgrade(run, hosts, OPENSSL, exclude=[pattern]), hosts.shutdowns) == ("", [])
        assert (driver.system().installed_since_boot, sorted(left_out(run))) == (["openssl"], [IMAGES[1], META])

    run_with_hosts(sequence, settles=False)


@pytest.mark.soak
def test_kernel_that_does_not_boot_is_given_up_also_after_its_removal():
    async def sequence(run, hosts):
        with (driver := use_debian(hosts)).edit() as system:
            system.unbootable_kernels = [KERNELS[1]]
        assert await upgrade(run, hosts) == "host-unhealthy"
        await run.do("CancelHostRun")
        assert (await upgrade(run, hosts, LIBC), kernels(hosts)) == ("", (KERNELS[0], KERNELS[0]))
        assert "was cancelled" in left_out(run)[KERNELS[1]]
        driver.use_apt(KERNELS[0], {name: package(name, 0).version for name in INSTALLED})
        assert (await upgrade(run, hosts), driver.system().kernels) == ("", [KERNELS[0]])
        assert "was cancelled" in left_out(run)[META]

    run_with_hosts(sequence, settles=False)
