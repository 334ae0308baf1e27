"""The driver ``Packages`` on the fake host, and with real systemd and real dnf or apt.

The tests with ``host`` run on all four, and name packages as AlmaLinux does. test_apt_upgrades.py has the rest of apt.
"""

from __future__ import annotations

import asyncio
import uuid

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import JobResult, Package, PackageJob
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.packages.driver import HostPackages
from girginosvm.hypervisor.packages.fake import FakePackages
from tests.support.lab import deb_repository, package_repository
from tests.support.lab.namespaces import wait_until
from tests.support.lab.package_host import AptHost, PackageHost
from tests.support.lab.package_repository import INSTALLED, KERNELS, package, requirements

KERNEL, MODULE, OPENSSL, TZDATA = map(package, ("kernel-core", "kmod-drbd9x", "openssl", "tzdata"))
NEW_KERNEL = KERNELS[1]
PACKAGE_FAILPOINTS = ("packages/packages.record:before", "packages/packages.record:after")


class RealHost(PackageHost):
    async def begin_installation(self, *packages: Package, hold_at: str) -> None:
        (self.files / f"hold-{hold_at}").touch()
        await self.driver.request(PackageJob("held", "install", packages))
        wait_until((self.files / "held").exists, 60, f"the installation to reach {hold_at}")

    def release(self) -> None:
        for file in self.files.glob("hold-*"):
            file.unlink()

    def repair(self, damage: str) -> None:
        self.run(*damage.partition("Run on the host: ")[2].split())

    def boot_by_hand(self, kernel: Package) -> None:
        self.run("rpm", "--install", f"/srv/rpms/x86_64/{kernel.full_name}.rpm")
        self.reset()

    def lose_repository(self) -> None:
        self.run("rm", "-r", "/srv/repository")


class RealAptHost(AptHost, RealHost):
    pass


class FakeHost:
    repository = package_repository

    def __init__(self, state: FakeHostState) -> None:
        self.driver = FakePackages(state)
        self.reset = self.driver.boot
        with self.driver.edit() as system:
            system.installed = {name: package(name, 0).version for name in INSTALLED}
            system.kernels, system.running_kernel, system.default_kernel = [KERNELS[0]], KERNELS[0], KERNELS[0]

    def publish(self, *packages: Package) -> None:
        for each in packages:
            self.driver.publish(each, requires=requirements(each))

    def boot_by_hand(self, kernel: Package) -> None:
        with self.driver.edit() as system:
            system.add(kernel)
            system.default_kernel = system.kernels[-1]
        self.reset()

    async def begin_installation(self, *packages: Package, hold_at: str) -> None:
        self._set("hold", "install")
        await self.driver.request(PackageJob("held", "install", packages))

    def release(self) -> None:
        self._set("hold", "")

    def repair(self, damage: str) -> None:
        self._set("damage", "")

    def lose_repository(self) -> None:
        self._set("failures", {"check": "Failed to download metadata"})

    def finish_reboot(self) -> None:
        """A fake host needs no time for that."""

    def _set(self, name: str, value: object) -> None:
        with self.driver.edit() as system:
            setattr(system, name, value)


class FakeAptHost(FakeHost):
    repository = deb_repository

    def __init__(self, state: FakeHostState) -> None:
        super().__init__(state)
        installed = {name: deb_repository.package(name, 0).version for name in deb_repository.INSTALLED}
        self.driver.use_apt(deb_repository.KERNELS[0], installed)

    def publish(self, *packages: Package) -> None:
        for each in deb_repository.with_images(packages):
            self.driver.publish(each, requires=deb_repository.requirements(each))
            with self.driver.edit() as system:
                system.conflicts[each.full_name] = deb_repository.CONFLICTS.get(each.name, "")

    def lose_repository(self) -> None:
        self._set("failures", {"check": "E: Failed to fetch"})


def open_host(request, tmp_path):
    """The host of the kind in the fixture's parameter."""
    if request.param.startswith("real"):
        return request.getfixturevalue(request.param.replace("-", "_"))
    return (FakeAptHost if request.param == "fake-apt" else FakeHost)(FakeHostState(tmp_path / "host.json"))


def kinds(*names: str):
    return [pytest.param(name, marks=[pytest.mark.host] * name.startswith("real")) for name in names]


def by_manager(host, *, dnf, apt):
    return apt if host.repository is deb_repository else dnf


