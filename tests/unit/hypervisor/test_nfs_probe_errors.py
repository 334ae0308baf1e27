"""A failed probe of an NFS pool tells whether the guests of the host still get data."""

import errno
import os
from pathlib import Path

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.storage.shared import NfsSettings, SharedPoolSpec, nfs_pool_path
from girginosvm.hypervisor.shared_storage.nfs import export_files, mount_table
from girginosvm.hypervisor.shared_storage.nfs.pools import NfsPools
from girginosvm.hypervisor.shared_storage.nfs.watch import MountWatch

POOL = nfs_pool_path("nas")


@pytest.mark.parametrize(("number", "serves_data"), [(errno.EIO, False), (errno.EMFILE, True)])
async def test_error_of_the_mount_concerns_the_guests_and_one_of_the_agent_does_not(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int, serves_data: bool
) -> None:
    errors: list[int] = []

    def try_export(*_: object) -> bool:
        if errors:
            raise OSError(errors[0], os.strerror(errors[0]))
        return True

    monkeypatch.setattr(export_files, "try_export", try_export)
    monkeypatch.setattr(mount_table, "MOUNT_POINTS", tmp_path / "mounts")
    monkeypatch.setattr(mount_table, "record_owner", lambda node, root: None)
    monkeypatch.setattr(mount_table, "options_of", lambda point: frozenset({"hard", "vers=4.2"}))
    monkeypatch.setattr(MountWatch, "start", lambda watch: None)
    pools = NfsPools(tmp_path)
    await pools.connect(SharedPoolSpec(path=POOL, settings=NfsSettings(server="127.0.0.1", export="/vms"), node="n1"))
    errors.append(number)
    with pytest.raises(HostError, match=os.strerror(number)):
        await pools.probe(POOL)
    assert await pools.serves_data(POOL) is serves_data
    errors.clear()
    await pools.probe(POOL)
    assert await pools.serves_data(POOL)
