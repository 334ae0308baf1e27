"""`doctor bundle` on a real node that has a secret in every place where one can be."""

from __future__ import annotations

import base64
import errno
import gzip
import http.client
import io
import json
import os
import ssl
import stat
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.cli import local
from girginosvm.cli.client import Client
from girginosvm.cli.diagnostics.support_bundle import SupportBundle
from girginosvm.cli.errors import CliError
from girginosvm.core.texts.redaction import private_key_lines
from tests.support.node_processes import REPO, Node, UnixConnection, create_qcow2

USER_DATA = "#cloud-config\nchpasswd: {list: 'root:guest-password-3141'}\n"
CHOSEN_PASSWORD = "a-password-of-my-own-2718"
MISPLACED_PASSWORD = "typed-where-it-does-not-belong-1618"
VNC_PASSWORD = "vnc-pass-5772"
RESET_SECRET = "forwarded-by_a-customer-0123456789abcdefghi"
MIRROR_PASSWORD = "mirror-password-4669"
CLUSTER_TOKEN = "manual-cluster-token-0123456789abcdef"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    root = tmp_path_factory.mktemp("node")
    toml = root / "etc/girginosvm/girginosvm.toml"
    toml.parent.mkdir(parents=True)
    toml.write_text(
        f'token = "{CLUSTER_TOKEN}"\nimage_mirror = "https://reader:{MIRROR_PASSWORD}@images.example.net/"\n'
    )
    toml.chmod(0o600)
    node = Node(root, GIRGINOSVM_ADDRESS="127.0.0.1")
    yield node.ready()
    node.remove()


def login(node: Node, password: str, new_password: str = "") -> str:
    """Log in, choose another password and return the token of the new session."""
    context = ssl.create_default_context(cafile=str(node.root / "var/lib/girginosvm/pki/ca.crt"))
    connection = http.client.HTTPSConnection("127.0.0.1", node.port, timeout=20, context=context)
    token = ""
    for path, body in (
        ("/v1/auth/login", {"email": "admin@local", "password": password}),
        ("/v1/auth/password", {"current": password, "new": new_password}),
    ):
        headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
        connection.request("POST", path, json.dumps(body), headers)
        response = connection.getresponse()
        answer = json.loads(response.read() or b"{}")
        assert response.status < 300, answer
        token = answer.get("token") or token
    connection.close()
    return token


def create_pool_with_reason(node: Node, text: str) -> None:
    """Create a pool, with ``text`` as the reason that the user gave."""
    connection = UnixConnection(node.root / "run/girginosvm/agent.sock")
    name = f"p{len(node.call('GET', '/v1/pools')['items'])}"
    body = json.dumps({"name": name, "path": f"/srv/{name}"})
    connection.request("POST", "/v1/pools", body, {"Content-Type": "application/json", "X-Why": text})
    response = connection.getresponse()
    assert response.status == 201, response.read()
    connection.close()


@pytest.fixture(scope="module")
def secrets(node: Node) -> dict[str, str]:
    """Secrets by name, all of them stored on the node."""
    pki = node.root / "var/lib/girginosvm/pki"
    first_password = (pki / "first-password").read_text().strip()
    secrets = {
        "first password": first_password,
        "chosen password": CHOSEN_PASSWORD,
        "user-data": "guest-password-3141",
        "vnc": VNC_PASSWORD,
        "mirror": MIRROR_PASSWORD,
        "token of the settings": CLUSTER_TOKEN,
        "cluster key": (pki / "cluster.key").read_text(),
        "ca key": private_key_lines((pki / "ca.key").read_text())[0],
        "typed": MISPLACED_PASSWORD,
        "token": node.call("POST", "/v1/tokens", {"name": "billing", "role": "viewer"})["token"],
        "join token": node.call("POST", "/v1/membership/tokens", {})["token"],
        "recovery key": node.call("POST", "/v1/backup-keys/show", {})["key"],
        "session": login(node, first_password, CHOSEN_PASSWORD),
    }
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    body = {"name": "web", "image": "tiny", "memory_mb": 256, "user_data": USER_DATA}
    vm = node.call("POST", "/v1/vms", body)["vm"]
    node.wait_for(f"/v1/vms/{vm}", lambda answer: answer["state"] == "running")
    for name in ("token", "join token", "session", "cluster key", "ca key", "recovery key"):
        create_pool_with_reason(node, f"for the people of {name}: {secrets[name]}.")
    node.call("POST", "/v1/portal/enable", {"public_url": "https://portal.example.net"})
    node.call("POST", "/v1/customers", {"name": "acme", "email": "ops@acme.example"})
    invitation = node.call("POST", "/v1/customers/acme/users", {"email": "ada@acme.example"})["invitation_url"]
    for name, link in (("invitation", invitation), ("reset", f"https://portal.example.net/#/reset/{RESET_SECRET}")):
        secrets[name] = link.rpartition("/")[2]
        create_pool_with_reason(node, f"the customer has got {link}.")
    create_pool_with_reason(node, f"the password is {MISPLACED_PASSWORD}")
    (node.root / "var/lib/girginosvm/serial").mkdir(exist_ok=True)
    (node.root / "var/lib/girginosvm/serial" / f"{vm}.log").write_text(f"login: root\nPassword: {MISPLACED_PASSWORD}\n")
    return secrets


