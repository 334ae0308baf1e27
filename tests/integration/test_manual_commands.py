"""Runs the command lines and curl calls of the manual from top to bottom, on a terminal of nodes with fake hosts."""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.integration.test_update import Mirror
from tests.support.manual.cluster import ManualCluster
from tests.support.manual.lines import PLACES, Line, lines_for, read_lines
from tests.support.manual.shell import Shell
from tests.support.node_cluster import StartNode
from tests.support.node_processes import REPO, create_qcow2
from tests.support.releases import Publisher


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ManualCluster]:
    publisher = Publisher(tmp_path / "publisher")
    with Mirror(publisher.mirror) as mirror, ExitStack() as stack:
        threading.Thread(target=mirror.serve_forever, daemon=True).start()
        stack.callback(mirror.shutdown)
        yield ManualCluster(stack, tmp_path, publisher, mirror.url)


def run_line(cluster: ManualCluster, line: Line) -> None:
    if line.sign == "!":
        method, *arguments = line.text.split()
        getattr(cluster, method)(*arguments)
    elif line.sign == "=":
        assert line.text in cluster.output, cluster.output
    else:
        if refusal := line.sign[1:]:
            result = cluster.shell.run_in_script(line.text)
            assert result.code == int(refusal), f"in a script: {line.text}\n{result.output}"
        code, cluster.output, questions = cluster.shell.run_on_terminal(line.text)
        assert (code, questions) == (0, line.sign.count("?")), f"{line.text}\n{cluster.output}"


def test_every_line_of_the_manual_succeeds_in_its_order(cluster: ManualCluster) -> None:
    """Fails if a command of the manual ends with an unexpected exit code, asks another number of questions than
    `lines.txt` says, or does not print a text that is listed there."""
    for line in read_lines():
        if not line.sign.startswith("@"):
            run_line(cluster, line)


def test_lines_are_those_of_the_manual() -> None:
    """The manual does not change. If a line fails, correct the product or what prepares the line."""
    texts = [line.text for line in read_lines() if line.is_from_manual]
    assert (len(texts), hashlib.sha256("\n".join(texts).encode()).hexdigest()[:16]) == (101, "6be9c3f62c8f1eb1")


def test_only_the_reload_of_drbd_9_is_run_by_no_test() -> None:
    assert {line.sign[1:] for line in read_lines() if line.sign.startswith("@")} == {*PLACES, "nowhere"}
    assert lines_for("nowhere") == ["rmmod drbd_transport_tcp drbd", "modprobe drbd_transport_tcp"]
    for place, file in PLACES.items():
        assert f'lines_for("{place}")' in (REPO / file).read_text(), f"{file} does not run its lines"


def test_filter_selects_the_vms_of_a_command(start_node: StartNode, tmp_path: Path) -> None:
    node = start_node("n1").ready()
    node.upload_image("tiny", create_qcow2(tmp_path / "tiny"))
    run = Shell(node.root, tmp_path / "home").run_in_script
    run("for n in a b c; do girginosvm vm create $n --image tiny --memory 64 --tag x-$n,many; done")
    assert run("girginosvm vm set b --tag ''").code == 0
    stopped = run("girginosvm vm stop --filter tags=many 2>/dev/null")
    assert stopped.output.splitlines() == ["default/a: done", "default/c: done"]
    for arguments, exit_code in (
        ("--filter tags=many", 10),
        ("--filter 'state!=runing'", 2),
        ("--filter ''", 2),
        ("--filter tags=none --yes", 4),
    ):
        assert run(f"girginosvm vm delete {arguments}").code == exit_code
    assert run("girginosvm vm delete --filter tags=many --yes").code == 0
    assert run("girginosvm vm list -f csv --fields name").output.split() == ["name", "b"]
