"""A real node whose destination fails and comes back: its workers write the state, and the command line shows it."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from girginosvm.cli.table_additions import safety_of
from tests.support.backup_servers import run_server
from tests.support.node_processes import REPO, Node, create_qcow2


def say(node: Node, line: str) -> str:
    command = [sys.executable, "-m", "girginosvm", *line.split(), "--root", str(node.root)]
    done = subprocess.run(command, cwd=REPO, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    return " ".join((done.stdout + done.stderr).split())


@pytest.mark.soak
def test_failed_restore_shows_everywhere_until_the_server_is_back(tmp_path: Path) -> None:
    def backups_line(checklist: dict) -> dict:
        return next(line for line in checklist["checklist"] if line["name"] == "backups")

    with run_server("rest") as server, Node(tmp_path, GIRGINOSVM_BIND="127.0.0.1") as node:
        node.ready().upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
        node.call("POST", "/v1/backup-destinations", server.request("offsite"))
        assert node.call("GET", "/v1/backup-destinations/offsite")["state"] == "ok"
        say(node, "vm create web --image tiny --memory 64")
        say(node, "backup policy set nightly --destination offsite --all --keep-daily 7")
        node.call("POST", "/v1/backup-policies/nightly/run")
        node.wait_for("/v1/checklist", lambda checklist: backups_line(checklist)["state"] == "ok")
        server.stop()
        assert "cannot use destination offsite" in say(node, "vm backup restore web --name copy --yes")
        assert backups_line(node.call("GET", "/v1/checklist"))["code"] == "backups.unreachable"
        for line in ("backup destination list", "backup status", "vm backup list", "doctor"):
            assert "destination offsite does not answer" in say(node, line), line
        client = SimpleNamespace(get=lambda path, *_: SimpleNamespace(value=node.call("GET", path)))
        at_terminal = safety_of(node.call("GET", "/v1/vms/web"), client)["backups"]
        assert at_terminal.startswith("at risk; destination offsite does not answer, since 20")
        server.start()
        say(node, "backup destination test offsite")
        assert backups_line(node.call("GET", "/v1/checklist"))["state"] == "ok"
