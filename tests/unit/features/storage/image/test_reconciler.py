"""Concurrent downloads and deletions of images, with a mirror that never finishes."""

from __future__ import annotations

import hashlib
import struct
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import msgspec
import pytest

from girginosvm.core.errors import Conflict
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.storage.image import service
from girginosvm.features.storage.image.commands import RecordImage, RemoveImage, UploadImage
from girginosvm.features.storage.image.reconciler import ImageReconciler
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import FACTS, create_vm

SIZE = 1 << 30


class EndlessMirror(BaseHTTPRequestHandler):
    """Sends a byte every 10 ms."""

    stopped = threading.Event()

    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(SIZE))
        self.end_headers()
        try:
            while not self.stopped.wait(0.01):
                self.wfile.write(b"x")
        except OSError:  # the client has disconnected
            pass

    def log_message(self, *_: object) -> None:
        """Quiet."""


@pytest.fixture
def mirror() -> Iterator[str]:
    EndlessMirror.stopped.clear()
    server = ThreadingHTTPServer(("127.0.0.1", 0), EndlessMirror)
    thread = threading.Thread(target=server.serve_forever, args=(0.02,))
    thread.start()
    yield f"http://127.0.0.1:{server.server_port}/image"
    EndlessMirror.stopped.set()
    server.shutdown()
    server.server_close()
    thread.join()


def record(harness: ReconcilerHarness, name: str, source: str) -> str:
    command = RecordImage(
        name=name, node=NODE, source=source, sha256="0" * 64, size_bytes=SIZE, virtual_bytes=SIZE, format="qcow2"
    )
    return str(harness.run(command)["image"])


async def test_endless_download_delays_no_deletion(engine: Engine, tmp_path: Path, mirror: str) -> None:
    image = engine.furnish()
    harness = ReconcilerHarness(engine, tmp_path, mirror=mirror)
    file = harness.context.image_path(service.file_name(image, "qcow2"))
    file.parent.mkdir(parents=True)
    file.write_bytes(b"x")
    async with harness.run_reconcilers(ImageReconciler(harness.context)):
        downloads = [record(harness, f"slow{n}", mirror) for n in range(5)]
        await harness.wait_for(lambda: list(file.parent.glob("*.part")), "the fetch to begin")
        harness.run(RemoveImage(image=image))
        await harness.wait_for(lambda: not file.exists(), "the file to go")
        assert len(engine.rows("SELECT 1 FROM image WHERE state = 'pulling'")) == len(downloads)
        for image_id in downloads:
            harness.run(RemoveImage(image=image_id))
        await harness.wait_for(lambda: harness.row("SELECT 1 FROM image_gone") is None, "the fetches to be given up")
    assert list(file.parent.iterdir()) == []


QCOW2_HEADER = struct.pack(">4sIQIIQIIQQIIQ", b"QFI\xfb", 2, 0, 0, 16, 1 << 30, 0, 2, 65536, 131072, 1, 0, 0)
IMAGE_FILE = QCOW2_HEADER + bytes((3 << 20) - len(QCOW2_HEADER))


def request_pull(harness: ReconcilerHarness, name: str, source: Path, data: bytes) -> str:
    command = RecordImage(
        name=name,
        node=NODE,
        source=str(source),
        sha256=hashlib.sha256(data).hexdigest(),
        size_bytes=len(data),
        virtual_bytes=1 << 30,
        format="qcow2",
    )
    return str(harness.run(command)["image"])


def partial_files(harness: ReconcilerHarness) -> list[str]:
    return sorted(file.name for file in harness.context.image_path("").iterdir() if file.suffix == ".part")


