"""Image uploads: they share the free space and leave some of it, and they only keep files that may be recorded."""

from __future__ import annotations

import os
from collections import namedtuple
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.clock import SystemClock, SystemRandomSource
from girginosvm.core.errors import Conflict, HostError, Invalid, OutcomeUnknown, Problem
from girginosvm.core.logger import Logger
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.settings import Settings
from girginosvm.daemon.api.uploads import ImageUploads, prepare_file
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.image.commands import UploadImage
from girginosvm.http.backend import Upload
from girginosvm.hypervisor.fake.host import FakeHost
from tests.support.feature_engine import ADMIN
from tests.unit.hypervisor.test_qcow2 import image

Filesystem = namedtuple("Filesystem", "f_bavail f_blocks f_frsize")


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> dict[str, int]:
    """A disk of 100 GiB, of which the entry ``free`` is free."""
    disk = {"free": 50 * GIB}
    monkeypatch.setattr(os, "statvfs", lambda _: Filesystem(disk["free"] // 4096, 100 * GIB // 4096, 4096))
    return disk


def test_announced_uploads_reserve_no_space(tmp_path: Path, disk: dict[str, int]) -> None:
    for _ in range(8):
        prepare_file(tmp_path, 40 * GIB, max_bytes=256 * GIB)[1](1)
    path, check_growth = prepare_file(tmp_path, 45 * GIB, max_bytes=256 * GIB)
    check_growth(45 * GIB)
    assert path.parent == tmp_path


def test_upload_stops_before_the_disk_is_full(tmp_path: Path, disk: dict[str, int]) -> None:
    _, check_growth = prepare_file(tmp_path, None, max_bytes=256 * GIB)
    disk["free"] = 5 * GIB + MIB
    check_growth(45 * GIB)
    disk["free"] = 5 * GIB
    for rejected in (lambda: check_growth(45 * GIB + 1), lambda: prepare_file(tmp_path, 1, max_bytes=GIB)):
        with pytest.raises(HostError, match="5% of the disk are reserved"):
            rejected()


def test_too_large_upload_is_rejected_before_or_while_it_grows(tmp_path: Path, disk: dict[str, int]) -> None:
    for size, max_bytes in ((2 * MIB, MIB), (46 * GIB, 256 * GIB)):
        with pytest.raises(Invalid, match=r"accepts at most|limit of this node") as caught:
            prepare_file(tmp_path, size, max_bytes=max_bytes)
        assert caught.value.code == "body-too-large"
    _, check_growth = prepare_file(tmp_path, None, max_bytes=MIB)
    check_growth(MIB)
    with pytest.raises(Invalid, match=r"accepts at most|limit of this node"):
        check_growth(MIB + 1)


class FailingExecutor:
    """An executor whose commands all fail with the same problem."""

    def __init__(self, problem: Problem) -> None:
        self._problem = problem

    async def execute(self, *_: Any, **__: Any) -> Any:
        raise self._problem


@pytest.mark.parametrize(
    ("problem", "file_count"),
    [(OutcomeUnknown("no-answer", "no answer"), 2), (Conflict("image-exists", "it exists"), 0)],
)
async def test_failed_upload_keeps_its_file_only_if_it_may_be_recorded(
    tmp_path: Path, problem: Problem, file_count: int
) -> None:
    """The image then has a second name, by which the next start finds out whether it was recorded."""
    context = NodeContext(
        handlers=REGISTRY.handlers,
        node="n1",
        node_name="h1",
        settings=Settings(root=str(tmp_path)),
        host=FakeHost(tmp_path / "host.json"),
        query_database=None,
        propose=None,
        decrypt=str,
        clock=SystemClock(),
        log=Logger(),
        progress={},
    )
    uploads = ImageUploads(FailingExecutor(problem), context, SystemRandomSource())
    path, _ = uploads.prepare(None)
    path.write_bytes(image())
    upload = Upload(path=path, size_bytes=path.stat().st_size)
    with pytest.raises(type(problem)):
        await uploads.store(UploadImage(name="tiny"), ADMIN, upload, idempotency_key="", reason="")
    assert len(list(path.parent.iterdir())) == file_count