@pytest.fixture
def real_apt():
    with RealAptHost() as host:
        yield host


@pytest.fixture(params=kinds("real", "real-apt"))
def any_real(request, tmp_path):
    return open_host(request, tmp_path)


@pytest.fixture(params=kinds("fake", "real"))
def dnf_host(request, tmp_path):
    return open_host(request, tmp_path)


@pytest.fixture
def real():
    with RealHost() as host:
        yield host


@pytest.fixture(params=kinds("fake", "real", "fake-apt", "real-apt"))
def host(request, tmp_path):
    return open_host(request, tmp_path)


async def end_of(host, job_id: str) -> JobResult:
    async with asyncio.timeout(120):
        while (result := await host.driver.result(job_id)).state == "running":  # noqa: ASYNC110 - another process
            await asyncio.sleep(0.02)
    return result


async def run(host, action, *packages: Package, expected: str = "done", exclude: tuple[str, ...] = ()) -> JobResult:
    await host.driver.request(job := PackageJob(str(uuid.uuid4()), action, packages, exclude))
    result = await end_of(host, job.id)
    assert result.state == expected, f"{result.reason}\n{result.output}"
    return result


def listed(packages) -> list[tuple[str, str, str]]:
    return [(each.name, each.installed, each.version) for each in packages]


async def test_check_lists_the_newest_versions_and_keeps_them_when_the_repository_is_lost(host):
    package = host.repository.package
    assert (await host.driver.observe()).check.at_ms == 0
    others = (package("girginosvm"), package("editor"), package("tzdata", 0, is_security=True))
    host.publish(package("openssl", is_security=True), package("openssl", 2), package("tzdata"), *others)
    waiting = (await run(host, "check")).packages
    assert listed(waiting) == [("openssl", "1.0-1", "1.2-1"), ("tzdata", "1.0-1", "1.1-1")]
    assert [each.is_security for each in waiting] == [True, False]
    host.lose_repository()
    await run(host, "check", expected="failed")
    check = (await host.driver.observe()).check
    reason = by_manager(host, dnf="Failed to download metadata", apt="E: Failed to fetch")
    assert (check.waiting, reason in check.error) == (waiting, True)


async def test_exactly_the_named_versions_are_installed_or_none(host):
    package = host.repository.package
    libc = package("glibc").name
    never = (package("girginosvm"), package("editor"))
    host.publish(package("openssl"), package("openssl", 2), package("tzdata"), package("glibc"), *never)
    await run(host, "check")
    missing = package("tzdata", 2)
    assert missing.full_name in (await run(host, "install", package("openssl"), missing, expected="failed")).reason
    for action in ("download", "install"):
        result = await run(host, action, package("openssl"), package("glibc"), *never)
        assert listed(result.packages) == [(libc, "1.0-1", "1.1-1"), ("openssl", "1.0-1", "1.1-1")]
    assert by_manager(host, dnf="Complete!", apt="Setting up openssl") in result.output
    software = await host.driver.observe()
    assert listed(software.check.waiting) == [("openssl", "1.1-1", "1.2-1"), ("tzdata", "1.0-1", "1.1-1")]
    assert (software.reboot_reasons, software.damage) == ((libc,), "")
    assert (await run(host, "install", package("openssl", 0))).packages == ()
    assert await host.driver.result("unknown") is None


async def test_new_kernel_is_booted_once_until_it_is_kept(host):
    package, (_, new, absent) = host.repository.package, host.repository.KERNELS
    driver, old = host.driver, (await host.driver.observe()).running_kernel
    host.publish(package("kernel-core"))
    await run(host, "install", package("kernel-core"))
    assert await driver.drbd_problem(old) == ""
    if by_manager(host, dnf=True, apt=False):  # Debian's kernel has the module
        assert f"not installed for the kernel {new}" in await driver.drbd_problem(new)
        host.publish(MODULE)
        await run(host, "download", MODULE)
        await run(host, "install", MODULE)
    assert await driver.drbd_problem(new) == ""
    first = await driver.observe()
    with pytest.raises(HostError, match="no boot entry"):
        await driver.reboot(first.boot_id, absent)
    for expected in ((old, (package("kernel-core").name,)), (new, ())):
        await driver.reboot((await driver.observe()).boot_id, new)
        host.finish_reboot()
        await driver.reboot(first.boot_id)  # a repeated call has no effect
        software = await driver.observe()
        assert (software.running_kernel, software.default_kernel) == (new, old)
        assert software.tried_kernel == new
        if expected[0] == new:
            await driver.keep_running_kernel()
        host.reset()
        software = await driver.observe()
        assert (software.running_kernel, software.reboot_reasons) == expected


