"""Versions, output of apt and menus of GRUB that the small packages of the driver's tests do not have."""

import subprocess
from itertools import pairwise

import pytest

from girginosvm.core.host.package_types import Package
from girginosvm.hypervisor.packages import kernels
from girginosvm.hypervisor.packages.apt import grub_menu, output
from girginosvm.hypervisor.packages.versions import debian_key

SOURCES = """Package files:
 100 /var/lib/dpkg/status
     release a=now
 500 http://mirror/security trixie-security/main amd64 Packages
     release v=13,o=Debian,a=stable-security,n=trixie-security,l=Debian-Security,c=main,b=amd64
     origin mirror
 500 http://mirror/debian trixie/main amd64 Packages
     release v=13.1,o=Debian,a=stable,n=trixie,l=Debian,c=main,b=amd64
     origin mirror
 -10 http://mirror/tools trixie/security amd64 Packages
     release o=Tools,n=trixie,l=cyber-security,c=security,b=amd64
Pinned packages:
     vim -> 2:9.1-1 with priority -1
"""
OFFERS = """libssl3t64:i386:
  Installed: 3.5.1-1
  Candidate: 3.5.4-1~deb13u1
  Version table:
     3.5.4-1~deb13u1 500 (phased 10%)
        500 http://mirror/debian trixie/main amd64 Packages
     3.5.1-1+deb13u1 500
        500 http://mirror/security trixie-security/main amd64 Packages
 *** 3.5.1-1 100
        100 /var/lib/dpkg/status
vim:
  Installed: (none)
  Candidate: (none)
  Version table:
     2:9.1-1 -1
        -10 http://mirror/tools trixie/security amd64 Packages
"""
SIMULATION = """The following packages will be REMOVED:
  sudo
Remv sudo [1.9.16p2-3]
Inst libc6:i386 [2.41-12] (2.41-12+deb13u1 Debian:13.1/stable [i386]) [libc6:amd64 on libc6:i386] [libc6:amd64 ]
Inst libstdc++6 [14.2.0-19] (14.2.0-20 Debian:13.1/stable, Debian-Security:13/stable-security [amd64]) []
Inst bind9-doc (1:9.20.11-4 Our mirror (old):13/stable [all])
Conf bind9-doc (1:9.20.11-4 Debian:13.1/stable [all])
"""
MENU = """if [ "${next_entry}" ] ; then
   set default="${next_entry}"
else
   set default="1>2"
fi
function load_video {
  insmod all_video
}
menuentry 'Debian' --class os $menuentry_id_option 'gnulinux-simple-a1' {
\tlinux\t/vmlinuz-6.12.10-amd64 ro
}
submenu 'More' $menuentry_id_option 'gnulinux-advanced-a1' {
\tmenuentry 'New' $menuentry_id_option 'gnulinux-6.12.10-amd64-advanced-a1' {
\t\tlinux\t/vmlinuz-6.12.10-amd64 ro
\t}
\tmenuentry 'Old (recovery mode)' $menuentry_id_option 'gnulinux-6.12.9-amd64-recovery-a1' {
\t\tlinux\t/vmlinuz-6.12.9-amd64 ro single
\t}
\tmenuentry 'Debian'\\''s old one' $menuentry_id_option 'gnulinux-6.12.9-amd64-advanced-a1' {
\t\tlinux\t/@/boot/vmlinuz-6.12.9-amd64 ro
\t\tinitrd\t/@/boot/microcode.cpio /@/boot/initrd.img-6.12.9-amd64
\t}
}
menuentry 'Another system' $menuentry_id_option 'osprober-gnulinux-simple-b2' {
\tlinux /vmlinuz-7.0.0-amd64
}
"""


def test_versions_are_ordered_as_by_dpkg():
    versions = [
        "1~~",
        "1~rc1",
        "1",
        "1-1~bpo13+1",
        "1-1",
        "1-1+b1",
        "1-1+deb13u2",
        "1-1+deb13u10",
        "1-1.1",
        "1a",
        "1+a",
    ]
    for older, newer in pairwise([*versions, "1-2-1", "1.0", "1.0.0", "1.9", "1.10", "1:0.1", "1:1:2", "10:0"]):
        subprocess.run(["dpkg", "--compare-versions", older, "lt", newer], check=True)
        assert debian_key(older) < debian_key(newer)
    assert debian_key("0:1.01-0") == debian_key("1.1")


