"""What `node upgrade` says about packages that it leaves out, on a real process with a fake host."""

from __future__ import annotations

from girginosvm.core.host.package_types import Package
from tests.integration.test_host_upgrade import cli, packages_of

KERNEL, MODULE = Package("kernel-core", "6.3.0-1.el10_1"), Package("kmod-drbd9x", "2-1.el10_1.elrepo")


def test_plan_and_result_name_what_is_left_out_and_what_a_minor_release_does_to_drbd(start_node):
    node = start_node("n1").ready()

    def publish(*packages):
        packages_of(node).publish(*packages)
        cli(node, "packages check")
        count = len(packages_of(node).system().repository)
        node.wait_for("/v1/packages", lambda answer: len(answer["packages"]) == count)

    publish(KERNEL, Package("openssl", "2-1"), Package("tzdata", "2-1"))
    assert "no DRBD module is available for the new minor release of the kernel on n1" in cli(
        node, "upgrade n1 --dry-run"
    )
    publish(MODULE)
    assert "the old kernel of n1 loses DRBD" in cli(node, "upgrade n1 --dry-run")
    for pattern in ("--exclude=--nogpgcheck", "--exclude /usr/bin/vi", "--exclude @core", "--exclude="):
        cli(node, f"upgrade n1 {pattern}", 2)
    plan = cli(node, "upgrade n1 --dry-run --exclude kernel*,tzdata --exclude tzdate")
    assert "left out: kernel-core, tzdata (excluded from this run)" in plan
    assert ("match no waiting package: tzdate" in plan, "dnf may skip the module" in plan) == (True, True)
    assert ("loses DRBD" in plan, "reboot" in plan) == (False, False)

    result = cli(node, "upgrade n1 --exclude kernel*,tzdata --timeout 60")
    for text in (result, cli(node, "upgrade status")):
        assert "n1: left out: kernel-core, tzdata (excluded from this run)" in text
        assert "n1: left out: kmod-drbd9x (not installable now: package kmod-drbd9x" in text
    system = packages_of(node).system()
    assert (system.installed["openssl"], system.installed["tzdata"], system.boots) == ("2-1", "1.0-1", 1)
