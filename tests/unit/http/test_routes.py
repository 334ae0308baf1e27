"""The conventions of all routes, tested over TLS."""

import asyncio
import base64
import hashlib
import json
import re
from urllib.parse import quote

import pytest

from tests.support.sample_server import SampleServer


async def test_command_returns_location_of_its_operation(server: SampleServer):
    status, body, headers = await server.request("POST", "/v1/toys", body={"name": "car"})
    assert (status, body) == (202, {"toy": "car", "operation": "op-car"})
    assert headers["Location"] == "/v1/operations/op-car"
    assert headers["X-Applied-Index"] == "8"
    assert headers["X-Content-Type-Options"] == "nosniff"
    assert headers["Server"] == "girginosvm"  # without release numbers


async def test_prefer_wait_returns_completed_operation(server: SampleServer):
    status, body, headers = await server.request("POST", "/v1/toys", body={"name": "car"}, Prefer="wait=5")
    assert (status, body["state"], headers["Preference-Applied"]) == (200, "done", "wait=5")
    status, body, headers = await server.request("POST", "/v1/toys", body={"name": "slow"}, Prefer="wait=1")
    assert (status, body["operation"], headers["Location"]) == (202, "op-slow", "/v1/operations/op-slow")


async def test_all_field_errors_are_reported_with_pointers(server: SampleServer):
    bad = {"name": 5, "size": 99, "legs": [{"length": 1}, {"length": 0}], "colour": "red", "a/b~c": 1}
    status, body, headers = await server.request("POST", "/v1/toys", body=bad)
    assert status == 422
    assert headers["Content-Type"].startswith("application/problem+json")
    assert body["type"] == "/problems/body-invalid"
    codes = {error["pointer"]: (error["detail_said"] or {}).get("code") for error in body["errors"]}
    assert codes == {
        "/name": "fault.kind",
        "/size": "fault.high",
        "/legs/1/length": "fault.low",
        "/colour": "unknown field",
        "/a~1b~0c": "unknown field",
    }
    status, body, _ = await server.request("POST", "/v1/toys", body={})
    missing = {"code": "fault.missing", "values": {}}
    assert body["errors"] == [{"pointer": "/name", "detail": "required", "detail_said": missing}]
    assert server.backend.toys == {}


async def test_reason_in_the_body_gets_a_hint_at_the_header(server: SampleServer):
    status, body, _ = await server.request("POST", "/v1/toys", body={"name": "ball", "why": "it is overdue"})
    assert (status, body["hint"]) == (422, "send the reason in the header X-Why")


@pytest.mark.parametrize(
    ("data", "code", "status"),
    [
        (b"{", "body-not-json", 422),
        (b"[1]", "body-invalid", 422),
        (b"\xff\xfe", "body-not-json", 422),
        (b'{"name":' + b"[" * 1000 + b"]" * 1000 + b"}", "body-too-deep", 422),
        (b'{"name":' + b"[" * 100_000 + b"]" * 100_000 + b"}", "body-too-deep", 422),
        (b'{"name":' + b'{"a":' * 1000 + b"1" + b"}" * 1000 + b"}", "body-too-deep", 422),
        (b"[" * 100_000, "body-too-deep", 422),
        (b'{"name":"' + b"a" * 10_000_000 + b'"}', "body-too-large", 413),
    ],
    ids=["cut", "array", "no-utf8", "deep-1000", "deep-1e5", "deep-objects", "deep-array", "10-MB"],
)
async def test_malformed_body_has_a_problem_code(server: SampleServer, data: bytes, code: str, status: int):
    actual, body, _ = await server.request("POST", "/v1/toys", body=data)
    assert (actual, body["code"]) == (status, code)
    assert (await server.request("POST", "/v1/toys", body={"name": "after"}))[0] == 202


