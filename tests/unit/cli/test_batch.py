"""One command for several objects."""

import json
import sys
from collections.abc import Callable
from typing import Any

import pytest

from tests.unit.cli.conftest import VM, Terminal

MISSING = (404, {"family": "Missing", "code": "vm-missing", "detail": "there is no vm 'b'"})


def answer_start(agent: Any, name: str, **operation: Any) -> None:
    """Let `vm start` of this VM begin an operation that has this result."""
    agent.on("POST", f"/v1/vms/{name}/start", (202, {"vm": f"id-{name}", "operation": f"op-{name}"}))
    result = {"id": f"op-{name}", "kind": "vm.start", "subject_name": name, "state": "done", **operation}
    agent.on("GET", f"/v1/operations/op-{name}", (200, result))


def test_failure_does_not_stop_others(agent: Any, run_cli: Callable[..., Any]) -> None:
    problem = {"family": "HostFault", "code": "domain-start-failed", "detail": "cannot open /dev/kvm"}
    answer_start(agent, "a")
    agent.on("POST", "/v1/vms/b/start", MISSING)
    answer_start(agent, "c", state="failed", problem=problem)
    answer_start(agent, "d")
    result = run_cli("vm start a b c d")
    assert (result.code, result.stdout) == (4, "a: done\nd: done\n")
    assert "girginosvm: b: there is no vm 'b' (vm-missing)" in result.stderr
    assert "girginosvm: c: cannot open /dev/kvm (domain-start-failed)" in result.stderr
    assert [request.method for request in agent.requests[:4]] == ["POST"] * 4  # all are sent before the first wait
    assert "Prefer" not in agent.requests[0].headers


def test_json_output_is_list_of_results(agent: Any, run_cli: Callable[..., Any]) -> None:
    answer_start(agent, "a")
    agent.on("POST", "/v1/vms/b/start", MISSING)
    result = run_cli("vm start a b --json")
    assert result.code == 4
    assert json.loads(result.stdout) == [
        {"name": "a", "vm": "id-a", "operation": "op-a", "state": "done", "problem": None},
        {"name": "b", "state": "failed", "problem": {"code": "vm-missing", "detail": "there is no vm 'b'"}},
    ]
    csv = run_cli("vm start a b -f csv").stdout.splitlines()
    assert csv == ["name,vm,operation,state,problem", "a,id-a,op-a,done,", csv[2]]


def test_no_wait_and_timeout_name_operations(agent: Any, run_cli: Callable[..., Any]) -> None:
    for name in ("a", "b"):
        answer_start(agent, name, state="running")
    line = "a: running (girginosvm operation show op-a)"
    result = run_cli("vm start a b --no-wait")
    assert (result.code, result.stdout.splitlines()[0], len(agent.requests)) == (0, line, 3)  # the first is a batch
    result = run_cli("vm start a b --timeout 0")
    assert (result.code, result.stdout.splitlines()[0]) == (11, line)


def test_each_request_has_own_key(agent: Any, run_cli: Callable[..., Any]) -> None:
    for name in ("a", "b"):
        agent.on("DELETE", f"/v1/images/{name}", (204, None))
    assert run_cli("image rm a b a --key k1").stdout == "a: done\nb: done\n"
    assert [request.headers["Idempotency-Key"] for request in agent.requests] == ["k1/a", "k1/b"]


def test_unreachable_agent_is_reported_once(run_cli: Callable[..., Any], tmp_path: Any) -> None:
    result = run_cli(f"vm start a b --socket {tmp_path}/none.sock")
    assert (result.code, result.stderr.count("agent-unreachable")) == (7, 1)


