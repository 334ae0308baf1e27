"""The update service of one host with systemd, through the driver ``Releases``; the fake passes the first test, too."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

import pytest

from girginosvm.core.host.release_types import ReleaseAction, ReleaseRequest, ReleaseResult
from girginosvm.hypervisor.fake.releases import FakeReleases
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.release_drivers import Releases
from tests.support.lab import installable
from tests.support.lab.lab_switch import Switch
from tests.support.lab.later_release import SAME_LEVEL
from tests.support.lab.namespaces import wait_until
from tests.support.lab.update_lab import (
    AGENT_FAULT,
    BROKEN,
    DATA,
    HOSTS,
    LOCK_DPKG,
    NEW,
    OLD,
    RealPublisher,
    UpdateHost,
    bundle_path,
)
from tests.support.releases import Publisher, install_bundle

LONG: Final = (pytest.mark.lab, pytest.mark.soak)
# Stands in front of a program. In each step of the update service, the call number /root/stop-at never ends.
STOPPING_PROGRAM: Final = f"""#!/bin/sh
if grep -q girginosvm-update /proc/self/cgroup && [ -e {DATA}/update/request ] && [ -e /root/stop-at ]; then
    id=$(sed -n 's/^id=//p' {DATA}/update/request)
    calls=/root/calls-$id-$(grep -sE '^(state|step)=' {DATA}/update/results/$id | tr -d '\\n')
    echo >>$calls
    [ "$(wc -l <$calls)" != "$(cat /root/stop-at)" ] || {{ echo $calls >/root/stopped; exec sleep infinity; }}
