"""A node downloads an image from a URL, and lists the images of its mirror."""

from __future__ import annotations

import hashlib
import subprocess
import sys

import pytest

from tests.support.file_server import file_server
from tests.support.lab.image_mirror import create_mirror
from tests.support.node_processes import Node, create_qcow2


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    directory = tmp_path_factory.mktemp("files")
    create_mirror(directory, {"tiny": create_qcow2(directory / "source.qcow2", 3, full=True)})
    return directory


@pytest.fixture(scope="module")
def site(files):
    with file_server(files) as url:
        yield url


@pytest.fixture(scope="module")
def node(tmp_path_factory, site):
    with Node(tmp_path_factory.mktemp("url"), GIRGINOSVM_IMAGE_MIRROR=site) as node:
        yield node.ready()


def download(node, name, url, **options):
    return node.request("POST", "/v1/images/download", {"name": name, "url": url, **options})


def test_image_arrives_through_a_redirect_and_its_name_is_taken_then(node, site, files):
    checksum = hashlib.sha256((files / "tiny.qcow2").read_bytes()).hexdigest()
    status, _ = download(node, "fetched", f"{site}/redirect?/tiny.qcow2?key=1", sha256=checksum.upper())
    image = node.call("GET", "/v1/images/fetched")
    assert (status, image["state"], image["sha256"], image["signed"]) == (201, "ready", checksum, False)
    assert download(node, "fetched", f"{site}/missing")[1]["code"] == "image-exists"


@pytest.mark.parametrize(
    ("path", "options", "reason"),
    [
        ("/missing?key=secret", {}, "status 404"),
        ("/loop", {}, "redirects too often"),
        ("/redirect?ftp://127.0.0.1/tiny.qcow2", {}, "invalid or not encrypted"),
        ("/cut", {}, "not arrived completely"),
        ("/tiny.qcow2", {"sha256": "0" * 64}, "is not the expected one"),
        ("/a b", {}, "expected an http(s) URL"),
    ],
)
def test_failed_download_says_why_and_leaves_nothing(node, site, path, options, reason):
    _, problem = download(node, "failed", site + path, **options)
    assert reason in problem["detail"]
    assert "secret" not in str(problem)
    assert node.request("GET", "/v1/images/failed")[0] == 404
    assert list(node.root.rglob("*.part")) == []


def test_server_on_the_node_itself_is_refused_also_after_a_redirect(node, site, files):
    with file_server(files) as other:
        for url in (f"{other}/tiny.qcow2", f"{site}/redirect?{other}/tiny.qcow2"):
            assert download(node, "local", url)[1]["code"] == "mirror-address"


def test_command_lists_the_images_of_the_mirror(node, files):
    command = [sys.executable, "-m", "girginosvm", "image", "mirror", "list", "--root", node.root, "-f", "csv"]
    lines = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    assert lines == ["name,version,size_bytes", f"tiny,1,{(files / 'tiny.qcow2').stat().st_size}"]
