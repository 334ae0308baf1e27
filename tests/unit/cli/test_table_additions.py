"""Tables say what is provisioned and what is measured, what a guest has now, and when a host must stay on."""

from __future__ import annotations

import json
from typing import Any

NODE = {"id": "1", "name": "h1", "state": "ready", "memory_mb": 24576, "memory_used_mb": 256}
VM = {"name": "web", "state": "running", "vcpu": 2, "memory_mb": 160}


def test_node_list_tells_provisioned_from_measured_memory(agent: Any, run_cli: Any) -> None:
    agent.on("GET", "/v1/nodes?limit=500", (200, {"items": [NODE, {**NODE, "id": "2", "name": "h2"}], "next": ""}))
    assert run_cli("node list").stdout.splitlines()[0] == "NAME  STATE  MEMORY  MEMORY PROVISIONED"  # an older agent
    agent.on("GET", "/v1/load/nodes", (200, {"items": [{"id": "1", "memory_bytes": 5 * 2**30}]}))
    assert run_cli("node list").stdout.splitlines() == [
        "NAME  STATE  MEMORY  MEMORY PROVISIONED  MEMORY IN USE",
        "h1    ready  24 GiB  256 MiB             5 GiB",
        "h2    ready  24 GiB  256 MiB",
    ]
    assert json.loads(run_cli("node list -f json").stdout)[0] == NODE
    agent.on("GET", "/v1/load/nodes", (200, {"items": [{"id": "1", "memory_bytes": 1, "steal_percent": 7}]}))
    assert ["STEAL" in run_cli("node list", terminal=each).stdout for each in (True, False)] == [True, False]


def test_vm_list_shows_the_size_that_the_guest_has(agent: Any, run_cli: Any) -> None:
    waiting = {**VM, "restart_needed": True, "running_vcpu": None, "running_memory_mb": 128}
    agent.on("GET", "/v1/vms?limit=500", (200, {"items": [waiting, {**VM, "name": "db"}], "next": ""}))
    result = run_cli("vm list")
    assert result.stdout.splitlines()[1:] == [
        "web   running  2     128 MiB (160 MiB after reboot)",
        "db    running  2     160 MiB",
    ]
    assert result.stderr == "Changes wait for `vm reboot`: web (--filter restart_needed=true).\n"
    assert json.loads(run_cli("vm list -f json").stdout)[0] == waiting


def test_evacuation_and_downtime_say_whether_the_host_may_go_down(agent: Any, run_cli: Any) -> None:
    agent.on("GET", "/v1/nodes/h1/evacuation", (200, {"node": "h1", "running": 0, "minutes_left": None, "items": []}))
    assert "It is unknown whether h1 may be switched off" in run_cli("node evacuation h1").stderr
    obstacle = {"code": "ceph-degraded", "detail": "Ceph lacks redundancy", "waived": False}
    agent.on("GET", "/v1/nodes/h1/downtime", (200, {"node": "h1", "may_go_down": False, "obstacles": [obstacle]}))
    text = "Do not reboot h1 or switch it off now:\n  - Ceph lacks redundancy\n"
    evacuation, downtime = run_cli("node evacuation h1"), run_cli("node downtime h1")
    assert (evacuation.code, evacuation.stderr.endswith(text), downtime.code, downtime.stdout) == (0, True, 10, text)
    assert run_cli("node downtime h1 -f json").code == 10
    agent.on("GET", "/v1/nodes/h1/downtime", (200, {"node": "h1", "may_go_down": True, "obstacles": []}))
    downtime = run_cli("node downtime h1")
    assert (downtime.code, downtime.stdout) == (0, "The host of h1 may be rebooted or switched off.\n")


def test_vm_show_says_on_a_terminal_what_protects_the_vm(agent: Any, run_cli: Any) -> None:
    agent.on("GET", "/v1/vms/web", (200, {**VM, "id": "1"}))
    before = [line.split() for line in run_cli("vm show web").stdout.splitlines()]
    explanation = {"state": "unprotected", "obstacles": ["automatic failover is off"]}
    agent.on("GET", "/v1/vms/1/ha/explanation", (200, explanation))
    status = {"items": [{"state": "own-disk", "last_backup_at": None}]}
    agent.on("GET", "/v1/backup-status?with_ok=true&filter=id%3D1", (200, status))
    agent.on("GET", "/v1/vms/1/firewall", (200, {"preset": "web", "state": "pending"}))
    lines = [" ".join(line.split()) for line in run_cli("vm show web", terminal=True).stdout.splitlines()]
    assert lines[2:6] == [
        "Failover: unprotected; automatic failover is off",
        "Backups: only on its own node",
        "Last backup: never",
        "Firewall: web (pending)",
    ]
    piped = [line.split() for line in run_cli("vm show web").stdout.splitlines()]
    assert piped[: len(before)] == before
    assert ["FIREWALL", "web", "(pending)"] in piped
    status["items"][0]["destination_problem"] = "destination nas is full"
    agent.on("GET", "/v1/backup-status?with_ok=true&filter=id%3D1", (200, status))
    assert "destination nas is full" in run_cli("vm show web").stdout
