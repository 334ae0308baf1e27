"""A node answers with the statuses and bodies that its OpenAPI document lists, and a generated client reads them."""

import json
import os
import subprocess
import sys
from pathlib import Path

import jsonschema
import pytest

from tests.support.node_cluster import run_nodes
from tests.support.node_processes import REPO, UnixConnection, create_qcow2

PATH_VALUES = {"vm": "web", "node": "n1", "member": "n1", "image": "tiny", "network": "default", "group": "ssh"}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with run_nodes(tmp_path_factory.mktemp("openapi")) as start_node:
        node = start_node("n1").ready()
        node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
        yield node


def exchange(node, document, method, route, body=None, headers=None, **values):
    """Send a request, and check its answer against the document. Returns the status, the body and the ETag."""
    is_file = isinstance(body, bytes)
    headers = {"Content-Type": "application/octet-stream" if is_file else "application/json"} | (headers or {})
    connection = UnixConnection(node.root / "run/girginosvm/agent.sock")
    try:
        data = body if is_file or body is None else json.dumps(body)
        connection.request(method, route.format(**PATH_VALUES | values), data, headers)
        answer = connection.getresponse()
        value = json.loads(answer.read() or b"null")
    finally:
        connection.close()
    listed = document["paths"][route][method.lower()]["responses"]
    content = listed[str(answer.status) if answer.status < 400 else "default"].get("content")
    if content:
        schema = content[answer.headers.get_content_type()]["schema"] | {"components": document["components"]}
        jsonschema.Draft202012Validator(schema).validate(value)
    assert bool(content) == (value is not None), route
    return answer.status, value, answer.headers["ETag"]


def test_answers_have_a_listed_status_and_its_schema(node):
    document = node.call("GET", "/v1/openapi.json")

    def post(route, body, headers=None, **values):
        return exchange(node, document, "POST", route, body, headers, **values)

    wait, user = {"Prefer": "wait=60"}, {"email": "ada@example.org", "password": "a long first password"}
    assert post("/v1/images/upload/{name}", (node.root / "tiny.qcow2").read_bytes(), name="copy")[0] == 201
    assert post("/v1/vms", {"name": "web", "image": "tiny"}, wait)[0] == 200
    assert post("/v1/security-groups", {"name": "ssh", "rules": [{"protocol": "tcp", "ports": "22"}]})[0] == 200
    assert post("/v1/vms/{vm}/firewall", {"groups": ["ssh"]}, wait)[0] == 200
    assert post("/v1/vms/{vm}/firewall/apply", {})[0] == 202
    assert post("/v1/vms", {"name": "web"})[0] == 422
    assert post("/v1/users", user)[0] == 201
    session = {"Authorization": f"Bearer {post('/v1/auth/login', user)[1]['token']}"}
    assert post("/v1/auth/logout", {}, session)[0] == 204

    statuses = []
    for route, methods in document["paths"].items():
        names = {part[1:-1] for part in route.split("/") if part.startswith("{")}
        is_json = "application/json" in methods.get("get", {}).get("responses", {}).get("200", {}).get("content", ())
        if is_json and names <= PATH_VALUES.keys() and "mirror" not in methods["get"]["operationId"].lower():
            status, _, etag = exchange(node, document, "GET", route)
            statuses += [status, exchange(node, document, "GET", route, None, {"If-None-Match": etag or ""})[0]]
    assert statuses.count(200) > 40
    assert statuses.count(304) > 30


def run(*command, **environment):
    result = subprocess.run(command, capture_output=True, text=True, env=os.environ | environment, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_generated_client_has_all_routes_and_reads_the_answers(node, tmp_path: Path):
    document = node.call("GET", "/v1/openapi.json")
    programs = Path(run(REPO / "build/client_generator.sh", PY=sys.executable).strip(), "bin")
    (tmp_path / "openapi.json").write_text(json.dumps(document))
    (tmp_path / "settings.yaml").write_text("post_hooks: []")
    run(
        *(programs / "openapi-python-client", "generate", "--meta", "none", "--fail-on-warning"),
        *(
            "--path",
            tmp_path / "openapi.json",
            "--config",
            tmp_path / "settings.yaml",
            "--output-path",
            tmp_path / "api",
        ),
    )
    functions = [file for file in tmp_path.glob("api/api/*/*.py") if file.name != "__init__.py"]
    assert len(functions) == sum(map(len, document["paths"].values()))

    arguments = (node.root / "run/girginosvm/agent.sock", node.root / "tiny.qcow2")
    script = REPO / "tests/support/generated_client.py"
    answers = run(programs / "python", "-P", script, *arguments, PYTHONPATH=str(tmp_path)).splitlines()
    assert answers == [
        "201 UploadImageResponse201",
        "200 Operation",
        "202 Accepted",
        "200 Vms",
        "200 VmDetail",
        "404 Problem",
    ]
    assert node.call("GET", "/v1/vms/one")["state"] == "running"

    example = (REPO / "docs/automate/integrations.md").read_text().partition("```python")[2].partition("```")[0]
    example = example.replace("debian-12", "tiny").replace("ca.crt", f"{node.root}/var/lib/girginosvm/pki/ca.crt")
    token = node.call("POST", "/v1/tokens", {"name": "client"})["token"]
    variables = {"GVM": f"https://127.0.0.1:{node.port}", "TOKEN": token, "PYTHONPATH": str(tmp_path)}
    assert run(programs / "python", "-P", "-c", example, **variables).startswith("Operation(")
    assert node.call("GET", "/v1/vms/web03")["state"] == "running"
