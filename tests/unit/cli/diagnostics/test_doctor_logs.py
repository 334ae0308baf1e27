"""`doctor logs` on files and a database below a root directory. ``test_diagnosis_scripts.py`` has a real journal."""

import io
import json
import os
import time
from datetime import UTC, datetime

import pytest

from girginosvm.cli.diagnostics.logs import command, database, journal
from girginosvm.cli.diagnostics.logs.findings import Findings, Source
from girginosvm.cli.main import CommandLine
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, START_MS, Engine
from tests.support.log_recorder import LogRecorder
from tests.support.node_records import create_vm
from tests.support.recorded_log import record_cluster
from tests.support.recorded_resources import record_images, record_networks, record_storage
from tests.unit.cli.diagnostics.test_log_causes import AVC, IO_ERROR

SPLIT_BRAIN = "Split-Brain detected but unresolved, dropping connection!"


@pytest.fixture
def engine():
    engine = Engine()
    for section in (record_cluster, record_storage, record_networks, record_images):
        section(LogRecorder(engine))
    yield engine
    engine.close()


class Host:
    """Its journal is a list of entries, which arrive in small pieces."""

    def __init__(self, root, engine):
        self.root, self.entries = root, []
        self.vm = create_vm(engine, "web")["vm"]
        (root / "var/lib/girginosvm").mkdir(parents=True)
        (root / "var/lib/girginosvm/db").symlink_to(engine.path.parent)
        self.qemu_log = root / f"var/log/libvirt/qemu/web-{self.vm[:8]}.log"
        self.qemu_log.parent.mkdir(parents=True)

    def log(self, message, ago_s=60, **fields):
        at_us = str(int((time.time() - ago_s) * 1e6))
        self.entries.append({"__REALTIME_TIMESTAMP": at_us, "MESSAGE": message, **(fields or {"_TRANSPORT": "kernel"})})

    def read_journal(self, _, findings):
        source, data = Source("journal"), "".join(json.dumps(entry) + "\n" for entry in self.entries).encode()
        parser = journal.JournalParser(findings, source)
        for start in range(0, len(data), 50):
            parser.feed(data[start : start + 50])
        return source

    def run(self, *options):
        out = io.StringIO()
        code = CommandLine("girginosvm", out, out, {}).run(["doctor", "logs", "--root", str(self.root), *options])
        return code, out.getvalue()

    def causes(self, *options):
        code, output = self.run("--json", *options)
        return code, [(cause["code"], cause["count"], cause["vms"]) for cause in json.loads(output)["causes"]]


@pytest.fixture
def host(tmp_path, engine, monkeypatch):
    engine.ahead_ms += int(time.time() * 1000) - START_MS - 7_200_000
    host = Host(tmp_path, engine)
    monkeypatch.setattr(command, "_READERS", (host.read_journal, *command._READERS[1:]))
    return host


def stamp(ago_s=60):
    return datetime.fromtimestamp(time.time() - ago_s, UTC).strftime("%Y-%m-%d %H:%M:%S.000+0000:")


def test_each_cause_is_shown_once_with_its_vms_and_critical_ones_first(host):
    assert host.run()[0] == 0
    host.qemu_log.write_text(f"{stamp(300)} shutting down, reason=crashed\n")
    assert host.causes() == (1, [("vm-crashed", 1, ["web"])])
    for resource in (host.vm, host.vm, "other"):
        host.log(f"drbd {resource}/0 drbd100 h2: {SPLIT_BRAIN}")
    assert host.causes() == (2, [("split-brain", 3, ["other", "web"]), ("vm-crashed", 1, ["web"])])
    assert host.causes("--since", "2m") == (2, [("split-brain", 3, ["other", "web"])])
    code, output = host.run()
    assert (code, output.count("girginosvm ha status --replicas"), "3 entries" in output) == (2, 1, True)