async def test_second_download_continues_the_first_after_restart(engine: Engine, tmp_path: Path) -> None:
    source, harness = tmp_path / "image.qcow2", ReconcilerHarness(engine, tmp_path)
    source.write_bytes(IMAGE_FILE[: 2 << 20])
    reconciler = ImageReconciler(harness.context)
    async with harness.run_reconcilers(reconciler):
        first = request_pull(harness, "big", source, IMAGE_FILE)
        await harness.wait_for(
            lambda: harness.row("SELECT 1 FROM image WHERE name = 'big' AND state = 'failed'"), "failed"
        )
        await reconciler.remove_leftovers()
        assert partial_files(harness) == [f"{first}.qcow2.part"]
        source.write_bytes(bytes(2 << 20) + IMAGE_FILE[2 << 20 :])  # only what is missing is read
        assert request_pull(harness, "big", source, IMAGE_FILE) == first
        await harness.wait_for(
            lambda: harness.row("SELECT 1 FROM image WHERE name = 'big' AND state = 'ready'"), "ready"
        )
        assert partial_files(harness) == []


async def test_partial_file_is_deleted_if_name_gets_another_image(engine: Engine, tmp_path: Path) -> None:
    source, harness = tmp_path / "image.qcow2", ReconcilerHarness(engine, tmp_path)
    source.write_bytes(IMAGE_FILE[: 2 << 20])
    async with harness.run_reconcilers(ImageReconciler(harness.context)):
        first = request_pull(harness, "big", source, IMAGE_FILE)
        await harness.wait_for(
            lambda: harness.row("SELECT 1 FROM image WHERE name = 'big' AND state = 'failed'"), "failed"
        )
        other = IMAGE_FILE + b"newer"
        source.write_bytes(other)
        assert request_pull(harness, "big", source, other) != first
        await harness.wait_for(
            lambda: harness.row("SELECT 1 FROM image WHERE name = 'big' AND state = 'ready'"), "ready"
        )
        await harness.wait_for(
            lambda: partial_files(harness) == [] and not harness.row("SELECT 1 FROM image_gone"), "deleted"
        )


def test_image_names_may_have_dots_and_capitals(engine: Engine) -> None:
    record = RecordImage(
        name="ubuntu-24.04",
        node=NODE,
        source="upload",
        sha256="1" * 64,
        size_bytes=1,
        virtual_bytes=1,
        format="qcow2",
        state="ready",
    )
    engine.run(record)
    for name in ("AlmaLinux-10", "debian_12"):
        msgspec.convert({"name": name}, UploadImage)
    for name in ("", ".hidden", "a/b", "a b", "a,b", "x" * 64):
        with pytest.raises(msgspec.ValidationError):
            msgspec.convert({"name": name}, UploadImage)
    with pytest.raises(Conflict, match="feature level 2"):
        encode_for_level(record, 1)


async def test_slow_mirrors_do_not_delay_the_copy_that_a_vm_waits_for(
    engine: Engine, tmp_path: Path, mirror: str
) -> None:
    """Fails if the node does not try to copy a VM's image from another node within 10 s, while two downloads never
    end."""
    engine.furnish()
    harness = ReconcilerHarness(engine, tmp_path, mirror=mirror)
    for name in ("one", "two"):
        record(harness, name, f"{mirror}/{name}")
    engine.run(ReportNode(node="n2", name="h2", facts=FACTS), node="n2")
    facts = {"source": "upload", "sha256": "1" * 64, "size_bytes": 1, "virtual_bytes": 1, "format": "qcow2"}
    image = engine.run(RecordImage(name="wanted", node="n2", state="ready", **facts), node="n2")["image"]
    async with harness.run_reconcilers(ImageReconciler(harness.context)):
        await harness.wait_for(lambda: len(harness.context.progress) == 2, "both downloads to begin")
        create_vm(engine, "web", image=image, node=NODE)
        harness.trigger()
        sql = "SELECT 1 FROM image_copy WHERE image = ? AND problem <> ''"  # this node has no way to the other one
        await harness.wait_for(lambda: harness.row(sql, image), "an attempt")
        assert len(engine.rows("SELECT 1 FROM image WHERE state = 'pulling'")) == 2
