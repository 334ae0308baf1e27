"""A call on a connection of its own tells a libvirt that is away from one that refuses."""

import pytest

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection


async def test_libvirt_that_does_not_run_is_unreachable(tmp_path):
    connection = LibvirtConnection(f"qemu+unix:///system?socket={tmp_path}/none")
    with pytest.raises(HostError) as raised:
        await connection.call_separately("asking", lambda each: each.getVersion())
    assert raised.value.code == "libvirt-unreachable"
