"""`image pull` from a mirror whose catalogue or image was replaced after its owner had signed it."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.file_server import file_server
from tests.support.lab.image_mirror import create_mirror
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import wait_for_end


@pytest.fixture(scope="module")
def signed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The files of the mirror as its owner has published them."""
    folder = tmp_path_factory.mktemp("signed")
    sizes_mib = {"first": 1, "second": 2}
    create_mirror(folder, {name: create_qcow2(folder / name, size, full=True) for name, size in sizes_mib.items()})
    return folder


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The files that the mirror's web server has."""
    return tmp_path_factory.mktemp("served")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory, signed: Path, served: Path) -> Iterator[Node]:
    settings = {"GIRGINOSVM_BIND": "127.0.0.1", "GIRGINOSVM_IMAGE_TRUST_KEY": str(signed / "trust.pub")}
    with (
        file_server(served) as url,
        Node(tmp_path_factory.mktemp("node"), GIRGINOSVM_IMAGE_MIRROR=url, **settings) as node,
    ):
        yield node.ready()


def pull(node: Node, name: str) -> str:
    """Return the code with which the request or its operation fails, or ``done``."""
    answer = node.call("POST", "/v1/images/pull", {"name": name})
    if "operation" not in answer:
        return str(answer["code"])
    operation = wait_for_end(node, answer)
    return str(operation["problem"]["code"] if operation["problem"] else operation["state"])


def has_file(node: Node, image: Path) -> bool:
    files = (file for file in (node.root / "var/lib/girginosvm/images").rglob("*") if file.is_file())
    return any(file.read_bytes() == image.read_bytes() for file in files)


def assert_original_is_accepted(node: Node, signed: Path, served: Path, name: str) -> None:
    shutil.copytree(signed, served, dirs_exist_ok=True)
    assert (pull(node, name), has_file(node, signed / f"{name}.qcow2")) == ("done", True)
    assert node.call("GET", f"/v1/images/{name}")["signed"]


def test_catalogue_with_the_signature_of_another_key_is_refused(
    node: Node, signed: Path, served: Path, tmp_path: Path
) -> None:
    planted = create_qcow2(tmp_path / "planted.qcow2", 3)
    create_mirror(served, {"first": planted})
    assert (pull(node, "first"), has_file(node, planted)) == ("image-unsigned", False)
    assert_original_is_accepted(node, signed, served, "first")


def test_image_with_another_checksum_than_in_the_catalogue_is_refused(node: Node, signed: Path, served: Path) -> None:
    """Only the last byte of the guest's data differs, so the file is a valid image of the right size."""
    shutil.copytree(signed, served, dirs_exist_ok=True)
    planted = served / "second.qcow2"
    planted.write_bytes(planted.read_bytes()[:-1] + b"!")
    assert (pull(node, "second"), has_file(node, planted)) == ("image-checksum", False)
    assert_original_is_accepted(node, signed, served, "second")
