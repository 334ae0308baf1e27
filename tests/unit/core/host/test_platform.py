"""Recognizes the platform from os-release(5), and from the name that a node has reported."""

import pytest

from girginosvm.core.host.platform import platform_of, reported_platform


@pytest.mark.parametrize(
    ("os_release", "platform"),
    [
        ('PRETTY_NAME="Debian GNU/Linux 13 (trixie)"\nID=debian\n', "debian"),
        ('ID="debian"', "debian"),
        ('ID="almalinux"\nID_LIKE="rhel centos fedora"\n', "almalinux"),
        ("ID=ubuntu\nID_LIKE=debian\n", "almalinux"),
        ("", "almalinux"),
    ],
)
def test_only_debian_itself_is_debian(os_release, platform):
    assert platform_of(os_release) == platform


@pytest.mark.parametrize(
    ("name", "platform"),
    [("Debian GNU/Linux 13 (trixie)", "debian"), ("AlmaLinux 10.1", "almalinux"), ("Ubuntu 24.04", None), ("", None)],
)
def test_other_reported_systems_have_no_platform(name, platform):
    assert reported_platform(name) == platform