async def test_chunked_body_is_limited(server: SampleServer):
    async def chunks():
        for _ in range(40):
            yield b"a" * 50_000

    headers = {"Authorization": "Bearer good", "Content-Type": "application/json"}
    async with server.client.post(server.url + "/v1/toys", data=chunks(), headers=headers) as response:
        assert (response.status, (await response.json())["code"]) == (413, "body-too-large")


async def test_command_accepts_only_a_json_body(server: SampleServer):
    status, body, _ = await server.request("POST", "/v1/toys", body={"name": "car"}, Content_Type="text/plain")
    assert (status, body["code"]) == (422, "content-type-wrong")
    status, body, _ = await server.request("POST", "/v1/toys?name=car", body={"name": "car"})
    assert (status, body["errors"][0]["pointer"]) == (422, "/name")
    status, body, _ = await server.request("POST", "/v1/toys/car/grow", body={"toy": "bus"})
    assert (status, body["errors"][0]["detail"]) == (422, "already given in the path")


async def test_query_string_is_validated(server: SampleServer):
    for query, pointer in (
        ("limit=x", "/limit"),
        ("limit=0", "/limit"),
        ("what=1", "/what"),
        ("limit=1&limit=2", "/limit"),
    ):
        status, body, _ = await server.request("GET", f"/v1/toys?{query}")
        assert (status, body["errors"][0]["pointer"]) == (422, pointer)


async def test_idempotency_key_replays_response_for_same_body(server: SampleServer):
    first = await server.request("POST", "/v1/toys", body={"name": "car"}, Idempotency_Key="k1")
    again = await server.request("POST", "/v1/toys", body={"name": "car"}, Idempotency_Key="k1")
    assert first[:2] == again[:2]
    assert "Idempotency-Replayed" not in first[2]
    assert again[2]["Idempotency-Replayed"] == "true"
    other = await server.request("POST", "/v1/toys", body={"name": "bus"}, Idempotency_Key="k1")
    assert (other[0], other[1]["code"]) == (422, "idempotency-mismatch")
    status, body, _ = await server.request("POST", "/v1/toys", body={"name": "bus"}, Idempotency_Key="k" * 201)
    assert (status, body["code"]) == (422, "header-invalid")


async def test_idempotency_key_is_rejected_where_unsupported(server: SampleServer):
    body = {"email": "a@example.net", "password": "p"}
    status, response, _ = await server.request("POST", "/v1/login", body=body, Idempotency_Key="k1")
    assert (status, response["code"], server.backend.callers) == (422, "key-meaningless", [])
    assert (await server.request("POST", "/v1/login", body=body))[0] == 200
    assert (await server.request("GET", "/v1/toys", Idempotency_Key="k1"))[0] == 200  # reads may be repeated anyway


async def test_etag_works_for_reads_and_conditional_writes(server: SampleServer):
    await server.request("POST", "/v1/toys", body={"name": "car"})
    _, _, headers = await server.request("GET", "/v1/toys/car")
    tag = headers["ETag"]
    status, body, _ = await server.request("GET", "/v1/toys/car", If_None_Match=f'"x", W/{tag}')
    assert (status, body) == (304, b"")
    assert (await server.request("POST", "/v1/toys/car/grow", If_Match=tag))[0] == 200
    status, body, _ = await server.request("POST", "/v1/toys/car/grow", If_Match=tag)
    assert (status, body["code"], server.backend.toys["car"].size) == (412, "etag-mismatch", 2)
    status, body, _ = await server.request("POST", "/v1/toys", body={"name": "bus"}, If_Match=tag)
    assert (status, body["code"]) == (422, "if-match-meaningless")


async def test_fields_parameter_selects_fields(server: SampleServer):
    await server.request("POST", "/v1/toys", body={"name": "car"})
    _, body, _ = await server.request("GET", "/v1/toys?fields=id,state")
    assert body["items"] == [{"id": "car", "state": "idle"}]
    assert "applied_index" in body
    assert (await server.request("GET", "/v1/toys/car?fields=size"))[1] == {"size": 1}
    status, body, _ = await server.request("GET", "/v1/toys?fields=id,colour")
    assert (status, body["code"], body["errors"][0]["pointer"]) == (422, "fields-unknown", "/fields")