fi
exec "/usr/bin/${{0##*/}}" "$@"
"""
_numbers = itertools.count()


@pytest.fixture(scope="module")
def publisher(tmp_path_factory: pytest.TempPathFactory) -> RealPublisher:
    return RealPublisher(tmp_path_factory.mktemp("publisher"), ("rpm", "deb"))


@contextlib.contextmanager
def installed_host(publisher: RealPublisher, kind: installable.Kind) -> Iterator[UpdateHost]:
    with Switch() as switch, HOSTS[kind]("h1", switch, publisher) as host:
        host.install_old_release("--mode=node")
        host.run("touch", SAME_LEVEL)  # here no update of the cluster holds the level
        yield host


@pytest.fixture(params=["rpm", "deb"])
def host(request: pytest.FixtureRequest, publisher: RealPublisher) -> Iterator[UpdateHost]:
    with installed_host(publisher, request.param) as host:
        yield host


class Subject(NamedTuple):
    """A host on which ``OLD`` is installed."""

    driver: Releases
    bundle: Callable[[str], str]  # the path at which the host finds a release
    files: Path  # its root directory
    check_installed: Callable[[str], bool]


@pytest.fixture(params=["fake", pytest.param("rpm", marks=LONG), pytest.param("deb", marks=LONG)])
def subject(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Subject]:
    if request.param != "fake":
        with installed_host(request.getfixturevalue("publisher"), request.param) as host:
            yield Subject(host.releases, bundle_path, host.files, lambda version: host.intact_release() == version)
        return
    publisher = Publisher(tmp_path / "publisher")
    bundles = {version: publisher.bundle(version, agent_fails=version == BROKEN) for version in (OLD, NEW, BROKEN)}
    install_bundle(bundles[OLD], tmp_path)
    driver = FakeReleases(FakeHostState(tmp_path / "host.json"))
    yield Subject(driver, lambda version: str(bundles[version]), Path("/"), lambda _: True)


def send(driver: Releases, action: ReleaseAction, version: str, bundle: str = "") -> ReleaseRequest:
    request = ReleaseRequest(id=f"request-{next(_numbers)}", action=action, version=version, bundle=bundle)
    asyncio.run(driver.request(request))
    return request


def ended(driver: Releases, request: ReleaseRequest) -> ReleaseResult | None:
    result = asyncio.run(driver.result(request.id))
    assert result is not None
    return None if result.state == "running" else result


def carry_out(driver: Releases, action: ReleaseAction, version: str, bundle: str = "") -> ReleaseResult:
    request = send(driver, action, version, bundle)
    result: ReleaseResult = wait_until(lambda: ended(driver, request), 240, f"the end of {request}")
    asyncio.run(driver.request(request))  # as an agent does that has been restarted
    assert ended(driver, request) == result
    return result


def versions(driver: Releases) -> tuple[str, str]:
    installed = asyncio.run(driver.installed())
    assert installed is not None
    return installed.version, installed.previous


def test_release_is_checked_installed_rolled_back_and_undone_if_it_fails(subject: Subject) -> None:
    driver, bundle = subject.driver, subject.bundle
    changed = bundle(NEW) + ".changed"
    original = (subject.files / bundle(NEW)[1:]).read_bytes()
    (subject.files / changed[1:]).write_bytes(original.replace(b"umask 022", b"umask 000", 1))
    refusals: tuple[tuple[ReleaseAction, str, str, str], ...] = (
        ("install", NEW, changed, "was changed"),
        ("install", OLD, bundle(OLD), "is not newer than"),
        ("install", BROKEN, bundle(NEW), f"has release {NEW}, not {BROKEN}"),
        ("rollback", OLD, "", "no previous release"),
    )
    for action, version, path, reason in refusals:
        result = carry_out(driver, action, version, path)
        assert (result.state, result.step, reason in result.reason) == ("failed", "verify", True), result

    assert carry_out(driver, "check", NEW, bundle(NEW)) == ReleaseResult("done", "check")
    assert (versions(driver), subject.check_installed(OLD)) == ((OLD, ""), True)

    assert carry_out(driver, "install", NEW, bundle(NEW)) == ReleaseResult("done", "watch")
    assert (versions(driver), subject.check_installed(NEW)) == ((NEW, OLD), True)

    result = carry_out(driver, "install", BROKEN, bundle(BROKEN))
    assert (result.state, "agent" in result.reason) == ("returned", True), result
    assert (versions(driver), subject.check_installed(NEW)) == ((NEW, OLD), True)

    assert carry_out(driver, "check-rollback", OLD) == ReleaseResult("done", "check")
    assert carry_out(driver, "rollback", OLD) == ReleaseResult("done", "watch")
    assert (versions(driver), subject.check_installed(OLD)) == ((OLD, ""), True)


def test_service_verifies_the_installed_bundle_and_changes_nothing(subject: Subject) -> None:
    assert carry_out(subject.driver, "verify", OLD) == ReleaseResult("done", "verify")
    assert versions(subject.driver) == (OLD, "")
    assert subject.check_installed(OLD)


def add_stops(host: UpdateHost, number: int, *programs: str) -> None:
    for program in programs:
        (host.files / program[1:]).unlink(missing_ok=True)
        (host.files / program[1:]).write_text(STOPPING_PROGRAM)
        (host.files / program[1:]).chmod(0o755)
    (host.files / "root/stop-at").write_text(str(number))


def interrupt_at_stops(host: UpdateHost, request: ReleaseRequest, interrupt: Callable[[], None]) -> list[str]:
    """Interrupt the service each time that it stops, until the request has ended. Returns the steps at which it did."""
    steps = []
    while True:
        stopped = host.files / "root/stopped"
        wait_until(lambda: ended(host.releases, request) or stopped.exists(), 240, "a stop or the end")  # noqa: B023
        if not stopped.exists():
            return steps
        steps.append(wait_until(stopped.read_text, 10, "the step").strip().partition("step=")[2])
        stopped.unlink()
        interrupt()


def kill_service(host: UpdateHost) -> None:
    host.run("systemctl", "kill", "--signal=KILL", "girginosvm-update", check=False)


def cut_power(host: UpdateHost) -> None:
    host.power_off()
    host.start()


@pytest.mark.lab
@pytest.mark.soak
def test_killed_service_continues_after_each_rename_and_flush(host: UpdateHost) -> None:
    for number in itertools.count(1):
        add_stops(host, number, "/usr/local/sbin/sync", "/usr/local/sbin/mv")
        if number % 2:
            request = send(host.releases, "install", NEW, bundle_path(NEW))
        else:
            request = send(host.releases, "rollback", OLD)
        steps = interrupt_at_stops(host, request, lambda: kill_service(host))
        assert ended(host.releases, request) == ReleaseResult("done", "watch"), steps
        assert host.intact_release() == request.version
        assert versions(host.releases) == ((NEW, OLD) if number % 2 else (OLD, ""))
        assert [path.name for path in (host.files / DATA[1:] / "update").iterdir()] == ["results"]
        if not steps:  # no step has that many calls
            break
    assert number > 5


@pytest.mark.lab
@pytest.mark.soak
@pytest.mark.parametrize(("version", "state", "installed"), [(NEW, "done", NEW), (BROKEN, "returned", OLD)])
def test_update_continues_after_a_power_failure_in_each_step(
    host: UpdateHost, version: str, state: str, installed: str
) -> None:
    add_stops(host, 3, "/usr/local/sbin/sync", "/usr/local/sbin/mv")
    request = send(host.releases, "install", version, bundle_path(version))
    steps = interrupt_at_stops(host, request, lambda: cut_power(host))
    assert set(steps) >= {"verify", "check", "install", "restart", "watch"}
    result = ended(host.releases, request)
    assert result is not None
    assert (result.state, host.intact_release(), versions(host.releases)[0]) == (state, installed, installed)
    assert ("return" in steps, AGENT_FAULT in result.reason) == (version == BROKEN, version == BROKEN), result


@pytest.mark.lab
@pytest.mark.soak
@pytest.mark.parametrize("host", ["rpm"], indirect=True)
def test_power_failures_inside_of_rpm_are_repaired(host: UpdateHost) -> None:
    """rpm stops while both packages are in its database, on the way there and back. The program is then damaged."""
    host.run("ln", "-s", "true", "/usr/bin/semodule")
    add_stops(host, 1, "/usr/sbin/semodule")

    def damage_and_cut_power() -> None:
        assert len(host.run("ls", "/usr/libexec/girginosvm").stdout.split()) == 3  # files of both releases
        for file in ("libexec/girginosvm/girginosvm.bin", "lib/systemd/system/girginosvm.service;5f000000"):
            (host.files / "usr" / file).write_text("")
        cut_power(host)

    request = send(host.releases, "install", BROKEN, bundle_path(BROKEN))
    assert interrupt_at_stops(host, request, damage_and_cut_power) == ["install", "return"]
    result = ended(host.releases, request)
    assert result is not None
    assert (result.state, host.intact_release()) == ("returned", OLD)
    assert list(host.files.glob("usr/lib/systemd/system/*;*")) == []


@pytest.mark.lab
@pytest.mark.soak
@pytest.mark.parametrize("host", ["deb"], indirect=True)
@pytest.mark.parametrize(("state", "interrupt"), [("half-installed", cut_power), ("half-configured", kill_service)])
def test_interruptions_inside_of_dpkg_are_repaired(
    host: UpdateHost, state: str, interrupt: Callable[[UpdateHost], None]
) -> None:
    """dpkg stops on the way there and back: before it has recorded the new files, or in the package's last script."""
    if state == "half-configured":
        add_stops(host, 1, "/usr/local/sbin/systemd-tmpfiles")
    else:  # the postrm of the replaced package runs at that moment
        host.run("ln", "-s", "true", "/usr/bin/stop")
        add_stops(host, 1, "/usr/local/sbin/stop")
        hook = "pre-invoke=sed -i '1a stop' /var/lib/dpkg/info/girginosvm.postrm\n"
        (host.files / "etc/dpkg/dpkg.cfg.d/stop").write_text(hook)

    def damage_and_interrupt() -> None:
        assert host.run("dpkg-query", "-W", "-f", "${db:Status-Status}", "girginosvm").stdout == state
        for file in ("libexec/girginosvm/girginosvm.bin", "lib/systemd/system/girginosvm.service.dpkg-new"):
            (host.files / "usr" / file).write_text("")
        interrupt(host)

    request = send(host.releases, "install", BROKEN, bundle_path(BROKEN))
    assert interrupt_at_stops(host, request, damage_and_interrupt) == ["install", "return"]
    result = ended(host.releases, request)
    assert result is not None
    assert (result.state, host.intact_release()) == ("returned", OLD), result
    assert list(host.files.glob("usr/lib/systemd/system/*.dpkg-*")) == []


