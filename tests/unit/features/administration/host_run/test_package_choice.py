"""The packages and the kernel that a host chooses in an upgrade."""

from contextlib import closing

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Conflict
from girginosvm.core.host.package_types import HostSoftware, Package, Uninstallable
from girginosvm.features.administration.host_packages.choice_records import Choice, read_choice, write_choice
from girginosvm.features.administration.host_run.handlers import upgrade_hosts
from girginosvm.features.administration.host_run.package_choice import (
    UpgradeOptions,
    choose,
    needs_of,
    without_uninstallable,
)
from girginosvm.features.administration.host_run.requests import UpgradeHosts
from tests.support.alert_watch import AlertWatch
from tests.support.feature_engine import Engine

OLD, NEW = "6.12.0-55.el10_0.x86_64", "6.12.0-124.el10_1.x86_64"
HOST = HostSoftware(boot_id="", running_kernel=OLD, default_kernel=OLD, newest_kernel=OLD, drbd_module="9-1.el10_0")
KERNEL = [Package(name, "6.12.0-124.el10_1", is_security=True) for name in ("kernel", "kernel-core")]
MODULE, OPENSSL = Package("kmod-drbd9x", "9-2.el10_1"), Package("openssl", "1:3.5.1-4.el10", is_security=True)


def chosen(waiting, host=HOST, earlier=None, **options):
    return choose(waiting, UpgradeOptions(**options), host, earlier or Choice())


@pytest.mark.parametrize(
    "pattern",
    ["openssl", "open*", "*ssl", "openss[lm]", "openssl.x86_64", "openssl-3.5*", "openssl-1:3.5.1", OPENSSL.full_name],
)
def test_exclusion_takes_the_forms_of_dnf(pattern):
    choice = chosen([MODULE, OPENSSL], exclude=(pattern, "kmod", "ssl", "kmod-drbd9x-8*"))
    assert (choice.packages, [each.names for each in choice.left_out]) == ((MODULE,), [("openssl",)])


async def test_exclusion_is_refused_while_a_host_may_have_a_release_that_would_ignore_it(tmp_path):
    with closing(Engine(level=4)) as engine, pytest.raises(Conflict, match="has been updated on all nodes"):
        await upgrade_hosts(AlertWatch(engine, tmp_path).context, UpgradeHosts(all=True, exclude=("vim",)), None)


def test_excluded_module_keeps_only_the_kernel_of_a_new_minor_release_out():
    choice = chosen([*KERNEL, MODULE, OPENSSL], exclude=("kmod-*",))
    assert (choice.packages, needs_of(choice, HOST).restarts) == ((OPENSSL,), False)
    assert KERNEL[1].full_name in choice.exclude
    corrected = Package("kernel-core", "6.12.0-56.el10_0")
    assert chosen([corrected, MODULE], exclude=("kmod-*",)).packages == (corrected,)


def test_excluded_security_update_of_the_kernel_brings_no_module():
    assert chosen([*KERNEL, MODULE, OPENSSL], security=True, exclude=("kernel*",)).packages == (OPENSSL,)


@pytest.mark.parametrize(
    ("facts", "options", "kernel"),
    [
        ({}, {}, ""),
        ({}, {"reboot_only": True}, NEW),
        ({}, {"reboot_only": True, "exclude": ("kernel*",)}, ""),
        ({"tried_kernel": NEW}, {"reboot_only": True}, ""),
        ({"tried_kernel": NEW, "default_kernel": NEW}, {}, NEW),
        ({"tried_kernel": NEW, "running_kernel": NEW}, {}, ""),
        ({"tried_kernel": NEW, "running_kernel": NEW}, {"reboot_only": True}, NEW),
    ],
)
def test_installed_kernel_is_chosen_only_on_request(facts, options, kernel):
    assert chosen([OPENSSL], replace(HOST, newest_kernel=NEW, **facts), **options).kernel == kernel


def test_module_for_a_kernel_that_was_given_up_is_left_out():
    host = replace(HOST, newest_kernel=NEW, tried_kernel=NEW)
    assert chosen([MODULE, OPENSSL], host).packages == (OPENSSL,)
    corrected = Package("kernel-core", "6.12.0-125.el10_1")
    choice = chosen([corrected, MODULE], host)
    assert choice.packages == (corrected, MODULE)
    assert without_uninstallable(choice, [Uninstallable(corrected, "nothing provides")], host).packages == ()


def test_kernel_that_was_given_up_and_removed_is_not_installed_again():
    choice = chosen([*KERNEL, OPENSSL], replace(HOST, tried_kernel=NEW))
    assert (choice.packages, choice.exclude) == ((OPENSSL,), tuple(each.full_name for each in KERNEL))


def test_run_that_is_resumed_keeps_its_kernel_unless_that_was_removed():
    first = chosen(KERNEL)
    second = chosen([], replace(HOST, newest_kernel=NEW, tried_kernel=NEW), first)
    assert (first.kernel, second.kernel, chosen([], HOST, second).kernel) == ("", NEW, "")


def test_many_long_reasons_fit_into_a_turn_whose_lines_have_three_words_as_in_release_0_4():
    packages = [Package(f"package-{number}", "1-1") for number in range(2000)]
    problems = [Uninstallable(each, f"{each.name} {'a ' * 390}") for each in packages[1:]]
    choice = without_uninstallable(chosen(packages), problems, HOST)
    details = write_choice(choice)
    assert (read_choice(details), sum(len(each.names) for each in choice.left_out)) == (choice, len(problems))
    assert ({len(line.split()) for line in details.splitlines()}, len(details) < 200_000) == ({3}, True)
    assert read_choice("vim 9-1 x86_64") == Choice(packages=(Package("vim", "9-1"),))