async def test_min_index_and_fresh_are_passed_to_backend(server: SampleServer):
    await server.request("POST", "/v1/toys", body={"name": "car"})
    assert (await server.request("GET", "/v1/toys/car", X_Min_Index="99"))[2]["X-Applied-Index"] == "99"
    for text, index in (("1", "1008"), ("true", "1008"), ("0", "8"), ("false", "8")):
        assert (await server.request("GET", f"/v1/toys?fresh={text}"))[2]["X-Applied-Index"] == index
    for text in ("banana", "", "2", "yes"):
        status, body, _ = await server.request("GET", f"/v1/toys?fresh={text}")
        assert (status, [error["pointer"] for error in body["errors"]]) == (422, ["/fresh"])
    assert (await server.request("GET", "/v1/toys", X_Min_Index="-1"))[1]["code"] == "header-invalid"


async def test_reads_have_leader_age_header(server: SampleServer):
    await server.request("POST", "/v1/toys", body={"name": "car"})
    for path in ("/v1/toys", "/v1/toys/car"):
        assert (await server.request("GET", path))[2]["X-Leader-Age-Ms"] == "42"
    _, _, headers = await server.request("GET", "/v1/toys/car")
    status, _, headers = await server.request("GET", "/v1/toys/car", If_None_Match=headers["ETag"])
    assert (status, headers["X-Leader-Age-Ms"]) == (304, "42")
    server.backend.leader_age = None
    assert "X-Leader-Age-Ms" not in (await server.request("GET", "/v1/toys"))[2]


async def test_reason_accepts_any_language(server: SampleServer):
    for number, (sent, recorded) in enumerate(
        (
            ("ticket 4711", "ticket 4711"),
            ("bakım yapılıyor", "bakım yapılıyor"),
            (quote("bakım: %50 dolu"), "bakım: %50 dolu"),
            ("100% full, see /a%20b", "100% full, see /a%20b"),
            ("50%ff", "50%ff"),
            ("", ""),
        )
    ):
        await server.request("POST", "/v1/toys", body={"name": f"car{number}"}, X_Why=sent)
        assert server.backend.reasons[-1] == recorded
    for wrong in ("x" * 201, quote("ı" * 201), quote("ı\n")):
        status, body, _ = await server.request("POST", "/v1/toys", body={"name": "bus"}, X_Why=wrong)
        assert (status, body["code"]) == (422, "header-invalid")


@pytest.mark.parametrize(
    ("sent", "agent", "recorded"),
    [
        (b"Overdue%20on%20Payment", b"", "Overdue on Payment"),
        (b"WHMCS%3A%20create%2C%20service%2043", b"", "WHMCS: create, service 43"),
        (b"see /a%20b", b"", "see /a%20b"),
        (b"a%20b", b"User-Agent: girginosvm\r\n", "a%20b"),
    ],
)
async def test_english_reason_is_decoded_only_in_the_form_of_the_released_whmcs_module(server, sent, agent, recorded):
    head = b"POST /v1/toys HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer good\r\nConnection: close\r\n" + agent
    body = b'Content-Type: application/json\r\nContent-Length: 15\r\n\r\n{"name": "car"}'
    await server.send_raw(head + b"X-Why: " + sent + b"\r\n" + body)
    assert server.backend.reasons == [recorded]


async def test_reason_must_be_utf_8(server: SampleServer):
    head = b"POST /v1/toys/break HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer good\r\nX-Why: bak\xfdm\r\n"
    assert b"header-invalid" in await server.send_raw(head + b"Connection: close\r\n\r\n")


