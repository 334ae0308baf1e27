"""Files in the iso directory become images, with the real database, image store and qemu-img."""

import asyncio
import os
import subprocess
from types import SimpleNamespace

import pytest

from girginosvm.core.errors import InUse
from girginosvm.core.settings import Settings
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.storage.image.commands import RemoveImage
from girginosvm.features.storage.image.iso_files import image_name
from girginosvm.features.storage.image.iso_reconciler import IsoReconciler
from girginosvm.features.storage.image.queries import find_id
from girginosvm.features.storage.image.service import known_images
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.hypervisor.storage import qemu_img
from girginosvm.hypervisor.storage.image_files.iso_directory import stamp_of
from girginosvm.hypervisor.storage.image_store import ImageStore
from tests.support.feature_engine import FACTS, NODE, Engine
from tests.support.iso_files import iso_content, put_file

# No process is killed at them: a fake host takes no ISO images. The last test has what such a kill leaves.
ISO_FAILPOINTS = ("agent/images.import_iso:before", "agent/images.import_iso:after")


class IsoNode:
    """The context of a reconciler, whose rounds are five seconds apart."""

    def __init__(self, engine, root, node=NODE):
        self.engine, self.node, self.settings = engine, node, Settings(root=str(root))
        self.host = SimpleNamespace(images=ImageStore(check=qemu_img.check))
        self.clock = SimpleNamespace(monotonic_ms=iter(range(0, 10**6, 5000)).__next__)
        self.directory, self._reconciler = self.settings.path("iso"), IsoReconciler(self)

    async def read(self, fetch):
        return fetch(self.engine.reader)

    async def propose(self, command):
        return self.engine.run(command, node=self.node)

    def image_path(self, name):
        return self.settings.path("images", name)

    def scan(self, rounds=2):
        """Run rounds, and return the ISO images by their names."""
        for _ in range(rounds):
            work = {}
            asyncio.run(self._reconciler.reconcile(SimpleNamespace(active=frozenset, submit=work.__setitem__)))
            for each in work.values():
                asyncio.run(each())
        return self.engine.reader.mapping("SELECT name, id FROM image WHERE is_iso ORDER BY name")

    def has_content_of(self, image, file):
        command = ["qemu-img", "compare", "-q", self.image_path(f"{image}.qcow2"), file]
        return subprocess.run(command, check=False).returncode == 0


@pytest.fixture
def node(tmp_path):
    engine = Engine()
    engine.furnish()
    yield IsoNode(engine, tmp_path / "h1")
    engine.close()


@pytest.mark.parametrize(
    ("file", "name"),
    [("Win 11 (x64).ISO", "Win-11-x64"), ("Türkçe.iso", "Turkce"), ("日本.iso", "iso"), ("a" * 99 + ".iso", "a" * 63)],
)
def test_name_of_an_image_is_valid(file, name):
    assert image_name(file) == name


def test_file_becomes_an_image_when_it_is_complete_and_takes_it_along(node):
    file, content = node.directory / "Live CD.iso", iso_content("one")
    for size in (40_000, 50_000, 60_000):
        put_file(file, content[:size])
        assert (node.scan(1), node.engine.event_texts("image.file-refused")) == ({}, [])
    assert node.scan(3) == {}
    assert len(node.engine.event_texts("image.file-refused")) == 1
    put_file(file, content)
    image = node.scan()["Live-CD"]
    assert node.has_content_of(image, file)
    assert os.listdir(node.image_path("")) == [f"{image}.qcow2"]
    assert find_id(node.engine.reader, "Live CD.iso") == image
    with pytest.raises(InUse, match="iso directory"):
        node.engine.run(RemoveImage(image=image))
    file.unlink()
    assert node.scan() == {}


def test_vm_keeps_the_content_of_a_file_that_is_replaced(node):
    file = put_file(node.directory / "live.iso", iso_content("one"))
    old = node.scan()["live"]
    places = {table: node.engine.rows(f"SELECT id FROM {table}")[0]["id"] for table in ("network", "pool")}
    node.engine.run(CreateVm(name="web", image=old, disk_gb=1, **places))
    put_file(file, iso_content("two"))
    images = node.scan()
    assert (node.has_content_of(images["live"], file), node.has_content_of(old, file)) == (True, False)
    file.unlink()
    assert node.scan() == {"live-old": old}


def test_nodes_share_the_image_of_a_file_whose_name_is_taken(node, tmp_path):
    node.engine.run(ReportNode(node="second", name="h2", facts=FACTS), node="second")
    other = IsoNode(node.engine, tmp_path / "h2", "second")
    file = put_file(node.directory / "tiny.iso", iso_content("one"))
    images = other.scan() | node.scan()
    (other.directory / "tiny.iso").symlink_to(put_file(tmp_path / "on-a-share", iso_content("one")))
    assert (list(images), other.scan()) == (["tiny-2"], images)
    file.unlink()
    assert node.scan() == images


def test_files_that_are_private_or_no_files_are_refused_once(node, tmp_path):
    put_file(node.directory / os.fsdecode(b"writable\xff.iso"), iso_content("x"), 0o666)
    put_file(node.directory / ".hidden.iso", iso_content("x"))
    (node.directory / "disk.iso").symlink_to(put_file(tmp_path / "disk.raw", iso_content("x"), 0o640))
    (node.directory / "dangling.iso").symlink_to(tmp_path / "nothing")
    os.mkfifo(node.directory / "pipe.iso")
    assert node.scan(4) == {}
    assert len(node.engine.event_texts("image.file-refused")) == 4


def test_import_leaves_nothing_if_the_file_changes_or_it_is_never_recorded(node):
    file, store = put_file(node.directory / "live.iso", iso_content("one")), node.host.images
    target = node.image_path("00000000-0000-4000-8000-000000000001.qcow2")
    assert asyncio.run(store.import_iso(file, "earlier", target)) is None
    assert os.listdir(target.parent) == []
    assert asyncio.run(store.import_iso(file, stamp_of(file), target))
    asyncio.run(store.remove_leftovers(target.parent, known_images(node.engine.reader, NODE)))
    assert os.listdir(target.parent) == []