@pytest.mark.parametrize("step", ["pre-kernel-core", "posttrans-kernel-core"])
async def test_power_failure_in_a_transaction_boots_the_old_kernel_and_names_the_damage(host, step):
    package = host.repository.package
    packages = (package("glibc"), package("kernel-core"), package("openssl"))
    host.publish(*packages)
    packages = (await run(host, "check")).packages
    await host.begin_installation(*packages, hold_at=step)
    result, before = await host.driver.result("held"), await host.driver.observe()
    first_words = by_manager(host, dnf="Dependencies resolved", apt="Reading package lists")
    assert (result.state, first_words in result.output, before.damage) == ("running", True, "")
    with pytest.raises(HostError, match="is installing"):
        await host.driver.reboot(before.boot_id)
    host.reset()
    host.release()
    await host.driver.request(PackageJob("held", "install", packages))
    assert (await host.driver.result("held")).state == "interrupted"
    after = await host.driver.observe()
    assert after.running_kernel == before.running_kernel
    assert by_manager(host, dnf="glibc", apt="linux-image-6") in after.damage
    assert (await run(host, "install", *packages, expected="failed")).reason == after.damage
    host.repair(after.damage)
    await run(host, "install", *packages)
    after = await host.driver.observe()
    assert (after.damage, after.check.waiting) == ("", ())
    assert (after.newest_kernel, after.default_kernel) == (host.repository.KERNELS[1], before.running_kernel)


@pytest.mark.host
@pytest.mark.parametrize("has_new_file", [False, True])
async def test_interruption_before_the_first_record_is_damage_only_if_a_file_has_changed(real, has_new_file):
    real.publish(OPENSSL)
    settings = (real.files / "etc/sysconfig/kernel").read_text()
    await real.begin_installation(OPENSSL, hold_at="pre-openssl")
    if has_new_file:
        (real.files / "usr/share/lab/openssl").write_text("1.1\n")
    real.run("systemctl", "kill", "--signal=KILL", "girginosvm-packages@*")
    assert (await end_of(real, "held")).state == "interrupted"
    assert bool((await real.driver.observe()).damage) == has_new_file
    held = (real.files / "etc/sysconfig/kernel").read_text().removeprefix(settings)
    assert held.split()[:1] == ["UPDATEDEFAULT=no"] * has_new_file


@pytest.mark.host
async def test_service_that_is_killed_at_its_record_leaves_the_old_packages(any_real):
    real, package = any_real, any_real.repository.package
    real.publish(package("openssl"))
    real.run("systemctl", "set-environment", "GIRGINOSVM_POINTS_FUSE=/fuse")
    for point in PACKAGE_FAILPOINTS:
        (real.files / "fuse").write_text(point)
        await run(real, "install", package("openssl"), expected="interrupted")
    assert listed((await run(real, "install", package("openssl"))).packages) == [("openssl", "1.0-1", "1.1-1")]


@pytest.mark.host
async def test_installation_outlives_its_socket_and_delays_a_shutdown(any_real):
    real, package = any_real, any_real.repository.package
    real.publish(package("openssl"))
    await real.begin_installation(package("openssl"), hold_at="pre-openssl")
    real.run("systemctl", "restart", "girginosvm-packages.socket")
    assert real.run("systemctl", "is-active", "girginosvm-packages@*").stdout == "active\n"
    real.run("systemctl", "--no-block", "reboot")
    state = ("systemctl", "is-active", "girginosvm-packages@*")
    wait_until(lambda: "deactivating" in real.run(*state, check=False).stdout, 30, "the signal")
    real.release()
    assert (await end_of(real, "held")).state == "done"
    real.finish_reboot()
    await real.driver.power_off((await real.driver.observe()).boot_id)
    wait_until(lambda: real.has_shut_down, 60, "the power-off")