async def test_wrong_method_returns_405_and_unknown_path_404(server: SampleServer):
    status, body, headers = await server.request("DELETE", "/v1/toys/car")
    assert (status, body["code"], headers["Allow"]) == (405, "method-not-allowed", "GET,HEAD".replace(",", ", "))
    status, body, _ = await server.request("GET", "/v1/nothing")
    assert (status, body["code"]) == (404, "route-missing")


async def test_unknown_path_returns_panel_to_browsers_only(server: SampleServer):
    status, body, _ = await server.request("GET", "/api/v1/toys")
    assert (status, body["code"], body["hint"]) == (404, "route-missing", "GET /v1/openapi.json lists all URLs")
    _, body, _ = await server.request("GET", "/v1/toys/")
    assert (body["code"], body["hint"]) == ("route-missing", "remove the slash at the end: /v1/toys")
    assert (await server.request("GET", "/v1/toys/a%2Fb%20c"))[1]["instance"] == "/v1/toys/a%2Fb%20c"
    status, text, _ = await server.request("GET", "/machines", Accept="text/html,*/*;q=0.8")
    assert (status, b"<title>panel</title>" in text) == (200, True)
    assert (await server.request("GET", "/", token=""))[0] == 200


async def test_internal_error_details_are_only_logged(server: SampleServer):
    status, body, _ = await server.request("POST", "/v1/toys/break")
    assert (status, body["code"]) == (500, "internal-error")
    assert "canary" not in json.dumps(body)
    line = json.loads(server.log_output.getvalue().splitlines()[-1])
    assert line["reference"] in body["detail"]
    assert "canary-secret" in line["stack"]


@pytest.mark.parametrize("error", [ConnectionResetError, asyncio.CancelledError])
async def test_lost_connection_or_cancellation_of_other_work_is_answered_and_logged(server, monkeypatch, error):
    async def fail(*_, **__):
        raise error

    monkeypatch.setattr(server.backend, "query", fail)
    status, body, _ = await server.request("GET", "/v1/toys/car")
    assert (status, body["code"]) == (500, "internal-error")
    assert error.__name__ in json.loads(server.log_output.getvalue().splitlines()[-1])["stack"]


async def test_help_page_is_rendered_safely(server: SampleServer):
    _, text, headers = await server.request("GET", "/problems/toy-exists", token="")
    assert b"<h1>A toy</h1>" in text
    assert b"&lt;exists&gt;" in text
    assert "default-src 'none'" in headers["Content-Security-Policy"]
    style = re.search(rb"<style>(.*?)</style>", text, re.S)
    assert style is not None
    allowed = base64.b64encode(hashlib.sha256(style[1]).digest()).decode()
    assert f"style-src 'sha256-{allowed}'" in headers["Content-Security-Policy"]
    assert b'href="/problems/toy-exists"' in (await server.request("GET", "/problems", token=""))[1]
    for other in ("body-invalid", "..%2fsecret", "toy-exists.md", "%00"):
        status, body, _ = await server.request("GET", f"/problems/{other}", token="")
        assert (status, body["code"]) == (404, "route-missing")


async def test_query_string_of_a_change_is_refused_and_not_ignored(server: SampleServer):
    """Otherwise `?rehearse=true` would carry the change out."""
    body = {"email": "a@example.net", "password": "p"}
    status, response, _ = await server.request("POST", "/v1/login?rehearse=true", body=body)
    assert (status, response["code"], server.backend.callers) == (422, "query-invalid", [])


@pytest.mark.parametrize("name", ["Idempotency-Key", "X-Why", "X-Min-Index"])
async def test_header_with_two_values_is_refused(server: SampleServer, name: str):
    start = "GET /v1/toys" if name == "X-Min-Index" else "POST /v1/toys/car/grow"
    headers = f"Host: localhost\r\nAuthorization: Bearer good\r\nConnection: close\r\n{name}: 1\r\n{name}: 2"
    answer = await server.send_raw(f"{start} HTTP/1.1\r\n{headers}\r\n\r\n".encode())
    assert b"header-invalid" in answer
