"""The dry runs and the questions of `storage pool create --disk` and `storage pool delete`."""

import sys
from collections.abc import Callable
from typing import Any

import pytest

from tests.unit.cli.conftest import Terminal

CREATE = "storage pool create vms --disk h1:sdb"
DISK = {"node": "h1", "name": "sdb", "size_bytes": 1 << 40, "model": "SSD", "id": "naa.1"}


@pytest.fixture(autouse=True)
def _plan(agent: Any) -> None:
    agent.on(
        "GET", "/v1/pool-disks/plan?name=vms&disks=h1%3Asdb", (200, {"name": "vms", "disks": [DISK], "not_asked": []})
    )
    agent.on("POST", "/v1/pools", (201, {"pool": "1"}))


def test_dry_run_shows_the_disks_and_creates_no_pool_of_any_kind(agent: Any, run_cli: Callable[..., Any]) -> None:
    assert "naa.1" in run_cli(f"{CREATE} --dry-run").stdout
    assert run_cli("storage pool create fast --path /srv/fast --dry-run").code == 2
    assert run_cli("storage pool create san --lun 36001 --nfs nas:/vms --dry-run").code == 2
    assert [request.method for request in agent.requests] == ["GET"]


@pytest.mark.parametrize(("answer", "sent"), [("n\n", []), ("y\n", [["h1:naa.1"]])])
def test_only_the_disk_that_was_shown_and_confirmed_is_sent(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, answer: str, sent: list[list[str]]
) -> None:
    monkeypatch.setattr(sys, "stdin", Terminal(answer))
    assert "naa.1" in run_cli(CREATE, terminal=True).stderr
    assert [request.json["disks"] for request in agent.requests if request.method == "POST"] == sent


@pytest.fixture
def deleted(agent: Any) -> Callable[[], list[str]]:
    """Offer three pools, and return a function that names those that were deleted."""
    for name, fields in (("plain", {}), ("safe", {"encrypted": True}), ("mixed", {"nodes": [{"encryption": "tpm"}]})):
        agent.on("GET", f"/v1/pools/{name}", (200, {"name": name, "kind": "lvm-thin", "booked_bytes": 0, **fields}))
        agent.on("DELETE", f"/v1/pools/{name}", (200, {"pool": name}))
    return lambda: sorted(each.path.rpartition("/")[2] for each in agent.requests if each.method == "DELETE")


@pytest.mark.parametrize(
    ("words", "answer", "named", "gone"),
    [
        ("safe", "n", "pool safe?", []),
        ("safe", "y", "pool safe?", ["safe"]),
        ("plain safe mixed", "n", "pools safe, mixed?", []),
        ("safe --yes", "n", "", ["safe"]),
        ("plain", "n", "", ["plain"]),
    ],
)
def test_deletion_asks_only_if_it_erases_keys(
    deleted: Callable[[], list[str]],
    run_cli: Callable[..., Any],
    monkeypatch: pytest.MonkeyPatch,
    *,
    words: str,
    answer: str,
    named: str,
    gone: list[str],
) -> None:
    monkeypatch.setattr(sys, "stdin", Terminal(f"{answer}\n"))
    said = run_cli(f"storage pool delete {words}", terminal=True).stderr
    assert (named in said, "[y/N]" in said, deleted()) == (True, bool(named), gone)


def test_script_deletes_an_encrypted_pool_unless_it_is_a_dry_run(
    deleted: Callable[[], list[str]], run_cli: Callable[..., Any]
) -> None:
    lines = run_cli("storage pool delete plain safe --dry-run").stdout.splitlines()
    assert (["erases its keys" in line for line in lines], deleted()) == ([False, True], [])
    assert (run_cli("storage pool delete safe").code, deleted()) == (0, ["safe"])
