"""Wrong input to the real daemon, over the Unix socket and over TLS.

The answer is a problem with a stable code, nothing is changed, the next valid request works, and memory does not grow.

One node under its supervisor, on a fake host of 32 GiB of memory and a pool of 1,000 GiB.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import re
import ssl
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import apsw
import pytest

from girginosvm.features.registry import REGISTRY
from tests.integration.wrong_input_cases import (
    DEEP_BODY,
    INVALID_BODIES,
    INVALID_CREATES,
    LARGE_BODY,
    OTHER_REQUESTS,
    VM_BODY,
    Case,
)
from tests.support.node_processes import REPO, Node, UnixConnection

pytestmark = pytest.mark.host
TOKEN = "the-administrator-token-of-wrong-input"


class WrongInputNode(NamedTuple):
    """The node, its TLS port, and image files. The VM ``taken`` has the only address of the network ``narrow``."""

    node: Node
    port: int
    tls: ssl.SSLContext
    images: dict[str, bytes]

    def request(
        self, transport: str, method: str, path: str, body: Any = None, token: str = TOKEN, **headers: str
    ) -> Any:
        """Return status, decoded body and headers. ``transport`` is ``socket`` (as root) or ``tls`` (by ``token``)."""
        connection: http.client.HTTPConnection = UnixConnection(self.node.root / "run/girginosvm/agent.sock")
        request_headers = {name.replace("_", "-"): value for name, value in headers.items()}
        if transport == "tls":
            connection = http.client.HTTPSConnection("localhost", self.port, timeout=20, context=self.tls)
            request_headers = {"Authorization": f"Bearer {token}"} | request_headers if token else request_headers
        data = body if isinstance(body, bytes | None) else json.dumps(body).encode()
        # The server can refuse before the whole body is sent. The response can still be read.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            connection.request(method, path, data, {"Content-Type": "application/json"} | request_headers)
        response = connection.getresponse()
        text = response.read()
        connection.close()
        return response.status, json.loads(text) if text else None, response.headers

    def snapshot(self) -> Any:
        """Return everything that a partly executed request could have changed."""
        paths = ("vms", "images", "leases", "pools", "networks", "disks", "users", "tokens", "operations")
        lists = {path: self.request("socket", "GET", f"/v1/{path}?limit=1000")[1]["items"] for path in paths}
        ids = {path: sorted(item["id"] for item in items) for path, items in lists.items()}
        host = self.node.host_state()
        store = self.node.root / "var/lib/girginosvm"
        files = sorted(str(path) for part in ("images", "seeds", "serial") for path in (store / part).glob("*"))
        return ids, sorted(host.get("volumes", {})), sorted(host.get("domains", {})), files


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[WrongInputNode]:
    root = tmp_path_factory.mktemp("node")
    base, child = root / "base.qcow2", root / "child.qcow2"
    for arguments in (["-f", "qcow2", base, "64M"], ["-f", "qcow2", "-b", base, "-F", "qcow2", child]):
        subprocess.run(["qemu-img", "create", "-q", *arguments], check=True)
    node = Node(root, GIRGINOSVM_TOKEN=TOKEN)
    try:
        node.wait_for("/v1/pools", lambda answer: answer["items"] and answer["items"][0]["capacity_bytes"])
        node.upload_image("tiny", base)
        port = next(json.loads(row)["port"] for row in (root / "log").read_text().splitlines() if '"agent.up"' in row)
        tls = ssl.create_default_context(cafile=str(root / "var/lib/girginosvm/pki/ca.crt"))
        server = WrongInputNode(node, port, tls, {"base": base.read_bytes(), "child": child.read_bytes()})
        narrow = {
            "name": "narrow",
            "bridge": "br-narrow",
            "cidr": "192.0.2.0/24",
            "gateway": "192.0.2.1",
            "range_start": "192.0.2.9",
            "range_end": "192.0.2.9",
        }
        assert server.request("socket", "POST", "/v1/networks", narrow)[0] == 201
        assert server.request("socket", "POST", "/v1/vms", VM_BODY | {"name": "taken", "network": "narrow"})[0] == 202
        assert server.request("socket", "POST", "/v1/tokens", {"name": "viewer", "role": "viewer"})[0] == 201
        node.wait_for("/v1/vms", lambda answer: [row["state"] for row in answer["items"]] == ["stopped"])
        yield server
    finally:
        node.stop()


@pytest.mark.parametrize("transport", ["socket", "tls"])
@pytest.mark.parametrize("case", [*INVALID_BODIES, *INVALID_CREATES, *OTHER_REQUESTS], ids=lambda case: case.name)
def test_wrong_input_is_refused_without_leftovers(server: WrongInputNode, case: Case, transport: str) -> None:
    before = server.snapshot()
    status, problem, headers = server.request(transport, case.method, case.path, case.body, **case.headers)
    assert (status, problem["code"]) == (case.status, case.code), problem
    assert headers["Content-Type"].startswith("application/problem+json")
    assert problem["type"] == f"/problems/{case.code}"
    assert len(problem["detail"]) > 10
    pointers = tuple(error["pointer"] for error in problem.get("errors", ()))
    assert set(case.pointers) <= set(pointers), problem
    assert server.snapshot() == before


@pytest.mark.parametrize("transport", ["socket", "tls"])
def test_invalid_image_upload_leaves_no_file(server: WrongInputNode, transport: str) -> None:
    before = server.snapshot()
    uploads = [
        ("bad", server.images["child"], 422, "image-unsafe"),
        ("bad", b"MZ" + b"\0" * 5000, 422, "image-unsafe"),
        ("bad", server.images["base"][:50], 422, "image-unsafe"),
        ("bad", b"", 422, "body-empty"),
        ("tiny", server.images["base"], 409, "image-exists"),
        ("-rf", server.images["base"], 422, "query-invalid"),
        ("%22%3E%3Cdisk", server.images["base"], 422, "query-invalid"),
        ("..%2f..%2fetc%2fpasswd", server.images["base"], 422, "query-invalid"),
    ]
    for name, data, status, code in uploads:
        found_status, problem, _ = server.request(transport, "POST", f"/v1/images/upload/{name}", data)
        assert (found_status, problem["code"]) == (status, code)
        assert server.snapshot() == before
    assert server.request(transport, "POST", f"/v1/images/upload/good-{transport}", server.images["base"])[0] == 201
    assert server.request(transport, "DELETE", f"/v1/images/good-{transport}")[0] == 200
    server.node.wait_for("/v1/images", lambda _: server.snapshot() == before)


def test_missing_objects_are_not_found(server: WrongInputNode) -> None:
    actions = [kind.action for kind in REGISTRY.actions if kind.action.path_fields and kind.action.method != "POST"]
    bodies = {"SetCustomerQuota": {"vms": 1}, "ChangeImage": {"name": "new"}, "ChangeForward": {"vm_port": 22}}
    bodies |= {"RenameSavedKey": {"name": "new"}, "SetSafeguard": {"enabled": True}}
    for action in actions:
        if action.permission.startswith("self."):  # neither root nor a token has sessions
            continue
        if action.permission.endswith(".report"):  # only nodes may ask
            continue
        if action.public:  # an unknown ticket is a wrong credential
            continue
        path = re.sub(r"\{\w+\}", "ghost", action.path.replace("{upload}", "0" * 32))
        query = "?remote=192.0.2.1" if path.endswith("/firewall/test") else ""
        body = bodies.get(action.name)
        status, problem, _ = server.request("socket", action.method, path + query, body)
        if action.name == "SetSafeguard":  # its names are a fixed choice, so another one is an invalid value
            pointers = [error["pointer"] for error in problem["errors"]]
            assert (status, problem["code"], pointers) == (422, "body-invalid", ["/safeguard"]), problem
            continue
        assert (status, problem["family"]) == (404, "Missing"), path


def test_idempotency_key_is_bound_to_request(server: WrongInputNode) -> None:
    body = VM_BODY | {"name": "keyed"}
    first = server.request("tls", "POST", "/v1/vms", body, Idempotency_Key="keyed")
    repeated = server.request("tls", "POST", "/v1/vms", body, Idempotency_Key="keyed")
    assert first[:2] == repeated[:2]
    other = server.request("tls", "POST", "/v1/vms", body | {"vcpu": 2}, Idempotency_Key="keyed")
    assert (other[0], other[1]["code"]) == (422, "idempotency-mismatch")
    stale = server.request("tls", "POST", "/v1/vms/keyed/start", {}, If_Match='"other"')
    assert (stale[0], stale[1]["code"]) == (412, "etag-mismatch")
    assert server.request("tls", "DELETE", "/v1/vms/keyed", {"purge": True})[0] == 202
    server.node.wait_for("/v1/vms", lambda answer: len(answer["items"]) == 1)


def test_invalid_tokens_get_the_same_answer(server: WrongInputNode) -> None:
    tokens_by_name = {
        name: server.request("tls", "POST", "/v1/tokens", {"name": name, "days": 1})[1] for name in ("old", "gone")
    }
    assert server.request("tls", "GET", "/v1/vms", token=tokens_by_name["old"]["token"])[0] == 200
    assert server.request("tls", "DELETE", "/v1/tokens/gone")[0] == 200
    # Tokens live for at least a day, so the test sets the expiry time in the database.
    db = apsw.Connection(str(server.node.root / "var/lib/girginosvm/db/state.db"))
    db.set_busy_timeout(5000)
    db.execute("UPDATE token SET expires_at_ms = 1 WHERE name = 'old'")
    db.close()
    before = server.snapshot()
    tokens = [
        tokens_by_name["old"]["token"],
        tokens_by_name["gone"]["token"],
        TOKEN[:-1],
        "ops-" + "x" * 40,
        "x" * 5000,
        "'; --",
    ]
    answers = [server.request("tls", "POST", "/v1/vms", VM_BODY, token=token) for token in tokens]
    assert {(status, body["code"], body["detail"]) for status, body, _ in answers} == {
        (401, "token-invalid", "invalid or expired token")
    }
    assert server.request("tls", "POST", "/v1/vms", VM_BODY, token="")[1]["code"] == "sign-in-needed"
    assert server.snapshot() == before


def test_one_time_password_only_allows_password_change(server: WrongInputNode) -> None:
    file = server.node.root / "var/lib/girginosvm/pki/first-password"
    one_time_password, new_password = file.read_text().strip(), "a password of my own"
    session = server.request(
        "tls", "POST", "/v1/auth/login", {"email": "admin@local", "password": one_time_password}, token=""
    )[1]
    before = server.snapshot()
    for method, path, body in (("GET", "/v1/vms", None), ("POST", "/v1/vms", VM_BODY)):
        status, problem, _ = server.request("tls", method, path, body, token=session["token"])
        assert (status, problem["code"]) == (403, "password-must-change")
    change = {"current": one_time_password, "new": new_password}
    refused = server.request(
        "tls", "POST", "/v1/auth/password", change | {"new": one_time_password}, token=session["token"]
    )
    assert (refused[1]["code"], file.exists()) == ("password-same", True)
    status, changed, _ = server.request("tls", "POST", "/v1/auth/password", change, token=session["token"])
    assert (status, changed["must_change_password"], file.exists()) == (200, False, False)
    assert server.request("tls", "GET", "/v1/vms", token=session["token"])[1]["code"] == "token-invalid"
    refused_login = server.request(
        "tls", "POST", "/v1/auth/login", {"email": "admin@local", "password": one_time_password}, token=""
    )
    assert refused_login[1]["code"] == "sign-in-failed"
    assert server.request("tls", "GET", "/v1/vms", token=changed["token"])[0] == 200
    assert server.snapshot() == before


def test_viewer_cannot_write(server: WrongInputNode) -> None:
    token = server.request("tls", "POST", "/v1/tokens", {"name": "looker", "role": "viewer"})[1]["token"]
    before = server.snapshot()
    for method, path, body in (
        ("POST", "/v1/vms", VM_BODY),
        ("DELETE", "/v1/vms/taken", {}),
        ("POST", "/v1/images/upload/x", b"x"),
        ("POST", "/v1/users", {"email": "a@b", "password": "a good long one"}),
        ("GET", "/v1/tokens", None),
    ):
        status, problem, _ = server.request("tls", method, path, body, token=token)
        assert (status, problem["code"]) == (403, "permission-missing")
    assert server.snapshot() == before


def test_image_source_cannot_reach_internal_addresses(server: WrongInputNode) -> None:
    operator = server.request("tls", "POST", "/v1/tokens", {"name": "worker", "role": "operator"})[1]["token"]
    before = server.snapshot()
    own_url = f"http://localhost:{server.port}"
    for token, source, status, code in (
        (operator, "http://203.0.113.1/images", 403, "source-forbidden"),
        (operator, "/var/lib/girginosvm/pki", 403, "source-forbidden"),
        (operator, "", 422, "mirror-missing"),
        (TOKEN, own_url, 409, "mirror-address"),
        (TOKEN, "http://2130706433/", 409, "mirror-address"),
        (TOKEN, "http://0x7f.1/", 409, "mirror-address"),
        (TOKEN, "http://[::ffff:127.0.0.1]:80/", 409, "mirror-address"),
        (TOKEN, "http://0.0.0.0/", 409, "mirror-address"),
        (TOKEN, "file:///etc", 422, "source-invalid"),
        (TOKEN, "/nowhere", 502, "mirror-away"),
    ):
        found_status, problem, _ = server.request(
            "tls", "POST", "/v1/images/pull", {"name": "x", "source": source}, token=token
        )
        assert (found_status, problem["code"]) == (status, code), (source, problem)
        assert server.snapshot() == before


@pytest.mark.parametrize(
    ("arguments", "exit_code", "message"),
    [
        (["vm", "create", "--name=-rf", "--image", "tiny"], 2, "NAME: invalid value"),
        (["vm", "create", "--name", "-rf", "--image", "tiny"], 2, "NAME: invalid value"),
        (["vm", "create", "--name", "a\nb", "--image", "tiny"], 2, "NAME: invalid value"),
        (["vm", "create", "--name", '"><disk', "--image", "tiny"], 2, "NAME: invalid value"),
        (["vm", "create", "--name", "x", "--image", "tiny", "--vcpu", "four"], 2, "'four' is not a whole number"),
        (["vm", "create", "--name", "x", "--image", "tiny", "--memory", "much"], 2, "--memory"),
        (["vm", "create", "--name", "x", "--image", "tiny", "--memroy", "64"], 2, "--memory"),
        (["vm", "create", "--name", "x", "--image", "\x1b[31mred"], 4, "\\x1b[31mred"),
        (["vm", "show", "--", "-rf"], 4, "'-rf'"),
        (["vm", "show", "-rf"], 2, "unknown option '-rf'"),
        (["vm", "show", "a\nb"], 4, "a\\nb"),
        (["vm", "shwo", "taken"], 2, "vm show"),
        (["vm", "destroy", "taken;x", "--yes"], 4, "taken;x"),
    ],
)
def test_command_line_reports_same_errors(
    server: WrongInputNode, arguments: list[str], exit_code: int, message: str
) -> None:
    before = server.snapshot()
    command = [sys.executable, "-m", "girginosvm", "--root", str(server.node.root), *arguments]
    result = subprocess.run(command, cwd=REPO, capture_output=True, text=True, timeout=30, check=False)
    assert result.returncode == exit_code, result.stderr
    assert message in result.stderr
    assert "Traceback" not in result.stderr
    assert "\x1b" not in result.stderr
    assert result.stdout == ""
    assert server.snapshot() == before


def test_hostile_bodies_do_not_grow_memory(server: WrongInputNode) -> None:
    status = Path(f"/proc/{server.node.pid('agent')}/status")

    def send_bodies() -> int:
        for body in (LARGE_BODY, DEEP_BODY, b"[" * 1_000_000, b'{"name":"' + b"a" * 1_000_000 + b'"}'):
            assert server.request("tls", "POST", "/v1/vms", body)[0] in (413, 422)
        return int(re.findall(r"VmRSS:\s+(\d+) kB", status.read_text())[0])

    memory_before_kb = [send_bodies() for _ in range(5)][-1]
    memory_after_kb = [send_bodies() for _ in range(30)][-1]
    assert memory_after_kb - memory_before_kb < 8 * 1024, (
        f"{memory_before_kb} kB before, {memory_after_kb} kB after 120 hostile bodies"
    )


def test_node_works_after_wrong_input(server: WrongInputNode) -> None:
    assert server.request("tls", "POST", "/v1/vms", VM_BODY | {"start": True})[0] == 202
    server.node.wait_for("/v1/vms/web01", lambda answer: answer["state"] == "running")
    assert server.request("tls", "DELETE", "/v1/vms/web01", {"force": True, "purge": True})[0] == 202
    server.node.wait_for("/v1/vms", lambda answer: [row["name"] for row in answer["items"]] == ["taken"])
    assert '"http.internal-error"' not in (server.node.root / "log").read_text()