def test_events_are_read_back_to_the_time(host, engine, monkeypatch):
    monkeypatch.setattr(database, "_PAGE_SIZE", 2)
    for sequence, state in enumerate(("running", "crashed") * 3, 1):
        engine.ahead_ms += 1_000_000
        engine.run(ReportVm(vm=host.vm, node=NODE, state=state, sequence=sequence, observed_generation=1))
    assert host.causes() == (1, [("vm-crashed", 2, ["web"])])
    assert "vm.crashed: VM web crashed" in host.run()[1]


def test_rotated_logs_lines_without_a_time_and_denials_are_read(host):
    host.qemu_log.with_suffix(".log.0").write_text(
        f"KVM internal error. Suberror: 1\n{stamp(7200)} shutting down, reason=destroyed\n"
        f"{stamp()} {IO_ERROR}'No space left on device'\n"
    )
    host.qemu_log.write_text(f"{stamp(7200)} starting up libvirt\nKVM internal error. Suberror: 1\n")
    (host.root / "var/log/audit").mkdir()
    (host.root / "var/log/audit/audit.log.2").write_text(f"type=AVC msg=audit({time.time():.3f}:66): {AVC}\n")
    host.log(f"audit: type=1400 audit(1700000000.006:4): {AVC}")
    assert host.causes() == (2, [("disk-full", 1, ["web"]), ("selinux-denied", 2, []), ("vm-crashed", 1, ["web"])])


def test_end_of_the_target_of_a_cancelled_migration_is_no_crash(host):
    lines = ("qemu-kvm: load of migration failed: Input/output error", "shutting down, reason=crashed")
    host.qemu_log.write_text("".join(f"{stamp()} {line}\n" for line in lines))
    assert host.causes() == (0, [])
    host.qemu_log.write_text("".join(f"{stamp()} {line}\n" for line in (*lines, "starting up libvirt", lines[1])))
    assert host.causes() == (1, [("vm-crashed", 1, ["web"])])


def test_entries_of_others_and_the_rest_of_a_long_line_are_no_causes(host):
    host.log(f"block drbd100: {SPLIT_BRAIN}", _TRANSPORT="syslog", SYSLOG_IDENTIFIER="kernel", _PID="77")
    host.log("raft.halted: no line of our logger", _SYSTEMD_UNIT="girginosvm.service")
    host.qemu_log.write_text(f"{'x' * 4096}{stamp()} shutting down, reason=crashed\n")
    assert host.causes() == (0, [])


def test_control_characters_are_escaped(host):
    host.log(list(b"Out of memory: Killed process 9 (\x1b[2J\r\n\xff\xc2\x9b) total-vm:1kB"))
    line = {"level": "error", "event": "vm.bug", "vm": "\x1b]0;x\x07", "detail": "\u202e"}
    host.log(json.dumps(line), _SYSTEMD_UNIT="girginosvm.service")
    code, output = host.run()
    assert (code, r"(\x1b[2J\r\n\xff\x9b)" in output, r"VMs   \x1b]0;x\x07" in output) == (2, True, True)
    assert all(line.isprintable() for line in output.split("\n"))


@pytest.mark.parametrize("source", ["events", "QEMU logs", "journal"])
def test_source_that_cannot_be_read_gives_1(host, source):
    if source == "events":
        (host.root / "var/lib/girginosvm/db").unlink()
        (host.root / "var/lib/girginosvm/db").mkdir()
        (host.root / "var/lib/girginosvm/db/state.db").write_bytes(os.urandom(8192))
    elif source == "QEMU logs":
        host.qemu_log.mkdir()
    else:
        host.entries.append({"MESSAGE": "without a time"})
    code, output = host.run()
    assert (code, f"{source}: NOT READ" in output) == (1, True)
    assert json.loads(host.run("--json")[1])["verdict"] == "incomplete"


def test_missing_journal_is_a_problem(tmp_path):
    assert journal.read_journal(str(tmp_path), Findings(0)).problem


@pytest.mark.parametrize("options", [("--since", "soon"), ("--url", "https://127.0.0.1:1996")])
def test_wrong_options_are_refused(host, options):
    code, output = host.run(*options)
    assert (code, options[0] in output) == (2, True)
