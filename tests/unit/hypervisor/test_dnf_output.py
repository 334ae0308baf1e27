"""Versions and output of dnf that the small packages of the driver's tests do not have."""

from itertools import pairwise

import pytest

from girginosvm.core.host.package_types import Package
from girginosvm.hypervisor.packages.dnf.program import find_skipped, parse_problems, parse_updates
from girginosvm.hypervisor.packages.job_files import without_secrets
from girginosvm.hypervisor.packages.kernels import find_newest
from girginosvm.hypervisor.packages.versions import version_key

UPDATES = """Last metadata expiration check: 0:00:01 ago on Mon May  3 10:00:00 2027.

grub2-tools.x86_64               1:2.12-15.el10_0.alma.1         baseos
libstdc++.x86_64_v2              14.2.1-7.el10                   baseos
qemu-kvm-device-display-virtio-gpu-pci.x86_64
                                 18:9.1.0-15.el10_0.4            appstream
python3.12.src                   3.12.9-2.el10                   sources
Security: kernel-core-6.12.0-55.9.1.el10_0.x86_64 is an installed security update
Obsoleting Packages
grub2-tools-efi.x86_64           1:2.12-14.el10_0.1              baseos
    grub2-tools.x86_64           1:2.12-14.el10_0                @anaconda
libstdc++.x86_64_v2              14.2.1-6.el10                   baseos
    libold.x86_64_v2             1.0-1.el10                      @anaconda
grub2-tools.x86_64               1:2.12-15.el10_0.alma.1         baseos
    grub2-tools.x86_64           1:2.12-14.el10_0                @anaconda
grub2-tools-efi.x86_64           1:2.12-15.el10_0.alma.1         baseos
    grub2-tools.x86_64           1:2.12-14.el10_0                @anaconda
"""


def test_broken_rows_epochs_and_a_package_that_was_split_are_read():
    assert [package.full_name for package in parse_updates(UPDATES)] == [
        "grub2-tools-1:2.12-15.el10_0.alma.1.x86_64",
        "libstdc++-14.2.1-7.el10.x86_64_v2",
        "qemu-kvm-device-display-virtio-gpu-pci-18:9.1.0-15.el10_0.4.x86_64",
        "grub2-tools-efi-1:2.12-15.el10_0.alma.1.x86_64",
    ]


def test_skipped_packages_get_the_problem_that_names_them():
    errors = """Error:
 Problem 1: cannot install the best candidate for the job
  - nothing provides libx needed by vim-2:9.1-2.el10.x86_64 from appstream
 Problem 2: package gvim-1-1.noarch from epel requires vim = 2:9.1-2.el10, but none of the providers can be installed
  - nothing provides libx needed by vim-2:9.1-2.el10.x86_64 from appstream
"""
    table = """Upgrading:
 qemu-kvm-device-display-virtio-gpu-pci
                 x86_64   18:9.1.0-15.el10_0.4    appstream    60 k
Skipping packages with broken dependencies:
 vim             x86_64   2:9.1-2.el10            appstream   1.8 M
"""
    qemu = Package("qemu-kvm-device-display-virtio-gpu-pci", "18:9.1.0-15.el10_0.4")
    packages = (qemu, Package("vim", "2:9.1-2.el10"), Package("gvim", "1-1", "noarch"))
    first, second = problems = parse_problems(errors)
    assert first.startswith("cannot install the best candidate for the job; nothing provides libx")
    skipped = find_skipped(packages, table, problems)
    assert [(each.package.name, each.reason) for each in skipped] == [("vim", first), ("gvim", second)]


@pytest.mark.parametrize(
    ("running", "newest", "name"),
    [
        ("6.12.0-1.el10.x86_64", "6.12.0-2.el10.x86_64", "kernel-core"),
        ("6.12.0-1.el10.x86_64+rt", "6.12.0-1.el10.x86_64+rt", "kernel-rt-core"),
        ("6.1.9-1.el10.elrepo.x86_64", "6.1.10-1.el10.elrepo.x86_64", "kernel-lt"),
        ("6.17.1-1.el10.elrepo.x86_64", "6.17.1-1.el10.elrepo.x86_64", "kernel-ml-core"),
        ("6.12.0-100.el10uek.x86_64", "6.12.0-101.el10uek.x86_64", "kernel-uek-core"),
        ("6.18.1-own", "6.18.2-own", "kernel-core"),
    ],
)
def test_newest_kernel_is_of_the_kind_that_runs(running, newest, name):
    versions = {
        "kernel kernel-core kernel-modules-core": ("6.12.0-1.el10", "6.12.0-2.el10"),
        "kernel-rt kernel-rt-core kernel-rt-modules-core": ("6.12.0-1.el10",),
        "kernel-lt": ("6.1.9-1.el10.elrepo", "6.1.10-1.el10.elrepo"),
        "kernel-ml kernel-ml-core kernel-ml-modules": ("6.17.1-1.el10.elrepo",),
        "kernel-uek kernel-uek-core": ("6.12.0-100.el10uek", "6.12.0-101.el10uek"),
    }
    builds = [(each, f"{one}.x86_64") for names, own in versions.items() for each in names.split() for one in own]
    entries = [*{build for _, build in builds}, "6.12.0-1.el10.x86_64+rt", "6.18.1-own", "6.18.2-own", "0-rescue-1f"]
    assert find_newest(running, entries, builds) == (newest, name)


def test_versions_sort_as_in_rpm():
    versions = ("1.0~rc1-1", "1.0-9.el10", "1.0-9.2.el10_0", "1.0-10.el10", "1.0^git1-1", "1.0a-1", "1.0.1-1", "1:0-1")
    assert all(version_key(older) < version_key(newer) for older, newer in pairwise(versions))


def test_addresses_lose_passwords_and_tokens():
    assert without_secrets("for https://a:b@c@example.org/x?token=1 [404]") == "for https://example.org/x [404]"
