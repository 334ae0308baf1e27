"""The command line selects VMs in the same way in lists, batches, rules and policies, and says how."""

from __future__ import annotations

import shlex
import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.support.node_processes import REPO, Node, create_qcow2


def run(node: Node, line: str, code: int = 0) -> str:
    """Return all that a command prints."""
    command = [sys.executable, "-m", "girginosvm", *shlex.split(line), "--root", str(node.root)]
    done = subprocess.run(command, cwd=REPO, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stderr
    return " ".join((done.stdout + done.stderr).split())


def stopped(node: Node) -> set[str]:
    return {vm["name"] for vm in node.call("GET", "/v1/vms")["items"] if vm["desired"] == "off"}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("selection"), GIRGINOSVM_BIND="127.0.0.1", GIRGINOSVM_NODE_NAME="h1") as node:
        node.ready().upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
        for name, project, tags in (("db", "default", ["db"]), ("wiki", "intranet", []), ("old", "intranet", ["DB"])):
            vm = {"name": name, "image": "tiny", "memory_mb": 64, "project": project, "tags": tags}
            node.wait_for(f"/v1/vms/{node.call('POST', '/v1/vms', vm)['vm']}", lambda row: row["state"] == "running")
        yield node


def test_each_answer_says_how_the_options_combine(node: Node) -> None:
    (share := node.root / "share").mkdir()
    run(node, f"backup destination create nas --kind local --path {share}")
    options, words = "--tag db --project intranet", "VMs with the tag db and in the project intranet"
    assert f"Selected: {words} (1 VM now)." in run(node, f"vm list {options}")
    assert words in run(node, f"placement rule create both {options} --together")
    said = run(node, f"backup policy set both {options} --destination nas")
    assert words.replace(" and ", " or ") in said
    assert "add --match all" in said
    assert words in run(node, f"backup policy set both {options} --match all")


def test_batch_changes_the_selected_vms_and_a_released_filter_no_further_ones(node: Node) -> None:
    assert "another letter case: old" in run(node, "vm stop --force --filter tags=db")
    assert stopped(node) == {"db"}
    assert "on the node h1 (2 VMs now)" in run(node, "vm stop --force --tag db --node h1")
    assert stopped(node) == {"db", "old"}
    assert "there are no VMs with the tag none" in run(node, "vm stop --tag none", 4)


@pytest.mark.parametrize(
    "line", ["vm stop --tag '' --node h1", "vm stop wiki --tag db", "vm stop --match any", "vm set --node h1 --tag x"]
)
def test_doubtful_selection_changes_nothing(node: Node, line: str) -> None:
    run(node, line, 2)
    assert "wiki" not in stopped(node)


def test_pipe_gets_the_facts_and_the_new_name_that_a_terminal_shows(node: Node) -> None:
    shown = run(node, "vm show db")
    assert all(f" {label}" in shown for label in ("FAILOVER", "BACKUPS", "FIREWALL")), shown
    assert "NEW NAME renamed" in run(node, "vm set db --name renamed")
    run(node, "vm set renamed --name db")


def test_mistakes_lead_to_the_right_command(node: Node) -> None:
    assert "token list" in run(node, "access grant token:nope --role viewer --project intranet", 4)
    for line in ("backup create db", "vm backup create db"):
        assert "vm backup run" in run(node, line, 2)
