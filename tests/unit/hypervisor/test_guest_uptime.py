"""The uptime of a guest, with libvirt's test driver and a real process in place of QEMU."""

import subprocess
import time

import libvirt
import pytest

from girginosvm.hypervisor import guest_uptime

DEFINITION = "<domain type='test'><name>web</name><metadata/><memory>8192</memory><os><type>hvm</type></os></domain>"
DAY_S = 86_400


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Returns a function that starts a domain from a definition."""
    monkeypatch.setattr(guest_uptime, "STATUS_DIRECTORY", tmp_path)
    connection = libvirt.open("test:///default")
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        (tmp_path / "web.pid").write_text(str(process.pid))
        yield connection.createXML
    connection.lookupByName("web").destroy()
    connection.close()


def minutes(domain) -> int:
    return guest_uptime.uptime_s(domain) // 60


def test_uptime_is_the_age_of_the_process_and_unknown_without_one(start, tmp_path):
    domain = start(DEFINITION)
    assert minutes(domain) == 0
    (tmp_path / "web.pid").unlink()
    assert guest_uptime.uptime_s(domain) is None


def test_guest_keeps_its_uptime_through_migrations(start):
    moved_twice = guest_uptime.with_uptime(guest_uptime.with_uptime(DEFINITION, 600), DAY_S)
    assert minutes(start(moved_twice)) == 24 * 60
    assert "start" not in guest_uptime.with_uptime(moved_twice, None)


def test_uptime_of_an_earlier_process_does_not_count(start, monkeypatch):
    yesterday_s = time.time() - DAY_S
    with monkeypatch.context() as patch:
        patch.setattr(time, "time", lambda: yesterday_s)
        saved = guest_uptime.with_uptime(DEFINITION, DAY_S)
    assert minutes(start(saved)) == 0


def test_time_as_a_warm_standby_does_not_count(start, monkeypatch):
    domain, started_s = start(DEFINITION), int(time.time()) - DAY_S
    monkeypatch.setattr(guest_uptime, "_process_start_s", lambda _: started_s)
    assert minutes(domain) == 24 * 60
    guest_uptime.record_start(domain)
    assert minutes(domain) == 0
