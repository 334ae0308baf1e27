"""The URL of a mirror of releases, and the errors of a download."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest.mock import Mock

import pytest

from girginosvm.core.errors import Invalid, Problem, SafetyCheckFailed
from girginosvm.features.administration.update import mirror
from girginosvm.hypervisor.storage import mirror_client


@pytest.fixture
def url(tmp_path: Path) -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=str(tmp_path))) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def failure(url: str) -> str:
    with pytest.raises(Problem) as caught:
        asyncio.run(mirror._read_small_file(url))
    assert "girginosvm update " in caught.value.hint
    return caught.value.code


def test_directory_may_have_any_letters(url: str, tmp_path: Path) -> None:
    (tmp_path / "yeni sürüm").mkdir()
    (tmp_path / "yeni sürüm/releases.json").write_text("list")
    stored = mirror.normalize_url(f"{url}/yeni sürüm/")
    assert stored == mirror.normalize_url(stored) == f"{url}/yeni%20s%C3%BCr%C3%BCm"
    assert asyncio.run(mirror._read_small_file(mirror.file_url(stored, "releases.json"))) == b"list"


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("https://sürüm.test", "outside ASCII"),
        ("https://mirror.test/" + "ü" * 200, "more than 1000 characters"),
        ("https://ada:gizli-ş@mirror.test/ü", "password"),
        ("https://mirror.test/ü?key=gizli", "query"),
    ],
)
def test_refusal_of_a_url_names_the_cause(text: str, cause: str) -> None:
    with pytest.raises(Invalid, match=cause) as caught:
        mirror.normalize_url(text)
    assert (caught.value.code, "gizli" in caught.value.detail) == ("update-mirror-invalid", False)


def test_failures_have_the_codes_and_hints_of_updates(
    url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "large").write_bytes(bytes(2**20 + 1))
    assert failure(f"{url}/missing") == failure(f"{url}/large") == "update-mirror-refused"
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert failure(f"http://127.0.0.1:{closed.getsockname()[1]}/list") == "update-mirror-away"
    monkeypatch.setattr(mirror_client, "resolve_safely", Mock(side_effect=SafetyCheckFailed("mirror-address", "no")))
    assert failure(f"{url}/list") == "update-mirror-address"
