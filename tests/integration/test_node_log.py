"""The log of a node, read by the real journalctl and asked for through another node."""

import subprocess
import sys
from urllib.parse import urlencode

import pytest

from tests.support.journal_file import agent, kernel, service, write_journal
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import REPO

ENTRIES = [
    kernel("nvme0: I/O error", 3),
    service("sshd", "Accepted publickey for root"),
    {"SYSLOG_IDENTIFIER": "kernel", "UNIT": "girginosvm.service", "_PID": "77", "MESSAGE": "forged with logger"},
    service("virtqemud", "Domain is tainted", 4),
    agent("error", "vm.failed", vm="web", detail="no space & <b>çöp</b>"),
    {"_PID": "1", "_SYSTEMD_UNIT": "init.scope", "UNIT": "girginosvm-raft.service", "MESSAGE": "Started Raft."},
    {**service("girginosvm-worker@1", "{not JSON"), "_SYSTEMD_SLICE": "girginosvm_workers.slice"},
    kernel(b"usb: \xff\x1b[2J\nsecond line", 7),
]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with run_nodes(tmp_path_factory.mktemp("log")) as start:
        first, second = start("first").ready(), start("second").ready()
        join(second, first, "second")
        for node in (first, second):
            node.wait_for("/v1/nodes", lambda reply: len(reply["items"]) == 2)
        yield first, second


def log(nodes, **query):
    return nodes[0].call("GET", f"/v1/nodes/second/log?{urlencode(query)}")


def texts(nodes, **query):
    return [line["text"] for line in log(nodes, **query)["items"]]


def run_command(node, *words):
    command = [sys.executable, "-m", "girginosvm", "node", "log", *words, "--root", str(node.root)]
    return subprocess.run(command, cwd=REPO, capture_output=True, text=True, check=False, timeout=60)


def test_log_has_only_our_services_libvirt_and_the_kernel(nodes):
    write_journal(nodes[1].root, ENTRIES)
    answer = log(nodes)
    assert [(line["severity"], line["source"], line["unit"], line["text"]) for line in answer["items"]] == [
        ("debug", "kernel", "", "usb: \\xff\x1b[2J\nsecond line"),
        ("info", "girginosvm", "girginosvm-worker@1", "{not JSON"),
        ("info", "girginosvm", "girginosvm-raft", "Started Raft."),
        ("error", "girginosvm", "girginosvm", "vm.failed vm=web detail=no space & <b>çöp</b>"),
        ("warning", "libvirt", "virtqemud", "Domain is tainted"),
        ("error", "kernel", "", "nvme0: I/O error"),
    ]
    assert (answer["next"], answer["items"][-1]["at"][:19]) == ("", "2027-01-15T08:00:00")


def test_lines_are_filtered_by_text_source_and_severity(nodes):
    write_journal(nodes[1].root, ENTRIES)
    assert texts(nodes, source="libvirt") == ["Domain is tainted"]
    assert texts(nodes, source="kernel", severity="warning") == ["nvme0: I/O error"]
    assert len(texts(nodes, severity="warning")) == 3
    assert texts(nodes, text="& <B>Ç") == ["vm.failed vm=web detail=no space & <b>çöp</b>"]
    assert texts(nodes, text=".*") == []


def test_pages_have_each_line_once_also_while_the_log_grows(nodes):
    entries = [each for number in range(25) for each in (kernel(f"line {number}"), service("virtqemud", "other"))]
    write_journal(nodes[1].root, entries)
    pages = [log(nodes, text="line", limit=10)]
    write_journal(nodes[1].root, [*entries, kernel("line 25")])
    while pages[-1]["next"]:
        pages.append(log(nodes, text="line", limit=10, cursor=pages[-1]["next"]))
    assert [line["text"] for page in pages for line in page["items"]] == [f"line {n}" for n in reversed(range(25))]
    assert log(nodes, cursor="--file=/etc/passwd")["status"] in (400, 422)


def test_secrets_are_neither_shown_nor_found_and_long_lines_are_cut(nodes):
    token = nodes[0].call("POST", "/v1/tokens", {"name": "pasted", "role": "viewer"})["token"]
    key_line = next(nodes[1].root.glob("var/lib/girginosvm/pki/**/cluster.key*")).read_text().split()[-1]
    entries = [kernel(f"a {token}"), kernel(f"b {key_line}"), agent("info", "c", password="hunter22")]
    write_journal(nodes[1].root, [*entries, kernel("begin " + "x " * 9000 + "end")])
    long, *others = texts(nodes)
    assert others == ["c password=[taken out]", "b [taken out]", "a [taken out]"]
    assert (long[:5], long[-3:], len(long) < 4100) == ("begin", "end", True)
    assert texts(nodes, text=token[:12]) == texts(nodes, text="hunter") == []


def test_only_administrators_read_the_log(nodes):
    for role in ("viewer", "operator"):
        token = nodes[0].call("POST", "/v1/tokens", {"name": role, "role": role})["token"]
        result = run_command(nodes[0], "second", "--url", f"https://127.0.0.1:{nodes[0].port}", "--token", token)
        assert (result.returncode, "nodelog.read" in result.stderr) == (3, True)


def test_command_prints_the_newest_line_last_and_no_control_characters(nodes):
    write_journal(nodes[1].root, ENTRIES)
    result = run_command(nodes[0], "second", "--limit", "2")
    older, newest, continued = result.stdout.splitlines()
    assert older.endswith(" info    girginosvm-worker@1: {not JSON")
    assert ("kernel: usb" in newest, "\x1b" in newest, continued) == (True, False, "    second line")
    assert "Started Raft." in run_command(nodes[0], "second", *result.stderr.split()[-2:]).stdout


def test_node_without_a_journal_says_where_its_log_is(nodes):
    problem = nodes[1].call("GET", "/v1/nodes/first/log")
    assert (problem["code"], "its terminal" in problem["hint"]) == ("system-log-missing", True)
