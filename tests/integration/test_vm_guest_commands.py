"""`vm exec` on two nodes with fake hosts: output, exit codes, rights, and what the nodes keep."""

from __future__ import annotations

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.node_processes import REPO
from tests.support.vm_pair import host_of, run_pair, run_vm

EXEC_FAILPOINTS = [
    f"agent/guest_agents.{call}:{when}" for call in ("start_program", "program_result") for when in ("before", "after")
]
SECRET = "an-argument-that-is-secret"


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    with run_pair(tmp_path_factory.mktemp("exec")) as nodes:
        run_vm(nodes, name="web", project="shop")
        nodes["n2"].wait_for("/v1/vms/web", lambda vm: vm.get("agent"))
        yield nodes


def vm_exec(node, *words, token=""):
    place = ["--url", f"https://127.0.0.1:{node.port}", "--token", token] if token else []
    command = [sys.executable, "-m", "girginosvm", "--root", str(node.root), *place, "vm", "exec", *words]
    return subprocess.run(command, cwd=REPO, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("node", ["n1", "n2"])
def test_words_after_two_dashes_reach_the_program_unchanged_through_any_node(pair, node):
    done = vm_exec(pair[node], "web", "--", "echo", "--help", "a,b", "", "--all", "-f", "ğ")
    assert (done.returncode, done.stdout, done.stderr) == (0, "--help a,b  --all -f ğ\n", "")


def test_input_and_exit_code_are_passed_on(pair, tmp_path):
    (tmp_path / "input").write_text("two\nlines\n")
    assert vm_exec(pair["n2"], "web", "--input-file", str(tmp_path / "input"), "--", "cat").stdout == "two\nlines\n"
    missing = vm_exec(pair["n2"], "web", "--", "absent")
    assert (missing.returncode, missing.stdout, missing.stderr) == (127, "", "sh: exec: absent: not found\n")
    for_programs = vm_exec(pair["n2"], "web", "-f", "json", "--", "false")
    assert (for_programs.returncode, json.loads(for_programs.stdout)["exit_code"]) == (0, 1)


def test_event_has_the_program_and_no_node_keeps_its_arguments(pair):
    for command in (["echo", SECRET], [f"/bin/echo {SECRET}"], [f"TOKEN={SECRET}"]):
        pair["n2"].call("POST", "/v1/vms/web/exec", {"command": command, "input": SECRET})
    events = pair["n2"].call("GET", "/v1/events?filter=kind=vm.command-asked&sort=-index&limit=3")["items"]
    assert [event["text"].split()[6] for event in events] == ["TOKEN", "echo", "echo"]
    files = [file for node in pair.values() for file in node.root.rglob("*") if file.is_file()]
    assert [file for file in files if SECRET.encode() in file.read_bytes()] == []


def test_commands_end_at_their_time_limit_and_only_four_run_at_a_time(pair):
    def run(_):
        return pair["n2"].request("POST", "/v1/vms/web/exec", {"command": ["sleep", "600"], "timeout_s": 3})[1]["code"]

    with ThreadPoolExecutor(5) as threads:
        assert sorted(threads.map(run, range(5))) == ["guest-command-unfinished"] * 4 + ["too-many-listeners"]
    assert vm_exec(pair["n2"], "web", "--timeout", "1m", "--", "true").returncode == 0


def test_guest_that_forbids_commands_is_explained(pair):
    vm = run_vm(pair)
    with host_of(pair["n1"]).edit("exec_disabled") as disabled:
        disabled[vm] = True
    pair["n2"].wait_for(f"/v1/vms/{vm}", lambda row: row.get("agent"))
    refused = vm_exec(pair["n2"], vm, "--", "true")
    assert refused.returncode == 9
    assert "explain guest-exec-disabled" in refused.stderr


def test_paused_vm_is_refused_with_the_command_that_resumes_it(pair):
    vm = run_vm(pair)
    pair["n1"].call("POST", f"/v1/vms/{vm}/pause")
    refused = vm_exec(pair["n1"], vm, "--", "true")
    assert refused.returncode == 5
    assert "girginosvm vm resume" in refused.stderr


@pytest.mark.parametrize("point", EXEC_FAILPOINTS)
def test_command_is_not_repeated_when_the_agent_of_its_node_dies(pair, point):
    (pair["n1"].root / "fuse").write_text(point)
    lost = vm_exec(pair["n2"], "web", "--", "echo", "once")
    assert (lost.returncode, lost.stdout) == (9, "")
    assert "it is not known whether the command has run" in lost.stderr
    pair["n1"].wait_until(lambda: vm_exec(pair["n2"], "web", "--", "true").returncode == 0, "the next command")


def test_vm_of_a_customer_is_refused_even_to_root(pair):
    pair["n1"].call("POST", "/v1/customers", {"name": "acme", "email": "ops@acme.example"})
    refused = vm_exec(pair["n1"], run_vm(pair, project="acme"), "--", "true")
    assert refused.returncode == 3
    assert "belongs to a customer" in refused.stderr


@pytest.mark.parametrize(
    ("role", "in_project", "code"),
    [("viewer", "", 3), ("billing", "", 4), ("none", "viewer", 3), ("none", "operator", 0)],
)
def test_command_needs_the_right_to_set_a_password(pair, role, in_project, code):
    name, node = f"{role}-{in_project}x", pair["n2"]
    token = node.call("POST", "/v1/tokens", {"name": name, "role": role})["token"]
    if in_project:
        node.call("POST", "/v1/access", {"who": f"token:{name}", "project": "shop", "role": in_project})
    done = vm_exec(node, "web", "--", "true", token=token)
    assert done.returncode == code, done.stderr


def test_route_between_nodes_is_closed_to_users(pair):
    vm = pair["n1"].call("GET", "/v1/vms/web")["id"]
    status, problem = pair["n1"].request("POST", f"/v1/vms/{vm}/exec/here", {"command": ["true"]})
    assert (status, problem["code"]) == (403, "permission-missing")
