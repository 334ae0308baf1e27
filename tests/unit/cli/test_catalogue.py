"""`image catalogue` writes what a node accepts as signed, and `image upload` refuses half a download."""

import http.server
import threading

import pytest

from girginosvm.cli.download import Download
from girginosvm.cli.errors import CliError
from girginosvm.hypervisor.storage.mirror_catalogue import find_image
from tests.support.node_processes import create_qcow2


async def test_node_finds_image_with_settings_from_the_old_catalogue(run_cli, tmp_path):
    (mirror := tmp_path / "mirror").mkdir()
    create_qcow2(mirror / "debian-12.qcow2")
    command = ["image", "catalogue", str(mirror), "--signing-key", str(tmp_path / "mirror.key")]
    assert run_cli(command).code == 0
    index = mirror / "index.json"
    index.write_text(index.read_text().replace('"firmware": ""', '"firmware": "UEFI"'))
    create_qcow2(mirror / "debian-12.qcow2", 128)
    assert run_cli(command).code == 0
    found = await find_image(str(mirror), "debian-12", trust_key=str(tmp_path / "mirror.pub"), insecure=False)
    assert (found.signed, found.image.firmware, found.image.virtual_size) == (True, "uefi", 128 << 20)
    assert (tmp_path / "mirror.key").stat().st_mode & 0o777 == 0o600
    assert "would refuse a new key" in run_cli([*command[:-1], str(tmp_path / "miror.key")]).stderr
    assert "must not be in the directory" in run_cli([*command[:-1], str(mirror / "key")]).stderr


def test_download_that_ends_early_is_an_error():
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 10\r\n\r\nhalf")

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.handle_request).start()
        download = Download(f"http://127.0.0.1:{server.server_port}/disk")
        assert download.read(100) == b"half"
        with pytest.raises(CliError, match="last 6 bytes are missing"):
            download.read(100)
        download.close()
