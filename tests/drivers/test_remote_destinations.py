"""A node adds a real server as a destination, and keeps its credentials secret."""

from __future__ import annotations

import gzip
import json
from pathlib import Path

import pytest

from tests.integration.test_support_bundle import write_bundle
from tests.support.backup_servers import run_server
from tests.support.node_cluster import StartNode
from tests.support.vm_pair import wait_for_end

pytestmark = pytest.mark.host
DESTINATIONS = "/v1/backup-destinations"


def test_sftp_server_needs_its_confirmed_host_key_and_secrets_stay_encrypted(
    start_node: StartNode, tmp_path: Path
) -> None:
    node = start_node("n1").ready()
    with run_server("sftp") as server:
        fingerprint = server.request("box")["host_key"]
        answers = [node.call("POST", DESTINATIONS, server.request("box", host_key=key)) for key in (None, "A" * 43)]
        assert [(answer["code"], fingerprint in answer["detail"]) for answer in answers] == [
            ("destination-host-key", True)
        ] * 2
        assert "Accepted" not in (server.state / "log").read_text()
        answers.append(node.call("POST", DESTINATIONS, server.request("box", path="backups")))
        assert answers[-1]["nodes"][0]["ok"]
        answers.append(node.call("POST", f"{DESTINATIONS}/box/settings", {"password": "planted-wrong"}))
        assert answers[-1]["code"] == "destination-failed"
        answers.append(node.call("POST", f"{DESTINATIONS}/box/settings", {"private_key": server.private_key}))
        answers.append(node.call("GET", f"{DESTINATIONS}/box"))
        assert (answers[-1]["credentials"], answers[-1]["host_key"]) == (["private_key"], fingerprint)
        assert node.call("POST", f"{DESTINATIONS}/box/test", {})["nodes"][0]["ok"]
        answers.append(wait_for_end(node, node.call("POST", "/v1/backups", {"destination": "box"})))
        assert answers[-1]["state"] == "done"
    key = node.call("POST", "/v1/backup-keys/show", {})["key"]
    answers.append(node.call("POST", "/v1/backup-keys/confirm", {"recovery_key": key}, key="confirm-0123456789"))
    answers.append(node.call("POST", "/v1/backup-keys", {"recovery_key": key[:-1]}))
    assert ["code" in answer for answer in answers[-2:]] == [False, True]
    answers += [
        node.call("GET", f"/v1/{path}") for path in ("events?limit=1000", "operations", "backups", "backup-keys")
    ]
    write_bundle(node, tmp_path / "bundle.tar.gz", lambda argv: (node.root / "log").read_text())
    seen = b"".join(file.read_bytes() for file in node.root.rglob("*") if file.is_file()) + json.dumps(answers).encode()
    seen += gzip.decompress((tmp_path / "bundle.tar.gz").read_bytes())
    secrets = (server.password[-24:], "planted-wrong", server.private_key.splitlines()[3], key[:-1])
    assert [secret for secret in secrets if secret.encode() in seen] == []