@pytest.mark.lab
@pytest.mark.soak
@pytest.mark.parametrize("host", ["deb"], indirect=True)
def test_update_waits_while_dpkg_is_locked(host: UpdateHost) -> None:
    """The lock is taken before the check, and again between the check and the installation."""
    add_stops(host, 2, "/usr/local/sbin/sleep")  # after the second attempt
    lock_once = f"[ -e /root/again ] || {{ touch /root/again; {LOCK_DPKG}; }}"  # the check ends with a call of curl
    (host.files / "usr/local/sbin/curl").write_text(f'#!/bin/sh\n{lock_once}\nexec /usr/bin/curl "$@"\n')
    (host.files / "usr/local/sbin/curl").chmod(0o755)
    host.run("sh", "-c", LOCK_DPKG)

    def unlock() -> None:
        assert host.run("dpkg-query", "-W", "-f", "${source:Upstream-Version}", "girginosvm").stdout == OLD
        if (host.files / "root/again").exists():
            (host.files / "root/stop-at").unlink()
        host.run("systemctl", "stop", "lock")
        kill_service(host)

    request = send(host.releases, "install", NEW, bundle_path(NEW))
    assert interrupt_at_stops(host, request, unlock) == ["check", "install"]
    assert (ended(host.releases, request), host.intact_release()) == (ReleaseResult("done", "watch"), NEW)


