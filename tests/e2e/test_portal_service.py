"""The tenant portal as the package runs it on a host with systemd: its start, its rights, its upgrade and its end."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.lab import installable
from tests.support.lab.almalinux_host import AlmaLinuxHost, build_requirements
from tests.support.lab.namespaces import wait_until

pytestmark = pytest.mark.lab

UNIT = "girginosvm-portal.service"
URL = "https://127.0.0.1:1998"
MAX_EXPOSURE = 2.0  # of systemd-analyze security, from 0 to 10
HIDDEN = (
    "/var/lib/girginosvm/pki",
    "/var/lib/girginosvm/db",
    "/etc/girginosvm/girginosvm.toml",
    "/run/girginosvm/agent.sock",
    "/run/girginosvm/raft.sock",
    "/run/libvirt",
)


def wait_for_answer(host: AlmaLinuxHost) -> int:
    """Wait until the agent refuses a visitor through the portal, and return the portal's process."""
    request = ("curl", "-sk", "-o", "/dev/null", "-w", "%{http_code}", f"{URL}/v1/auth/whoami")
    wait_until(lambda: host.run(*request, check=False).stdout == "401", 90, "an answer through the portal")
    return host.main_process(UNIT)


def assert_isolated(host: AlmaLinuxHost, process: int) -> None:
    status = dict(line.split(":\t", 1) for line in host.run("cat", f"/proc/{process}/status").stdout.splitlines())
    user = status["Uid"].split()[0]
    assert (user != "0", int(status["CapBnd"], 16)) == (True, 0)
    host.run("ls", "-d", *HIDDEN)
    in_service = ("nsenter", "-t", str(process), "-m", "-S", user, "-G", user, "test", "-e")
    host.run(*in_service, "/run/girginosvm/portal/shared/tenant.sock")
    assert [path for path in HIDDEN if host.run(*in_service, path, check=False).returncode == 0] == []
    as_other_user = ("setpriv", "--reuid", "nobody", "cat", "/run/girginosvm/portal/shared/config.json")
    assert "Permission denied" in host.run(*as_other_user, check=False).stderr
    report = host.run("systemd-analyze", "security", "--no-pager", UNIT).stdout
    exposure = re.search(r"exposure level for .*: ([\d.]+)", report)
    assert exposure is not None, report
    assert float(exposure[1]) <= MAX_EXPOSURE, report


def test_portal_runs_without_rights_while_it_is_enabled(tmp_path: Path) -> None:
    first, second = (installable.build_package(tmp_path, release) for release in (1, 2))
    with AlmaLinuxHost() as host:
        host.install(*build_requirements(tmp_path / "requirements", first), first)
        host.run("systemctl", "start", "girginosvm-raft", "girginosvm", timeout=120)
        promote = ("girginosvm", "center", "promote", "--public-url", "https://center.example.net:1997")
        wait_until(lambda: host.run(*promote, check=False).returncode == 0, 60, "the promotion")
        assert host.main_process(UNIT) == 0

        host.girginosvm("portal", "enable", "--public-url", URL)
        process = wait_for_answer(host)
        assert_isolated(host, process)

        host.install(second)
        assert wait_for_answer(host) != process

        host.girginosvm("portal", "disable", "--yes")
        wait_until(lambda: host.main_process(UNIT) == 0, 30, "the end of the portal")
        host.girginosvm("portal", "enable", "--public-url", URL)
        wait_for_answer(host)

        host.run(*installable.RPM, "-e", "girginosvm", timeout=120)
        wait_until(lambda: not host.run("ss", "-Hltn", "sport = :1998").stdout, 30, "the port to close")
        assert host.run("systemctl", "is-active", "girginosvm-portal.path", check=False).stdout == "inactive\n"
