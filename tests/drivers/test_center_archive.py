"""Backups of the center with other programs: tar, zstd and age open them, and a new host restores one from S3."""

import subprocess
from pathlib import Path

import pytest

from tests.support.backup_servers import run_server
from tests.support.center_archives import (
    SAMPLE_DATABASE,
    SAMPLE_FILES,
    SAMPLE_KEY,
    recovery_key,
    restore,
    wait_for_operation,
    write_sample,
)
from tests.support.node_cluster import StartNode, token_ids, write_token
from tests.support.node_processes import Node

pytestmark = pytest.mark.host


def test_standard_programs_open_the_archive(tmp_path: Path) -> None:
    archive = write_sample(tmp_path)
    (tmp_path / "recovery.key").write_text(f"{SAMPLE_KEY}\n")
    script = (
        f"zstd -t {archive.name} && tar --zstd -xf {archive.name} && "
        "age -d -i recovery.key state.tar.zst.age | tar --zstd -x"
    )
    subprocess.run(["bash", "-o", "pipefail", "-c", script], cwd=tmp_path, check=True)
    assert (tmp_path / "state.db").read_bytes() == SAMPLE_DATABASE
    assert (tmp_path / "cluster.key").read_bytes() == SAMPLE_FILES.cluster_keys


@pytest.mark.soak
def test_new_host_restores_from_s3_and_can_use_the_stored_credentials(start_node: StartNode) -> None:
    def run(node: Node, path: str, body: dict[str, object]) -> None:
        answer = node.call_ok("POST", path, body)
        if answer.get("operation"):
            assert wait_for_operation(node, answer)["state"] == "done"

    with run_server("s3") as server:
        lost = start_node("lost").ready()
        run(lost, "/v1/backup-destinations", server.request("s3-prod"))
        token, key = write_token(lost, "billing"), recovery_key(lost)
        run(lost, "/v1/backups", {"destination": "s3-prod"})
        lost.remove()

        node = start_node("new").ready()
        run(node, "/v1/backup-destinations", server.request("found"))
        (archive,) = node.call("GET", "/v1/backups?destination=found")["items"]
        file = node.call("POST", f"/v1/backups/{archive['name']}/download", {"destination": "found"})["path"]
        restore(node, Path(file), key=key)
        assert (token_ids(node), recovery_key(node)) == ({token}, key)
        assert [row["name"] for row in node.call("GET", "/v1/backups?destination=s3-prod")["items"]] == [
            archive["name"]
        ]
