"""Uploads of files."""

from __future__ import annotations

import asyncio

import pytest

from girginosvm.http import uploads
from tests.support.sample_server import UPLOAD_LIMIT, SampleServer

HEADERS = {"Authorization": "Bearer good"}


async def test_upload_is_stored_whole(server: SampleServer):
    data = bytes(range(256)) * 1000
    status, body, _ = await server.request("POST", "/v1/images/upload/tiny", body=data, Idempotency_Key="k1")
    assert (status, body, server.backend.upload_keys) == (201, {"image": "i1"}, ["k1"])
    assert server.backend.uploads == [(len(data), data)]
    assert not list(server.directory.glob("*.part"))


async def test_rejected_upload_leaves_no_file(server: SampleServer):
    async def chunks():
        for _ in range(4):
            yield b"a" * 100_000

    url = server.url + "/v1/images/upload/tiny"
    async with server.client.post(url, data=chunks(), headers=HEADERS) as response:
        assert (response.status, (await response.json())["code"]) == (413, "body-too-large")
    status, body, _ = await server.request("POST", "/v1/images/upload/tiny", body=b"a" * (UPLOAD_LIMIT + 1))
    assert (status, body["code"]) == (413, "body-too-large")
    assert (await server.request("POST", "/v1/images/upload/tiny", token="look", body=b"a"))[0] == 403
    assert (await server.request("POST", "/v1/images/upload/..%2fx", body=b"a"))[0] == 422
    for reason in ("w" * 201, "%C3%A9%0A"):  # the same rules as for commands
        status, response_body, _ = await server.request("POST", "/v1/images/upload/tiny", body=b"a", X_Why=reason)
        assert (status, response_body["code"]) == (422, "header-invalid")
    assert server.backend.uploads == []
    assert not list(server.directory.glob("*.part"))


async def test_stalled_upload_is_aborted(server: SampleServer, monkeypatch: pytest.MonkeyPatch):
    """A client that sends single bytes must not keep the upload open."""
    monkeypatch.setattr(uploads, "_STALL_TIMEOUT_S", 0.3)

    async def chunks():
        while True:
            yield b"a"
            await asyncio.sleep(0.05)

    async with (
        asyncio.timeout(5),
        server.client.post(server.url + "/v1/images/upload/tiny", data=chunks(), headers=HEADERS) as response,
    ):
        assert (response.status, (await response.json())["code"]) == (504, "upload-stalled")
    assert not list(server.directory.glob("*.part"))
