"""The guard reads from libvirt's files which guests work."""

import os
import subprocess

import pytest

from girginosvm.hypervisor.lease.guests import working_guests

STATUS = """<!--
WARNING: THIS IS AN AUTO-GENERATED FILE.
-->

<domstatus state='{state}' reason='{reason}' pid='{pid}'>
  <monitor path='/var/lib/libvirt/qemu/domain-1-web/monitor.sock' type='unix'/>
  <domain type='kvm' id='1'>
    <name>web</name>
    <uuid>ID</uuid>
  </domain>
</domstatus>
"""


@pytest.mark.parametrize(
    ("state", "reason", "expected"),
    [
        ("running", "booted", {"ID"}),
        ("paused", "snapshot", {"ID"}),
        ("paused", "shutdown", {"ID"}),
        ("paused", "user", {"ID"}),
        ("running", "unknown", {"ID"}),
        ("paused", "unknown", set()),
        ("paused", "api error", set()),
        ("crashed", "panicked", set()),
        ("paused", "ioerror", set()),
        ("paused", "migration", set()),
    ],
)
def test_guest_works_unless_only_the_agent_would_end_its_pause(tmp_path, state, reason, expected):
    (tmp_path / "web.xml").write_text(STATUS.format(state=state, reason=reason, pid=os.getpid()))
    (tmp_path / "web.pid").write_text("1")
    assert working_guests(tmp_path) == expected


def test_file_that_has_outlasted_its_qemu_does_not_count(tmp_path):
    with subprocess.Popen(["true"]) as process:
        process.wait()
    (tmp_path / "web.xml").write_text(STATUS.format(state="running", reason="booted", pid=process.pid))
    assert working_guests(tmp_path) == set()


def test_nothing_is_known_without_the_directory_or_with_a_file_of_another_form(tmp_path):
    (tmp_path / "web.xml").write_text("<domstatus>")
    assert (working_guests(tmp_path), working_guests(tmp_path / "missing")) == (None, None)
