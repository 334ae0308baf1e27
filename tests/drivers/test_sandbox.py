"""A process that reads untrusted files has no root, no network, and no file but those that it was lent."""

import asyncio
import gzip
import os
import threading
from pathlib import Path

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.hypervisor import process
from girginosvm.hypervisor.sandbox import SANDBOX_ID, descriptor_path, lend
from girginosvm.hypervisor.storage import qemu_img
from girginosvm.hypervisor.storage.image_store import ImageStore
from tests.support.disk_files import gpt_disk

pytestmark = pytest.mark.host


def assert_has_no_rights(pid):
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    assert {*status["Uid"].split(), *status["Gid"].split(), *status["Groups"].split()} == {str(SANDBOX_ID)}
    assert (int(status["CapPrm"], 16), int(status["NoNewPrivs"])) == (0, 1)
    assert os.readlink(f"/proc/{pid}/ns/net") != os.readlink("/proc/self/ns/net")


async def test_lent_file_can_only_be_read_and_gets_its_rights_back(tmp_path):
    path = tmp_path / "upload"
    path.write_text("content")
    path.chmod(0o600)
    with lend(path) as file:
        results = [
            await process.run(*command, descriptor_path(file), sandboxed=True, descriptors=(file,))
            for command in (["cat"], ["truncate", "-s0"], ["chmod", "666"])
        ]
    assert [(result.code, result.out) for result in results] == [(0, "content"), (1, ""), (1, "")]
    assert (path.stat().st_gid, path.stat().st_mode & 0o777) == (os.getgid(), 0o600)


async def test_each_qemu_img_of_an_upload_runs_without_root(tmp_path, monkeypatch):
    users = []

    async def run_and_tell_user(*argv, **options):
        users.append((await process.run("id", "-u", **options)).out.strip())
        return await process.run(*argv, **options)

    monkeypatch.setattr(qemu_img, "run", run_and_tell_user)
    (path := tmp_path / "upload-1.part").write_bytes(gpt_disk())
    store = ImageStore(check=qemu_img.check)
    await store.convert(path, check_growth=lambda size: None, max_bytes=1 << 30)
    await store.inspect(path)
    assert users == [str(SANDBOX_ID)] * 3  # info, convert, check


async def test_unpacking_process_has_no_rights_and_ends_with_a_cancelled_upload(tmp_path):
    is_unpacking, may_continue = threading.Event(), threading.Event()

    def wait(size):
        is_unpacking.set()
        may_continue.wait(60)

    (path := tmp_path / "upload-1.part").write_bytes(gzip.compress(bytes(1 << 20)) * 64)
    upload = asyncio.create_task(ImageStore().convert(path, check_growth=wait, max_bytes=0))
    try:
        assert await asyncio.to_thread(is_unpacking.wait, 60)
        child = reading_process()
        assert_has_no_rights(child)
    finally:
        upload.cancel()
        may_continue.set()
    with pytest.raises(asyncio.CancelledError):
        await upload
    assert (os.path.exists(f"/proc/{child}"), os.listdir(tmp_path)) == (False, [path.name])


def reading_process():
    children = Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()
    return next(pid for pid in children if b"__read-image" in Path(f"/proc/{pid}/cmdline").read_bytes())


async def test_file_that_is_packed_again_and_again_is_refused(tmp_path):
    (path := tmp_path / "upload-1.part").write_bytes(gzip.compress(gzip.compress(gzip.compress(gpt_disk()))))
    with pytest.raises(Invalid, match="archived more than once"):
        await ImageStore().convert(path, check_growth=lambda size: None, max_bytes=0)