def fake_programs(secrets: dict[str, str]) -> Any:
    """Return a fake for running programs, whose output contains every secret, as a log can."""

    def run_program(argv: tuple[str, ...]) -> str:
        if argv[0] == "virsh":
            assert argv[-1] in ("version", "--all", "nodeinfo", "capabilities"), "no definition of a machine"
            return f"<domain><graphics type='vnc' passwd='{secrets['vnc']}'/></domain>"
        if argv[0] == "journalctl":
            lines = [f"raft.note {name}: {secrets[name]} was seen" for name in secrets if "token" in name]
            lines += [f"said {secrets[name]}" for name in secrets if name == "session" or name.endswith(" key")]
            lines += [
                f"password={secrets[name]}" for name in ("first password", "chosen password", "typed", "user-data")
            ]
            lines += [f"fetching https://reader:{secrets['mirror']}@images.example.net/debian failed"]
            return "\n".join(lines)
        return f"{argv[0]} says nothing\n"

    return run_program


def write_bundle(node: Node, path: Path, run_program: Any, **options: Any) -> tuple[SupportBundle, dict[str, Any]]:
    client = Client(str(node.root / "run/girginosvm/agent.sock"))
    bundle = SupportBundle(str(node.root), options, client, run_program=run_program)
    return bundle, bundle.write(str(path))


def read_bundle(path: Path) -> dict[str, str]:
    with tarfile.open(path) as tar:
        contents = {}
        for entry in tar.getmembers():
            content = tar.extractfile(entry)
            assert content is not None
            assert entry.mode == 0o600
            contents[entry.name.partition("/")[2]] = content.read().decode()
        return contents


def test_bundle_contains_no_secrets(node: Node, secrets: dict[str, str], tmp_path: Path) -> None:
    # The node creates a new key when its addresses change, so the key is read now.
    pem = (node.root / "var/lib/girginosvm/pki/server.pem").read_text()
    secrets = {**secrets, "server key": private_key_lines(pem)[1]}
    _, result = write_bundle(node, tmp_path / "b.tar.gz", fake_programs(secrets))
    assert result["missing"] == []
    unpacked = gzip.decompress((tmp_path / "b.tar.gz").read_bytes()).decode()
    for name, secret in secrets.items():
        for encoded in (secret, secret.strip(), base64.b64encode(secret.encode()).decode(), secret.encode().hex()):
            assert encoded not in unpacked, f"{name} is in the bundle"
    for marker in ("sealed:1:", "$argon2", "PRIVATE KEY", "#cloud-config"):
        assert marker not in unpacked
    assert MISPLACED_PASSWORD not in unpacked
    # The bundle's source, the database, does contain the secrets.
    database = b"".join(file.read_bytes() for file in (node.root / "var/lib/girginosvm/db").iterdir())
    for word in (MISPLACED_PASSWORD, "$argon2", "sealed:1:", secrets["join token"]):
        assert word.encode() in database, word


def test_bundle_contains_diagnostics(node: Node, secrets: dict[str, str], tmp_path: Path) -> None:
    _, result = write_bundle(node, tmp_path / "b.tar.gz", fake_programs(secrets))
    assert stat.S_IMODE((tmp_path / "b.tar.gz").stat().st_mode) == 0o600
    contents = read_bundle(tmp_path / "b.tar.gz")
    assert result["parts"] == len(contents)
    assert json.loads(contents["agent/quorum.json"])["quorum"] is True
    assert {check["name"] for check in json.loads(contents["agent/doctor.json"])["checks"]} >= {
        "raft",
        "journal",
        "disk",
    }
    assert json.loads(contents["agent/health.json"])["version"]
    tables = json.loads(contents["files/tables.json"])
    assert tables["rows"]["vm"] == 1
    assert tables["rows"]["user"] == 1
    assert any(event["kind"] == "vm.created" for event in tables["events"]), [
        event["kind"] for event in tables["events"]
    ]
    rows = {item["name"]: item for item in json.loads(contents["settings.json"])["items"]}
    assert rows["token"]["value"] == "(set)"
    assert rows["image_mirror"]["source"].endswith("girginosvm.toml")
    assert "pki/cluster.key" in contents["files/list.txt"]
    assert json.loads(contents["about.json"])["libraries"]["pysyncobj"] == "0.3.17"
    assert "was seen" in contents["logs/girginosvm-raft.txt"]
    assert json.loads(contents["manifest.json"])["parts"] == [name for name in contents if name != "manifest.json"]