def test_one_question_for_all(agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("a", "b", "c"):
        agent.on(
            "GET", f"/v1/vms/{name}", (200, {**VM, "name": name, "state": "running" if name == "b" else "stopped"})
        )
        agent.on("DELETE", f"/v1/vms/{name}", (200, {"vm": name}))
    monkeypatch.setattr(sys, "stdin", Terminal("y\n"))
    result = run_cli("vm delete a b c", terminal=True)
    refusal, _, question = result.stderr.splitlines()[:3]
    assert refusal == "girginosvm: b: VM b is running (vm-running)"
    assert question.startswith("Delete 2 VMs: a (stopped on n1), c (stopped on n1)? Their disks are kept. [y/N] ")
    assert (result.code, result.stdout) == (5, "a was deleted.\nc was deleted.\n")
    assert [request.path for request in agent.requests if request.method == "DELETE"] == ["/v1/vms/a", "/v1/vms/c"]
    monkeypatch.setattr(sys, "stdin", Terminal("n\n"))
    assert "nothing was changed (not-confirmed)" in run_cli("vm delete a c", terminal=True).stderr


def test_dry_run_shows_all(agent: Any, run_cli: Callable[..., Any]) -> None:
    for name in ("a", "b"):
        agent.on("GET", f"/v1/vms/{name}", (200, {**VM, "name": name}))
    result = run_cli("vm delete a b --dry-run")
    assert (result.code, result.stderr.count("nothing was changed")) == (0, 1)
    assert result.stdout.splitlines() == [
        f"would delete {name} (running on n1); keeps 1 disk of 80 GiB; needs --force" for name in ("a", "b")
    ]


def test_no_vm_moves_when_one_of_the_names_is_no_vm(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/vms/a", (200, {"name": "a"}))
    agent.on("GET", "/v1/vms/node2", MISSING)
    result = run_cli("vm migrate a node2")
    assert result.code == 4
    assert "no VM was changed; did you mean: girginosvm vm migrate VM --node node2" in result.stderr
    assert {request.method for request in agent.requests} == {"GET"}


def answer_batch(agent: Any, *results: dict[str, Any]) -> None:
    agent.on("POST", "/v1/batches/start", (202, {"operation": "all", "accepted": 1, "refused": 1}))
    items = [{"node": "h1", "refusal": None, **result} for result in results]
    agent.on("GET", "/v1/operations/all/results", (200, {"items": items}))


def test_several_vms_are_one_request_with_a_line_for_each(agent: Any, run_cli: Callable[..., Any]) -> None:
    refusal = {"family": "Conflict", "code": "vm-doomed", "detail": "VM b is being deleted"}
    answer_start(agent, "a")
    answer_batch(agent, {"vm": "id-a", "operation": "op-a"}, {"vm": "id-b", "operation": "", "refusal": refusal})
    result = run_cli("vm start a b")
    assert (result.code, result.stdout) == (5, "a: done\n")
    assert "b: VM b is being deleted (vm-doomed)" in result.stderr
    assert "girginosvm operation show --results all" in result.stderr
    assert [request.path for request in agent.requests if request.method == "POST"] == ["/v1/batches/start"]


def test_two_names_of_one_vm_share_its_result(agent: Any, run_cli: Callable[..., Any]) -> None:
    answer_start(agent, "a")
    answer_batch(agent, {"vm": "id-a", "operation": "op-a"})
    for name in ("a", "id-a"):
        agent.on("GET", f"/v1/vms/{name}", (200, {"id": "id-a"}))
    assert run_cli("vm start a id-a").stdout == "a: done\nid-a: done\n"


def test_batch_with_unknown_outcome_is_not_sent_again_for_each_vm(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/batches/reboot", (500, {"family": "Bug", "code": "internal-error", "detail": "failed"}))
    assert run_cli("vm reboot a b").code == 70
    assert {request.path for request in agent.requests} == {"/v1/batches/reboot"}


def test_several_vms_are_not_given_one_name(agent: Any, run_cli: Callable[..., Any]) -> None:
    assert (run_cli("vm set a b --name c").code, agent.requests) == (2, [])


def test_migration_prints_its_target(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/vms/a/migrate", (202, {"vm": "id-a", "operation": "op", "node": "id-2"}))
    agent.on("GET", "/v1/operations/op", (200, {"id": "op", "kind": "vm.migrate", "node": "h1", "state": "done"}))
    agent.on("GET", "/v1/nodes/id-2", (200, {"name": "h2"}))
    assert json.loads(run_cli("vm migrate a --json").stdout)["node"] == "h2"


def test_restore_of_all_vms_gives_each_remark_and_hint_a_line(agent: Any, run_cli: Callable[..., Any]) -> None:
    results = [
        {"vm": "1", "name": "db", "node": "n1", "problem": None, "remarks": ["it is suspended"]},
        {"name": "web", "node": "", "problem": {"detail": "it is in doubt", "hint": "decide"}, "remarks": []},
    ]
    agent.on("POST", "/v1/batches/restore", (202, {"operation": "o1"}))
    agent.on("GET", "/v1/operations/o1", (200, {"state": "done"}))
    agent.on("GET", "/v1/operations/o1/results", (200, {"items": results}))
    printed = run_cli("vm backup restore-all --yes").stdout
    assert printed == "db: restored on n1\n  it is suspended\nweb: failed: it is in doubt\n  hint: decide\n"


def test_recovery_of_a_node_shows_results_and_waits_before_its_end(agent: Any, run_cli: Callable[..., Any]) -> None:
    web = {"vm": "id-web", "name": "web", "node": "n1", "operation": "o2", "problem": None, "remarks": []}
    refused = web | {"name": "db", "state": "failed", "problem": {"detail": "it has no backup"}}
    batch = {"id": "o1", "kind": "vm.restore", "subject_name": "2 VMs", "step": "accepted", "state": "running"}
    agent.on("POST", "/v1/nodes/n3/recover", (202, {"operation": "o1"}))
    agent.on("GET", "/v1/operations/o1", (200, batch), (200, batch | {"state": "done", "step": "done"}))
    results = [(200, {"items": [web | {"state": state}, refused]}) for state in ("running", "done")]
    agent.on("GET", "/v1/operations/o1/results", *results)
    agent.on("GET", "/v1/vms/id-web", (200, {"start_wait": {"vms": ["cache"]}}))
    result = run_cli("node recover n3 --yes")
    assert result.stdout == "db: failed: it has no backup\nweb: recovered on n1\n"
    assert result.stderr.splitlines() == [
        "web: waits for cache; to start it now: girginosvm vm start web",
        "node recover 2 VMs running, 1 left",
        "node recover 2 VMs done",
    ]


def test_dry_run_of_a_recovery_begins_with_the_refusal(agent: Any, run_cli: Callable[..., Any]) -> None:
    plan = {"name": "web", "way": "backup", "node": "n1", "starts": True, "live": True, "after": ["db"], "remarks": []}
    plan |= {"backup": "5d0c9a1e", "backup_age_s": 300}
    agent.on("GET", "/v1/nodes/n3/recover", (200, {"items": [plan], "refused": "node n3 is online"}))
    assert run_cli("node recover n3 --dry-run").stdout.splitlines() == [
        "this would be refused: node n3 is online",
        "if the host were down:",
        "web: would be restored on n1 from backup 5d0c9a1e, which is 5m old, and would start after db",
    ]


def test_start_on_an_unreachable_node_names_the_recovery(agent: Any, run_cli: Callable[..., Any]) -> None:
    answer_start(agent, "a", state="running", step_said={"code": "step.node-away", "values": {"node": "n3"}})
    assert run_cli("vm start a --timeout 1").stderr.count("if that host stays down: girginosvm vm recover a;") == 1


def test_dry_run_of_a_restore_of_all_vms_names_intact_disks(agent: Any, run_cli: Callable[..., Any]) -> None:
    item = {"name": "db", "project": "shop", "backup": "", "backup_at": None, "disks": ["rbd:c/0", "rbd:c/1"]}
    agent.on("GET", "/v1/batches/restore/preview", (200, {"items": [item | {"problem": ""}]}))
    assert "rbd:c/0 rbd:c/1" in run_cli("vm backup restore-all --dry-run").stdout