@pytest.mark.host
async def test_running_qemu_counts_as_old_once_its_file_is_replaced(any_real):
    real, package = any_real, any_real.repository.package
    real.publish(package("qemu-kvm-core"))
    real.run("systemd-run", "--unit=guest", "--service-type=exec", "/usr/libexec/qemu-kvm", "600")
    pid = int(real.run("systemctl", "show", "-P", "MainPID", "guest").stdout)
    (folder := real.files / "run/libvirt/qemu").mkdir(parents=True)
    (folder / "web.xml").write_text(f"<domstatus pid='{pid}'><domain><uuid>web</uuid></domain></domstatus>")
    waiting = (await run(real, "check")).packages
    assert [each.full_name for each in waiting] == [package("qemu-kvm-core").full_name]
    assert (await real.driver.observe()).vms_with_old_qemu == ()
    await run(real, "install", *waiting)
    software = await real.driver.observe()
    assert (software.vms_with_old_qemu, software.check.waiting, software.reboot_reasons) == (("web",), (), ())


@pytest.mark.host
async def test_successor_replaces_its_package(real):
    real.publish(package("timezones", 2), TZDATA)
    waiting = (await run(real, "check")).packages
    assert listed(waiting) == [("timezones", "", "1.2-1")]
    assert (await run(real, "install", *waiting)).software.check.waiting == ()


@pytest.mark.host
async def test_downloaded_packages_are_installed_without_their_server(real):
    real.publish(OPENSSL)
    server = ("python3", "-m", "http.server", "--bind", "127.0.0.1", "--directory", "/srv", "80")
    real.run("systemd-run", "--unit=mirror", *server)
    real.run("curl", "--retry", "20", "--retry-connrefused", "--retry-delay", "1", "http://127.0.0.1")
    repository = "[lab]\nname=lab\nbaseurl=http://user:s3cret@127.0.0.1/repository\nmetadata_expire=1\ngpgcheck="
    (real.files / "etc/yum.repos.d/lab.repo").write_text(f"{repository}1\ngpgkey=file:///none\n")
    assert "GPG check FAILED" in (await run(real, "download", OPENSSL, expected="failed")).reason
    (real.files / "etc/yum.repos.d/lab.repo").write_text(f"{repository}0\n")
    await run(real, "download", OPENSSL)
    real.run("systemctl", "stop", "mirror")
    assert len((await run(real, "install", OPENSSL)).packages) == 1
    result = await run(real, "check", expected="failed")
    assert ("127.0.0.1" in result.reason, "s3cret" in result.reason + result.output) == (True, False)


@pytest.mark.host
async def test_bad_name_unsuitable_grub_and_missing_initramfs_are_refused(real):
    with pytest.raises(HostError, match="matching regex"):
        await real.driver.request(PackageJob("bad", "install", (Package("--nogpgcheck", "1-1"),)))
    real.publish(KERNEL)
    settings = (file := real.files / "boot/grub2/grub.cfg").read_text()
    file.write_text(settings.replace("${saved_entry}", "0"))
    for action in ("download", "install"):
        assert "GRUB_DEFAULT=saved" in (await run(real, action, KERNEL, expected="failed")).reason
    file.write_text(settings)
    real.run("grub2-editenv", "/boot/grub2/grubenv", "set", "saved_entry=0")
    assert "flush=1" in (await run(real, "install", KERNEL)).output
    software = await real.driver.observe()
    assert software.default_kernel == KERNELS[0]
    (real.files / f"boot/initramfs-{NEW_KERNEL}.img").unlink()
    with pytest.raises(HostError, match="Make room in /boot") as raised:
        await real.driver.reboot(software.boot_id, NEW_KERNEL)
    real.run("sh", "-c", raised.value.detail.partition("and run: ")[2], stdin="y\n")
    await real.driver.reboot(software.boot_id, NEW_KERNEL)
    real.finish_reboot()
    assert real.kernel == NEW_KERNEL


@pytest.mark.host
async def test_reboot_is_refused_while_an_administrator_installs_packages(any_real):
    real, package = any_real, any_real.repository.package
    real.publish(package("kernel-core"))
    (real.files / "hold-posttrans-kernel-core").touch()
    command = by_manager(real, dnf="dnf -y upgrade", apt="apt-get update && apt-get -y dist-upgrade")
    real.run("systemd-run", "sh", "-c", command)
    wait_until((real.files / "held").exists, 60, "the last script")
    with pytest.raises(HostError, match="is installing"):
        await real.driver.reboot((await real.driver.observe()).boot_id)


async def test_host_without_the_service_says_so(tmp_path):
    with pytest.raises(HostError, match="girginosvm-packages"):
        await HostPackages(tmp_path, tmp_path).observe()
