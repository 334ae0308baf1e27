"""What the commands for pools on a LUN say before and after a change."""

import sys
from collections.abc import Callable
from typing import Any

import pytest

from tests.unit.cli.conftest import Terminal

FENCE = "storage pool fence san h1"
DISKS = "/v1/vm-disks?filter=pool%3Dsan%2Ckind%3Ddisk&limit=500"


@pytest.fixture(autouse=True)
def _pool(agent: Any) -> None:
    vms = [{"id": name, "name": name} for name in ("web", "local", "db")]
    agent.on("GET", "/v1/pools/san", (200, {"name": "san", "kind": "lun"}))
    agent.on("GET", "/v1/nodes/h1", (200, {"name": "h1"}))
    agent.on("GET", "/v1/vms?filter=node%3Dh1%2Cstate%3Drunning&limit=500", (200, {"items": vms, "next": ""}))


def test_fence_names_the_vms_that_pause(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    agent.on("GET", DISKS, (200, {"items": [{"vm_id": "web"}, {"vm_id": "elsewhere"}], "next": "2"}))
    agent.on("GET", f"{DISKS}&cursor=2", (200, {"items": [{"vm_id": "db"}], "next": ""}))
    assert "pause until then: web, db\n" in run_cli(f"{FENCE} --dry-run").stdout
    monkeypatch.setattr(sys, "stdin", Terminal("n\n"))
    assert "pause until then: web, db\n" in run_cli(FENCE, terminal=True).stderr


def test_fence_is_previewed_even_if_the_vms_are_unknown(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", DISKS, (403, {"code": "forbidden", "detail": "no"}))
    assert "could not be read" in run_cli(f"{FENCE} --dry-run").stdout


def test_plain_table_says_that_the_lun_is_emptied(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("DELETE", "/v1/pools/san", (200, {"pool": "san", "lun": "36001"}))
    assert "Its LUN 36001 is emptied" in run_cli("storage pool delete san").stderr


@pytest.mark.parametrize("terminal", [False, True])
def test_trust_abort_is_warned_of(agent: Any, run_cli: Callable[..., Any], terminal: bool) -> None:
    for method in ("POST", "PATCH"):
        agent.on(method, "/v1/pools/san", (200, {"pool": "san", "fence": "proved", "reset": "off"}))
    assert "can damage a disk" in " ".join(
        run_cli("storage pool set san --trust-abort", terminal=terminal).stderr.split()
    )
    assert "Warning" not in run_cli("storage pool set san --no-trust-abort", terminal=terminal).stderr


@pytest.mark.parametrize("terminal", [False, True])
def test_fence_and_unlock_say_their_result(agent: Any, run_cli: Callable[..., Any], terminal: bool) -> None:
    for path in ("fence/h1", "unlock"):
        agent.on("POST", f"/v1/pools/san/{path}", (202, {"pool": "san", "operation": "1"}))
    agent.on("POST", "/v1/pools/san/nodes/h1/unlock", (202, {"pool": "san", "operation": "1"}))
    ended = {"id": "1", "state": "done", "step": "done", "kind": "pool.fence", "resource": "pool"}
    for query in ("", "?wait=30", "?wait=1"):
        agent.on("GET", f"/v1/operations/1{query}", (200, ended))
    for line, words in ((f"{FENCE} --yes", "h1 was fenced"), ("storage pool unlock san --node h1", "unlocked on h1")):
        result = run_cli(line, terminal=terminal)
        assert words in result.stdout + result.stderr, agent.requests[-1]


@pytest.mark.parametrize("terminal", [False, True])
def test_check_shows_the_array_and_why_no_node_was_fenced(
    agent: Any, run_cli: Callable[..., Any], terminal: bool
) -> None:
    lun = {"wwid": "36001", "size_bytes": 1 << 30, "model": "LIO", "registrations": 4, "paths": [], "fenced_node": ""}
    lun |= {"has_type_7": True, "has_aptpl": True, "reports_aborts": True, "trust_abort": False}
    report = {"name": "san", "nodes": ["h1"], "fence": "untried", "fence_ms": 0}
    for method in ("GET", "POST"):
        agent.on(method, "/v1/pools/san/check", (200, report | {"lun": lun | {"untried_because": "--prove-fence"}}))
    shown = run_cli("storage pool check san", terminal=terminal).stdout.lower()
    assert [word for word in ("lio", "aptpl", "registrations", "--prove-fence") if word not in shown] == []
    assert "fence ms" not in shown


def test_plain_table_of_a_pool_has_no_empty_parts(agent: Any, run_cli: Callable[..., Any]) -> None:
    shared = {"ceph_monitors": [], "lun": "36001", "orphans": []}
    nodes = [{"node": "h1", "paths": 2, "encryption": "", "fence": ""}]
    agent.on("GET", "/v1/pools/old", (200, {"kind": "lun", "shared": shared, "nodes": nodes}))
    assert run_cli("storage pool show old").stdout == "KIND    lun\nSHARED  lun=36001\n\nNODES\nNODE  PATHS\nh1    2\n"


def test_plain_table_of_a_pool_says_which_node_is_fenced(agent: Any, run_cli: Callable[..., Any]) -> None:
    nodes = [{"node": "h1", "fence": ""}, {"node": "h2", "fence": "fenced"}]
    agent.on("GET", "/v1/pools/old", (200, {"kind": "lun", "nodes": nodes}))
    assert run_cli("storage pool show old").stdout.split()[-2:] == ["h2", "fenced"]


@pytest.mark.parametrize(("option", "is_warned"), [("", True), ("--trust-abort", False)])
def test_dry_run_warns_of_an_array_without_tas(
    agent: Any, run_cli: Callable[..., Any], option: str, is_warned: bool
) -> None:
    agent.on("GET", "/v1/lun-pools/plan?name=new&lun=36001", (200, {"wwid": "36001", "reports_aborts": False}))
    result = run_cli(f"storage pool create new --lun 36001 --dry-run {option}")
    assert (result.code, "no automatic failover" in result.stderr, len(agent.requests)) == (0, is_warned, 1)
