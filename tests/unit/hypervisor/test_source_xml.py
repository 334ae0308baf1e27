"""How domain XML names disks on Ceph and NFS."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from xml.etree import ElementTree as ET

import pytest
from msgspec.structs import replace

from girginosvm.core.host.host_types import DiskSpec, MigrationSpec
from girginosvm.core.storage import ceph_access
from girginosvm.core.storage.shared import CephSettings, nfs_pool_path
from girginosvm.hypervisor.libvirt.domain_xml import disk_xml
from girginosvm.hypervisor.libvirt.migration import target_xml
from girginosvm.hypervisor.shared_disks.source_xml import set_disk_path, source_path, with_present_addresses

RBD, NFS = "rbd:fast/web-disk0", f"{nfs_pool_path('nas')}/web.qcow2"


def access(*monitors: str) -> ceph_access.CephAccess:
    return ceph_access.CephAccess("rbd:fast", CephSettings(monitors=monitors, pool="vms", user="gvm"), "/fast.conf")


@pytest.fixture(autouse=True)
def _connected() -> Iterator[None]:
    ceph_access.add(access("a"))
    yield
    ceph_access.remove(access())


def element(path: str) -> ET.Element:
    return ET.fromstring(disk_xml(DiskSpec(path, "raw", "vda")))


@pytest.mark.parametrize(("old", "new"), list(itertools.product((RBD, NFS, "/srv/web.raw", "/dev/vg/web"), repeat=2)))
def test_moved_disk_keeps_nothing_of_its_old_pool(old: str, new: str) -> None:
    set_disk_path(disk := element(old), new)
    assert source_path(disk) == new
    assert ET.canonicalize(ET.tostring(disk)) == ET.canonicalize(ET.tostring(element(new)))


@pytest.mark.parametrize("path", [RBD, NFS])
def test_shared_disk_has_no_cache_and_pauses_at_an_error(path: str) -> None:
    assert element(path).findall("driver[@cache='none'][@error_policy='stop'][@rerror_policy='stop']")
    assert bool(element(path).findall("source/seclabel[@model='dac'][@relabel='no']")) == (path == NFS)


def test_image_with_another_secret_is_in_no_pool_of_ours() -> None:
    foreign = disk_xml(DiskSpec(RBD, "raw", "vda")).replace("girginosvm-fast", "theirs")
    assert source_path(ET.fromstring(foreign)) == "vms/web-disk0"


def test_migration_and_warm_standby_use_the_present_monitors() -> None:
    disk = disk_xml(DiskSpec(RBD, "raw", "vda"))
    ceph_access.add(access("b", "[::1]:3300"))
    domain = f"<domain><vcpu>1</vcpu><devices>{disk}</devices></domain>"
    for text in (with_present_addresses(disk), target_xml(domain, MigrationSpec(vm="web", generation=1, disks={}))):
        hosts = [host.attrib for host in ET.fromstring(text).iter("host")]
        assert hosts == [{"name": "b"}, {"name": "::1", "port": "3300"}]


def test_definition_gets_a_new_user_and_is_otherwise_the_same_text() -> None:
    foreign = disk_xml(DiskSpec(RBD, "raw", "vdb")).replace("girginosvm-fast", "theirs")
    domain = f"<domain>\n<devices>{disk_xml(DiskSpec(RBD, 'raw', 'vda'))}{foreign}</devices><a></a></domain>"
    assert with_present_addresses(domain) == domain
    ceph_access.add(replace(access("a"), settings=replace(access("a").settings, user="second")))
    users = [auth.get("username") for auth in ET.fromstring(with_present_addresses(domain)).iter("auth")]
    assert users == ["second", "gvm"]