def test_bundle_reports_missing_part(node: Node, secrets: dict[str, str], tmp_path: Path) -> None:
    def run_program(argv: tuple[str, ...]) -> str:
        if argv[0] == "nft":
            raise CliError("HostFault", "", f"nft ended with 1: no table; token={secrets['token']}")
        raise OSError(errno.ENOENT, "No such file or directory", argv[0])

    bundle, result = write_bundle(node, tmp_path / "b.tar.gz", run_program)
    missing = {part["part"]: part["why"] for part in result["missing"]}
    assert missing["host/nft-bridge.txt"].startswith("nft ended with 1: no table")
    assert "FileNotFoundError" in missing["logs/girginosvm.txt"]
    contents = read_bundle(tmp_path / "b.tar.gz")
    assert "agent/quorum.json" in contents
    assert json.loads(contents["manifest.json"])["missing"].keys() == missing.keys()
    assert secrets["token"] not in json.dumps(result) + contents["manifest.json"]
    assert bundle.missing


def test_bundle_overwrites_no_file(node: Node, secrets: dict[str, str], tmp_path: Path) -> None:
    (tmp_path / "there").write_text("precious")
    (tmp_path / "link").symlink_to(tmp_path / "elsewhere")
    for name in ("there", "link"):
        with pytest.raises(CliError) as raised:
            write_bundle(node, tmp_path / name, fake_programs(secrets))
        assert (raised.value.code, raised.value.exit_code) == ("bundle-exists", 5)
    assert (tmp_path / "there").read_text() == "precious"
    assert not (tmp_path / "elsewhere").exists()


def test_bundle_is_deleted_when_disk_is_full(node: Node, secrets: dict[str, str], tmp_path: Path) -> None:
    class FullDiskBundle(SupportBundle):
        def _pack(self, file: Any) -> list[str]:
            super()._pack(io.BytesIO())
            file.write(b"half")
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    bundle = FullDiskBundle(
        str(node.root), {}, Client(str(node.root / "run/girginosvm/agent.sock")), run_program=fake_programs(secrets)
    )
    with pytest.raises(CliError) as raised:
        bundle.write(str(tmp_path / "b.tar.gz"))
    assert (raised.value.code, raised.value.exit_code) == ("bundle-not-written", 9)
    assert "No space left on device" in raised.value.detail
    assert list(tmp_path.iterdir()) == []
    with pytest.raises(CliError) as raised:
        bundle.write(str(tmp_path / "none/b.tar.gz"))
    assert raised.value.code == "bundle-not-written"


def test_settings_name_values_from_cluster(node: Node) -> None:
    def cluster_values(**environment: str) -> dict[str, str]:
        settings = local.settings(str(node.root), environment)["items"]
        return {row["name"]: row["cluster"] for row in settings if row["cluster"]}

    address = {"GIRGINOSVM_ADDRESS": "127.0.0.1"}
    assert cluster_values(**address) == {}
    assert cluster_values(GIRGINOSVM_RESERVE_POOL_PERCENT="11", GIRGINOSVM_RAFT_PORT="1234", **address) == {
        "reserve_pool_percent": "5 (reserve of the pool default)",
        "raft_port": "1995 (known to the other nodes)",
    }
    assert cluster_values(GIRGINOSVM_ADDRESS="192.0.2.7", GIRGINOSVM_NODE_NAME="other").keys() == {
        "address",
        "node_name",
    }


def test_command_line_reports_stopped_node(node: Node, secrets: dict[str, str], tmp_path: Path) -> None:
    """This test has to be the last one: it stops the node."""
    node.stop()

    def run_cli(*arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, "-m", "girginosvm", *arguments, "--root", str(node.root), "-f", "json"],
            env={**os.environ, "PYTHONPATH": str(REPO)},
            cwd=tmp_path,
            check=False,
            capture_output=True,
            text=True,
            timeout=120,
        )

    result = run_cli("doctor", "bundle")
    assert (result.returncode, result.stderr) == (0, "")
    output = json.loads(result.stdout)
    assert Path(output["file"]).parent == tmp_path.resolve()
    missing = {part["part"]: part["why"] for part in output["missing"]}
    assert missing["agent/quorum.json"].startswith("no agent answers at")
    contents = read_bundle(Path(output["file"]))
    assert json.loads(contents["files/tables.json"])["rows"]["vm"] == 1
    report = json.loads(contents["files/doctor.json"])
    assert {check["name"] for check in report["checks"]} >= {"database", "history", "disk", "certificate"}

    result = run_cli("doctor")
    output = json.loads(result.stdout)
    assert (result.returncode, output["verdict"]) == (2, "fail")
    first, *rest = output["checks"]
    assert (first["name"], first["state"]) == ("agent", "fail")
    assert first["next"].startswith("systemctl status girginosvm girginosvm-raft")
    assert {check["state"] for check in rest} <= {"ok", "warn"}
    assert {check["name"] for check in rest} >= {"database", "history", "disk", "certificate"}
