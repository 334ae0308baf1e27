"""What an adoption reads from a real host: backing chains that qemu-img has written, and libvirt's definitions."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import libvirt
import pytest
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration, DiskSpec, DomainSpec, Firmware, Limits, NicSpec
from girginosvm.core.host.vm_types import Definition
from girginosvm.hypervisor.libvirt.definition_settings import read_definition
from girginosvm.hypervisor.libvirt.domain_xml import domain_xml
from girginosvm.hypervisor.storage.volumes import HostVolumes

SPEC = DomainSpec(
    id="11111111-2222-4333-8444-555555555555",
    name="web",
    generation=1,
    vcpu=1,
    memory_bytes=1 << 27,
    firmware=Firmware.UEFI,
    acceleration=Acceleration.TCG,
    disks=(DiskSpec("/srv/a.qcow2", "qcow2", "vda", serial="11111111-0"),),
    nics=(NicSpec("52:54:00:00:00:01", "br0", "gvm1"),),
    serial_log="/run/a.log",
    serial_socket="/run/a.serial",
    vnc_socket="/run/a.vnc",
)


def create(path: Path, backing: str = "") -> str:
    options = ("-u", "-b", backing, "-F", "qcow2") if backing else ()
    subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", *options, str(path), "1M"], check=True)
    return str(path)


async def test_backing_chain_follows_relative_and_absolute_names(tmp_path: Path) -> None:
    base = create(tmp_path / "base.qcow2")
    middle = create(tmp_path / "middle.img", base)
    (tmp_path / "vms").mkdir()
    top = create(tmp_path / "vms/top.qcow2", "../middle.img")
    assert await HostVolumes(tmp_path).backing_chain(top) == (middle, base)
    assert await HostVolumes(tmp_path).backing_chain(top, "raw") == (), "a guest may have written this header"


async def test_backing_chain_ends_at_a_loop_and_at_a_missing_file(tmp_path: Path) -> None:
    volumes, second = HostVolumes(tmp_path), str(tmp_path / "b.qcow2")
    first = create(tmp_path / "a.qcow2", second)
    assert await volumes.backing_chain(first) == (second,)
    create(Path(second), first)
    assert await volumes.backing_chain(first) == (second, first)


async def test_backing_chain_of_an_unmounted_pool_is_unknown(tmp_path: Path) -> None:
    volumes, pool = HostVolumes(tmp_path), tmp_path / "pool"
    await volumes.ensure_pool(str(pool))
    disk = create(pool / "a.qcow2", "base.qcow2")
    os.rename(pool, tmp_path / "aside")
    with pytest.raises(HostError, match="not mounted"):
        await volumes.backing_chain(disk)


def defined(text: str) -> Definition:
    """The definition as libvirt stores it."""
    connection = libvirt.open("test:///default")
    try:
        domain = connection.defineXML(text)
        stored = domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE)
        domain.undefine()
        return read_definition(stored)
    finally:
        connection.close()


def test_definition_has_the_settings_that_it_was_written_from() -> None:
    limits = Limits(disk_iops=100, disk_mib_s=20, network_mbit_s=300)
    spec = replace(SPEC, limits=limits, secure_boot=True, tpm=True)
    expected = Definition(disks=SPEC.disks, macs=(SPEC.nics[0].mac,), limits=limits, secure_boot=True, tpm=True)
    assert defined(domain_xml(spec, kind="test")) == expected
    assert defined(domain_xml(SPEC, kind="test")) == replace(expected, limits=Limits(), secure_boot=False, tpm=False)


def test_device_that_an_administrator_has_added_is_noticed() -> None:
    assert defined(domain_xml(SPEC, kind="test").replace("</devices>", "<sound model='ich9'/></devices>")).has_extras
