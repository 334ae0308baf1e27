"""Request bodies: size limits by caller, and errors for unreadable ones."""

import gzip
import json
from typing import Any

import msgspec
import pytest

from girginosvm.features.cluster.membership.requests import RequestJoin
from tests.support.sample_server import SampleServer


def partial_request(path: str, data: bytes, length: int, token: str = "") -> bytes:
    """Return a request that announces ``length`` bytes, but contains only ``data``."""
    bearer = f"Authorization: Bearer {token}\r\n" if token else ""
    head = f"POST {path} HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n{bearer}Connection: close\r\n"
    return f"{head}Content-Length: {length}\r\n\r\n".encode() + data


def problem_in(response: bytes) -> dict[str, Any]:
    problem: dict[str, Any] = json.loads(response.partition(b"\r\n\r\n")[2])
    return problem


async def test_large_join_body_is_rejected_early_for_invalid_token(server: SampleServer) -> None:
    data = b'{"token":"join-bad","brings":[' + b"{}," * 7_000
    assert problem_in(await server.send_raw(partial_request("/v1/admit", data, 190_000)))["code"] == "join-token"
    assert server.backend.checked_tokens == ["join-bad"]


async def test_large_join_body_is_accepted_with_valid_token(server: SampleServer) -> None:
    body = {"token": "join-good", "brings": [{"length": 1}] * 10_000}
    assert (await server.request("POST", "/v1/admit", token="", body=body))[0] == 200
    assert server.backend.checked_tokens == ["join-good"]


async def test_large_join_body_must_begin_with_token(server: SampleServer) -> None:
    body = {"brings": [{"length": 1}] * 10_000, "token": "join-good"}
    status, response, _ = await server.request("POST", "/v1/admit", token="", body=body)
    assert (status, response["code"], server.backend.checked_tokens) == (413, "body-too-large", [])


def test_join_request_is_encoded_with_token_first() -> None:
    member = "01890000-0000-7000-8000-000000000000"
    join_request = RequestJoin(
        token="ops-" + "x" * 64, member=member, name="n", address="192.0.2.1:1", api="192.0.2.1:1"
    )
    assert msgspec.json.encode(join_request).startswith(b'{"token":"ops-x')


async def test_permission_is_checked_before_reading_the_body(server: SampleServer) -> None:
    response = await server.send_raw(partial_request("/v1/toys", b'{"name":"', 900_000, token="look"))
    assert problem_in(response)["code"] == "permission-missing"


@pytest.mark.parametrize(
    ("data", "pointers"),
    [
        (b'{"name":"car","name":"bus"}', ["/name"]),
        (b'{"name":"car","legs":[{"length":1,"length":2}]}', [""]),
        (b'{"name":"car","size":1,"n\\u0061me":"bus","size":2}', ["/name", "/size"]),
    ],
    ids=["name", "inside", "escaped"],
)
async def test_duplicate_names_are_rejected(server: SampleServer, data: bytes, pointers: list[str]) -> None:
    status, body, _ = await server.request("POST", "/v1/toys", body=data)
    assert (status, body["code"]) == (422, "body-invalid")
    assert [error["pointer"] for error in body["errors"]] == pointers
    assert "occurs twice" in body["detail"]
    assert server.backend.toys == {}


async def test_byte_order_mark_is_accepted(server: SampleServer) -> None:
    assert (await server.request("POST", "/v1/toys", body=b'\xef\xbb\xbf{"name":"car"}'))[0] == 202


GOOD = '{"name":"car"}'
MANY_NAMES = json.dumps({f"n{number}": 1 for number in range(50_000)}).encode()


@pytest.mark.parametrize(
    ("data", "headers", "code", "text"),
    [
        (GOOD.encode("utf-16"), {}, "body-not-json", "must be UTF-8, not utf-16"),
        (GOOD.encode("utf-32-le"), {}, "body-not-json", "utf-32"),
        ('{"name":"ığdır"}'.encode("iso-8859-9"), {}, "body-not-json", "utf-8"),
        (GOOD.encode(), {"Content_Type": "application/json; charset=latin-1"}, "body-not-json", "latin-1"),
        (gzip.compress(GOOD.encode()), {"Content_Encoding": "gzip"}, "content-type-wrong", "compressed"),
        (b'{"name":"\\ud800"}', {}, "body-not-json", ""),
        (b'{"name":"car","size":' + b"9" * 5000 + b"}", {}, "body-invalid", "size"),
        (b'{"name":"car","size":1e999}', {}, "body-invalid", "size"),
        (b'{"name":1e999}', {}, "body-invalid", "name: "),
        (b'{"name":"car","size":NaN}', {}, "body-not-json", ""),
        (b'{"name":' + b"[" * 100 + b"]" * 100 + b"}", {}, "body-too-deep", "32"),
        (b'{"name":[1e999]}', {}, "body-invalid", "name: expected text"),
        (
            b'{"name":"car","legs":[' + b"{}," * 200_000 + b"{}]}",
            {},
            "body-invalid",
            "legs: too many values; at most 10,000 are allowed",
        ),
        (MANY_NAMES, {}, "body-invalid", "body: too many values; at most 10,000 are allowed"),
        (b'{"name":"car","legs":[' + b"{}," * 9_000 + b"{}]}", {}, "body-invalid", "legs/0"),
    ],
    ids=[
        "utf-16",
        "utf-32",
        "latin-5",
        "charset",
        "gzip",
        "half-pair",
        "digits",
        "exponent",
        "exponent-as-text",
        "nan",
        "deep",
        "exponent-inside",
        "many-items",
        "many-names",
        "items",
    ],
)
async def test_unreadable_body_is_rejected_with_reason(
    server: SampleServer, data: bytes, headers: dict[str, str], code: str, text: str
) -> None:
    status, body, _ = await server.request("POST", "/v1/toys", body=data, **headers)
    assert (status, body["code"]) == (422, code)
    assert text in body["detail"]
