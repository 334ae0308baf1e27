"""The units of workers on a host with systemd: what a job may do there, and that it leaves nothing behind."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest

from tests.support.lab.namespaces import wait_until
from tests.support.lab.systemd_host import SystemdHost

pytestmark = pytest.mark.lab

PYTHON = "/opt/environment/bin/python"
PREPARE = f"""
cp opt/checkout/packaging/rpm/girginosvm?worker* etc/systemd/system
printf '#!/bin/sh\\ncd /opt/checkout && exec {PYTHON} -m girginosvm "$@"\\n' >usr/bin/girginosvm
chmod 755 usr/bin/girginosvm
"""
AGENT = """
import asyncio, pathlib, sys
from girginosvm.core.clock import SystemClock
from girginosvm.daemon.worker.client import ProcessWorkers
from tests.support.worker_jobs import RunScript

workers = ProcessWorkers(SystemClock(), pathlib.Path("/run/girginosvm/worker.sock"), lowers_priority=False)
print(asyncio.run(workers.run(RunScript(sys.argv[1]))), end="")
"""
RUN_JOB = ("env", "-C", "/opt/checkout", PYTHON, "-c", AGENT)
MAX_EXPOSURE = 4.6  # of systemd-analyze security, from 0 to 10


@pytest.fixture(scope="module")
def host() -> Iterator[SystemdHost]:
    with SystemdHost(prepare=PREPARE) as running:
        running.run("sh", "-c", "test -e /dev/fuse || mknod -m 666 /dev/fuse c 10 229")
        running.run("systemctl", "start", "girginosvm-worker.socket")
        yield running


def worker_units(host: SystemdHost) -> list[str]:
    listing = host.run("systemctl", "list-units", "--all", "--plain", "--no-legend", "girginosvm-worker@*").stdout
    return [line.split()[0] for line in listing.splitlines()]


def test_a_job_runs_in_its_own_unit_and_may_write_and_mount_but_not_change_the_system(host: SystemdHost) -> None:
    script = """
        grep ^0:: /proc/self/cgroup
        mkdir /srv/backups /srv/mounted && touch /srv/backups/file
        touch /etc/file 2>/dev/null || echo protected
        export RESTIC_PASSWORD=secret RESTIC_REPOSITORY=/srv/backups/repository
        restic -q init
        restic mount /srv/mounted >/dev/null &
        until test -d /srv/mounted/snapshots; do kill -0 $!; sleep 0.1; done
        setpriv --reuid nobody --regid nogroup --clear-groups unshare --version >/dev/null
        unshare --net qemu-img create -q -f qcow2 /srv/backups/disk 1M
    """
    group, protected = host.run(*RUN_JOB, script, timeout=120).stdout.splitlines()
    assert "/girginosvm_workers.slice/girginosvm-worker@" in group
    assert protected == "protected"
    assert (host.files / "srv/backups/file").exists()
    wait_until(lambda: not worker_units(host), 30, "the unit to end")
    assert "/srv/mounted" not in host.run("cat", "/proc/1/mounts").stdout
    assert host.run("pgrep", "restic", check=False).stdout == ""


def test_only_root_can_start_a_worker_and_its_rights_are_limited(host: SystemdHost) -> None:
    assert host.run("stat", "-c", "%U %a", "/run/girginosvm/worker.sock").stdout == "root 600\n"
    report = host.run("systemd-analyze", "security", "--no-pager", "girginosvm-worker@1.service").stdout
    exposure = re.search(r"exposure level for .*: ([\d.]+)", report)
    assert exposure is not None, report
    assert float(exposure[1]) <= MAX_EXPOSURE, report


@pytest.mark.parametrize("victim", ["agent", "worker"])
def test_nothing_remains_after_a_kill(host: SystemdHost, victim: str) -> None:
    unit = f"agent-{victim}"
    host.run("systemd-run", "--unit", unit, *RUN_JOB, "setsid sleep 4711 & wait")
    wait_until(lambda: host.run("pgrep", "-xf", "sleep 4711", check=False).stdout, 60, "the job to run")
    target = unit if victim == "agent" else worker_units(host)[0]
    host.run("systemctl", "kill", "--kill-whom=main", "--signal=KILL", target)
    wait_until(lambda: not worker_units(host), 30, "the unit to end")
    assert host.run("pgrep", "-xf", "sleep 4711", check=False).stdout == ""


@pytest.mark.soak
def test_libguestfs_runs_in_a_worker(host: SystemdHost) -> None:
    settings = "LIBGUESTFS_BACKEND=direct LIBGUESTFS_BACKEND_SETTINGS=force_tcg"  # it hangs with a KVM that is broken
    script = f"{settings} guestfish -N /srv/disk=fs:ext4:16M -m /dev/sda1 write /a hello : cat /a"
    assert host.run(*RUN_JOB, script, timeout=280).stdout.strip() == "hello"