def test_version_counts_as_a_security_update_if_it_includes_one():
    offers = output.parse_offers(OFFERS, output.parse_security_sources(SOURCES))
    assert offers["vim"] == ("", {"2:9.1-1": False})
    ssl = offers["libssl3t64:i386"]
    assert ssl == ("3.5.4-1~deb13u1", {"3.5.4-1~deb13u1": False, "3.5.1-1+deb13u1": True, "3.5.1-1": False})
    assert [ssl.corrects(installed, ssl.candidate) for installed in ("3.5.1-1", "3.5.1-1+deb13u1")] == [True, False]
    assert not ssl.corrects("3.5.0-1", "3.5.1-1")


def test_simulation_has_other_architectures_new_packages_and_removals():
    assert output.parse_transaction(SIMULATION) == (
        [
            Package("libc6", "2.41-12+deb13u1", "i386", "2.41-12"),
            Package("libstdc++6", "14.2.0-20", "amd64", "14.2.0-19"),
            Package("bind9-doc", "1:9.20.11-4", "all"),
        ],
        ["sudo"],
    )


@pytest.mark.parametrize(
    ("out", "err", "reason"),
    [
        ("The following packages have unmet dependencies:\n a : Depends: b\n", "E: Broken\n", "a : Depends: b"),
        ("", "W: slow\nE: Failed to fetch http://me:secret@mirror/a\n", "E: Failed to fetch http://mirror/a"),
        ("Setting up a\n", "dpkg: error processing a:\n no space\nmore\n", "dpkg: error processing a: no space"),
        ("Reading\n", "Segmentation fault\n", "Segmentation fault"),
    ],
)
def test_failure_is_described_by_the_lines_with_its_cause(out, err, reason):
    assert output.describe_failure(out, err) == reason


def test_kernel_has_its_usual_entry_and_not_that_for_a_recovery_or_of_another_system():
    entries = grub_menu.kernel_entries(grub_menu.parse_menu(MENU))
    assert sorted(entries) == ["6.12.10-amd64", "6.12.9-amd64"]
    assert entries["6.12.9-amd64"].path == "gnulinux-advanced-a1>gnulinux-6.12.9-amd64-advanced-a1"
    assert entries["6.12.9-amd64"].files == ["vmlinuz-6.12.9-amd64", "microcode.cpio", "initrd.img-6.12.9-amd64"]


@pytest.mark.parametrize(
    ("choice", "kernel"),
    [
        (grub_menu.default_setting(MENU), "6.12.9-amd64"),
        ("More>Debian's old one", "6.12.9-amd64"),
        ("gnulinux-6.12.9-amd64-advanced-a1", "6.12.10-amd64"),  # GRUB does not search submenus
        ("", "6.12.10-amd64"),
        ("2", ""),
    ],
)
def test_default_is_found_by_numbers_titles_or_ids(choice, kernel):
    assert grub_menu.find_entry(grub_menu.parse_menu(MENU), choice).kernel == kernel


@pytest.mark.parametrize(
    ("running", "newest", "name"),
    [
        ("6.1.0-37-amd64", "6.12.10+deb13-amd64", "linux-image-amd64"),
        ("6.12.9+deb13-rt-amd64", "6.12.11+deb13-rt-amd64", "linux-image-rt-amd64"),
        ("6.16.3+deb13-amd64", "6.16.3+deb13-amd64", "linux-image-amd64"),
    ],
)
def test_newest_kernel_is_of_the_flavour_that_runs(running, newest, name):
    names = ("amd64", "6.12.10+deb13-amd64-unsigned", "6.12.11+deb13-rt-amd64", "6.12.12+deb13-amd64-dbg")
    installed = [kernels.debian_kernel_in(f"linux-image-{each}") for each in names]
    assert kernels.find_newest_of_debian(running, installed) == (newest, name)
