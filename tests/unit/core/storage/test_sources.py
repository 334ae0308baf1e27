"""The path of a disk decides how libvirt and QEMU's programs address it."""

import pytest

from girginosvm.core.storage.sources import (
    LIBVIRT_ADDRESS_ATTRIBUTES,
    Device,
    File,
    LibvirtSource,
    QemuAddress,
    libvirt_source,
    qemu_address,
    source_of,
)


@pytest.mark.parametrize(
    ("path", "kind", "disk_type", "attribute", "driver"),
    [
        ("/srv/pool/a.qcow2", File, "file", "file", "file"),
        ("/devel/dev/a.raw", File, "file", "file", "file"),
        ("/dev/vg0/a", Device, "block", "dev", "host_device"),
        ("/dev/drbd1000", Device, "block", "dev", "host_device"),
    ],
)
def test_disk_is_a_device_only_below_dev(path, kind, disk_type, attribute, driver):
    source = source_of(path)
    assert source == kind(path)
    assert libvirt_source(source) == LibvirtSource(disk_type, {attribute: path})
    assert attribute in LIBVIRT_ADDRESS_ATTRIBUTES
    assert qemu_address(source) == QemuAddress(path, {"driver": driver, "filename": path})
