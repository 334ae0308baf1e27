"""Packages that require others, minor releases, kernels of other names, and settings of dnf.

The tests with ``dnf_host`` run on the fake host, and with the real dnf.
"""

from __future__ import annotations

import pytest

from girginosvm.features.administration.host_packages.choice_records import Choice
from girginosvm.features.administration.host_run.package_choice import UpgradeOptions, choose, without_uninstallable
from tests.drivers.test_package_upgrades import KERNEL, MODULE, OPENSSL, dnf_host, real, run  # noqa: F401
from tests.support.lab.package_repository import CORRECTED_KERNEL, KERNELS, kernel_of, package

# ruff: noqa: F811 - the fixtures are imported

HTOP, LIBRARY = package("htop"), package("hwloc-libs")
UNUSUAL_SETTINGS = """assumeno=1
best=0
cacheonly=1
color=always
disable_excludes=all
errorlevel=0
installonly_limit=2
obsoletes=0
protect_running_kernel=0
showdupesfromrepos=1
skip_broken=1
strict=0
"""


def names(packages) -> list[str]:
    return [each.name for each in packages]


def reasons(result) -> dict[str, str]:
    return {each.package.name: each.reason for each in result.uninstallable}


def add_settings(real, text: str) -> None:
    with (real.files / "etc/dnf/dnf.conf").open("a") as file:
        file.write(text)


async def test_security_updates_are_installed_while_the_module_is_ahead_of_the_distribution(dnf_host):
    host = dnf_host
    host.publish(CORRECTED_KERNEL, package("openssl", is_security=True), MODULE)
    check = await run(host, "check")
    choice = choose(check.packages, UpgradeOptions(security=True), check.software, Choice())
    assert "kernel-core >= 6.2.0" in (await run(host, "install", *choice.packages, expected="failed")).reason
    download = await run(host, "download", *choice.packages)
    choice = without_uninstallable(choice, download.uninstallable, download.software)
    assert names(choice.packages) == names(download.packages) == ["kernel-core", "openssl"]
    ((left_out, why),) = ((each.names, each.why) for each in choice.left_out)
    assert (left_out, "nothing provides kernel-core >= 6.2.0" in why) == (("kmod-drbd9x",), True)
    software = (await run(host, "install", *choice.packages)).software
    assert software == await host.driver.observe()
    assert (software.newest_kernel, names(software.check.waiting)) == (kernel_of(CORRECTED_KERNEL), ["kmod-drbd9x"])
    assert [await host.driver.drbd_problem(kernel) for kernel in (KERNELS[0], software.newest_kernel)] == ["", ""]


async def test_requirement_is_brought_along_unless_it_is_missing_or_excluded(dnf_host):
    host = dnf_host
    host.publish(HTOP, KERNEL, MODULE)
    result = await run(host, "download", HTOP, MODULE, exclude=("kernel*",))
    assert (result.packages, "nothing provides hwloc-libs" in reasons(result)["htop"]) == ((), True)
    assert "filtered out by exclude filtering" in reasons(result)["kmod-drbd9x"]
    assert "hwloc-libs" not in reasons(result)["kmod-drbd9x"]
    host.publish(LIBRARY)
    await run(host, "check")
    await run(host, "install", HTOP, exclude=("hwloc-libs-1.1*",), expected="failed")
    software = (await run(host, "install", HTOP, MODULE)).software
    assert (software.check.waiting, software.newest_kernel) == ((), KERNELS[1])


async def test_module_of_a_minor_release_takes_drbd_from_the_default_kernel_and_the_way_back_is_named(dnf_host):
    host = dnf_host
    host.publish(KERNEL, MODULE)
    software = (await run(host, "install", KERNEL, MODULE)).software
    assert (software.default_kernel, software.drbd_module) == (KERNELS[0], MODULE.version)
    assert await host.driver.drbd_problem(KERNELS[1]) == ""
    assert "first run: dnf downgrade 'kmod-drbd9x-*-*.el10_0.*'" in await host.driver.drbd_problem(KERNELS[0])


async def test_kernel_of_another_name_is_followed_and_the_usual_one_is_not(dnf_host):
    host = dnf_host
    old, new = package("kernel-ml-core", 0), package("kernel-ml-core")
    host.boot_by_hand(old)
    host.publish(KERNEL, new)
    software = (await run(host, "install", KERNEL)).software
    assert (software.kernel_package, software.newest_kernel) == (old.name, kernel_of(old))
    assert (software.default_kernel, software.reboot_reasons) == (kernel_of(old), ())
    software = (await run(host, "install", new)).software
    assert (software.newest_kernel, software.reboot_reasons) == (kernel_of(new), (new.name,))
    assert software.default_kernel == kernel_of(old)


@pytest.mark.host
@pytest.mark.parametrize("debuglevel", [0, 10])
async def test_settings_of_dnf_change_no_result(real, debuglevel):
    add_settings(real, f"{UNUSUAL_SETTINGS}debuglevel={debuglevel}\n")
    kernels = (KERNEL, package("kernel-core", 2))
    real.publish(package("openssl", is_security=True), HTOP, package("girginosvm"), MODULE, *kernels)
    waiting = (await run(real, "check")).packages
    assert [(each.name, each.is_security) for each in waiting] == [
        ("htop", False),
        ("kernel-core", False),
        ("kmod-drbd9x", False),
        ("openssl", True),
    ]
    result = await run(real, "download", HTOP, MODULE, OPENSSL, exclude=("kernel-core",))
    assert (names(result.packages), "hwloc-libs" in reasons(result)["htop"]) == (["openssl"], True)
    await run(real, "install", HTOP, OPENSSL, expected="failed")
    for kernel in kernels:
        software = (await run(real, "install", kernel)).software
    assert (software.default_kernel, software.newest_kernel) == (KERNELS[0], KERNELS[2])
    assert real.run("rpm", "-q", "--qf", "%{VERSION} ", "kernel-core").stdout == "6.1.0 6.3.0 "


@pytest.mark.host
async def test_exclusions_of_the_host_stay_and_an_installation_without_effect_fails(real):
    add_settings(real, "excludepkgs=tzdata\ntsflags=test\n")
    real.publish(OPENSSL, package("tzdata"))
    assert names((await run(real, "check", exclude=("vim",))).packages) == ["openssl"]
    assert "has not installed openssl" in (await run(real, "install", OPENSSL, expected="failed")).reason
