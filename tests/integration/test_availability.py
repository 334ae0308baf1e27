"""A single node accounts for the boot of its own host, and the command line shows the statement."""

from __future__ import annotations

import csv
import json
import shutil
import subprocess
import sys
from pathlib import Path

from girginosvm.features.shared.timestamps import parse_time_ms
from girginosvm.features.tenants.availability.reconciler import NOTE
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.state import FakeHostState
from tests.support.crash_cases import run_operation
from tests.support.node_processes import REPO, Node, create_qcow2


def girginosvm(node: Node, *arguments: str) -> str:
    command = [sys.executable, "-m", "girginosvm", "--root", str(node.root), *arguments]
    return subprocess.run(command, cwd=REPO, check=True, capture_output=True, text=True).stdout


def test_power_failure_of_a_single_node_is_a_failure_from_its_last_sign_of_life(tmp_path: Path) -> None:
    note = tmp_path / "var/lib/girginosvm" / NOTE
    with Node(tmp_path) as node:
        node.ready().upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
        node.call("POST", "/v1/customers", {"name": "acme", "email": "ops@acme.example"})
        run_operation(node, "POST", "/v1/vms", {"name": "web", "image": "tiny", "project": "acme"})
        started_ms = parse_time_ms((statement := node.call("GET", "/v1/vms/web/availability"))["until"])
        assert (statement["available_percent"], statement["interruptions"]) == (100, [])
        node.wait_until(lambda: note.stat().st_mtime * 1000 > started_ms, "a sign of life")
        node.stop()
        last_sign_ms = note.stat().st_mtime_ns // 10**6
        host = FakeHostState(tmp_path / "var/lib/girginosvm/fake-host.json")
        FakeDomains(host).kill(statement["vms"][0]["vm"], reason="")
        shutil.rmtree(tmp_path / "run/girginosvm")
        with Node(tmp_path) as booted:
            booted.wait_until((tmp_path / "run/girginosvm" / NOTE).exists, "the report of the absence")
            booted.wait_for("/v1/vms/web", lambda vm: vm["state"] == "running")
            (row,) = csv.DictReader(girginosvm(booted, "customer", "availability", "acme", "-f", "csv").splitlines())
            assert (row["name"], row["cause"], row["reason"]) == ("web", "failure", "host-failed")
            assert parse_time_ms(row["since"]) == last_sign_ms
            assert json.loads(girginosvm(booted, "vm", "availability", "web", "-f", "json"))["available_percent"] < 100
            assert "host-failed" in girginosvm(booted, "vm", "availability", "web")
            assert booted.call("GET", "/v1/vms/web/availability?month=2026-13")["code"] == "query-invalid"