@pytest.mark.lab
@pytest.mark.soak
def test_nothing_is_installed_that_could_not_start(host: UpdateHost, publisher: RealPublisher, tmp_path: Path) -> None:
    driver = host.releases

    def refusal(action: ReleaseAction, version: str, bundle: str = "") -> str:
        before = (host.intact_release(), host.main_process("girginosvm"))
        result = carry_out(driver, action, version, bundle)
        assert (result.state, host.intact_release(), host.main_process("girginosvm")) == ("failed", *before), result
        return result.reason

    foreign = installable.build_bundle(
        tmp_path, publisher.packages[host.kind][NEW], installable.create_key(tmp_path / "key")
    )
    (host.files / "root/foreign").write_bytes(foreign.read_bytes())
    assert "is signed with the key" in refusal("install", NEW, "/root/foreign")

    other = "deb" if host.kind == "rpm" else "rpm"
    lacking = installable.build_bundle(tmp_path, publisher.packages[other][NEW], publisher.key)
    (host.files / "root/lacking").write_bytes(lacking.read_bytes())
    assert f"use a bundle that contains the {host.kind}" in refusal("install", NEW, "/root/lacking").lower()

    if host.kind == "rpm":
        host.run("rpm", "-e", "--nodeps", "distribution")
        assert "qemu-kvm is needed" in refusal("install", NEW, bundle_path(NEW))
        host.install(publisher.requirements[0])
    else:
        package = publisher.packages["deb"][NEW]
        installable.run("dpkg-deb", "--raw-extract", package, tmp_path / "root")
        installable.run("sed", "-i", "s/^Depends: /&further-package, /", tmp_path / "root/DEBIAN/control")
        installable.run("dpkg-deb", "-z1", "--build", tmp_path / "root", tmp_path / package.name)
        demanding = installable.build_bundle(tmp_path, tmp_path / package.name, publisher.key)
        (host.files / "root/demanding").write_bytes(demanding.read_bytes())
        assert "Depends: further-package" in refusal("install", NEW, "/root/demanding")
        host.run("apt-mark", "hold", "girginosvm")
        assert "apt-mark unhold girginosvm" in refusal("install", NEW, bundle_path(NEW))
        host.run("apt-mark", "unhold", "girginosvm")

    assert carry_out(driver, "install", NEW, bundle_path(NEW)).state == "done"
    settings = host.files / "etc/girginosvm/girginosvm.toml"
    before = settings.read_text()
    settings.write_text(f"{before}of_the_new_release = 1\n")
    assert "unknown setting of_the_new_release" in refusal("rollback", OLD)
    settings.write_text(before)

    host.run("rm", SAME_LEVEL)
    host.run("systemctl", "restart", "girginosvm-raft", "girginosvm")
    assert "the database has feature level" in refusal("rollback", OLD)


@pytest.mark.lab
@pytest.mark.soak
def test_host_does_not_return_to_a_release_that_cannot_read_its_database(host: UpdateHost) -> None:
    host.run("rm", SAME_LEVEL)
    result = carry_out(host.releases, "install", BROKEN, bundle_path(BROKEN))
    assert (result.state, result.step, "the database has feature level" in result.reason) == ("failed", "return", True)
    assert versions(host.releases) == (BROKEN, OLD)
    assert host.run("systemctl", "is-active", "girginosvm-raft").stdout == "active\n"


@pytest.mark.lab
@pytest.mark.soak
def test_agent_keeps_running_if_the_new_guard_does_not_start(host: UpdateHost) -> None:
    """Protected VMs keep their network only while one of the two runs."""
    folder = host.files / "etc/systemd/system/girginosvm-guard.service.d"
    folder.mkdir()
    (folder / "fail.conf").write_text(f"[Service]\nExecStartPre=test ! -e /usr/libexec/girginosvm/only-in-{NEW}\n")
    before = [host.main_process(unit) for unit in ("girginosvm", "girginosvm-raft")]
    result = carry_out(host.releases, "install", NEW, bundle_path(NEW))
    assert (result.state, "girginosvm-guard does not start" in result.reason) == ("returned", True), result
    assert [host.main_process(unit) for unit in ("girginosvm", "girginosvm-raft")] == before
    assert (host.intact_release(), host.main_process("girginosvm-guard") > 0) == (OLD, True)


@pytest.mark.lab
@pytest.mark.soak
def test_kept_installer_replaces_a_newer_package_that_has_no_bundle(host: UpdateHost, publisher: RealPublisher) -> None:
    """That is what a failed return, or dnf or apt, leaves."""
    host.install(publisher.packages[host.kind][NEW])
    assert "was not installed from" in carry_out(host.releases, "install", BROKEN, bundle_path(BROKEN)).reason
    host.run("bash", f"{DATA}/installer/install.sh", "--skip-host-test", timeout=300)
    assert (host.intact_release(), versions(host.releases)) == (OLD, (OLD, ""))
