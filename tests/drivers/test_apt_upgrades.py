"""What only a host with Debian does: holds, removals, configuration files, locks, restarts of services, and its GRUB.

The tests with ``host`` run on the fake host, and with the real apt and dpkg.
"""

from __future__ import annotations

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import PackageJob
from girginosvm.features.administration.host_packages.choice_records import Choice
from girginosvm.features.administration.host_run.package_choice import UpgradeOptions, choose
from tests.drivers.test_package_requirements import names, reasons
from tests.drivers.test_package_upgrades import FakeHost, end_of, kinds, listed, open_host, real_apt, run  # noqa: F401
from tests.support.lab.deb_repository import IMAGES, KERNELS, META, SETTINGS, package, way_back_to
from tests.support.lab.namespaces import wait_until

# ruff: noqa: F811 - the fixtures are imported

KERNEL, IMAGE, OPENSSL, LIBC, LIBVIRT = map(package, (META, "linux-image", "openssl", "libc6", "libvirt-daemon"))
UNUSUAL_SETTINGS = """quiet "2";
APT::Color "true";
APT::Ignore-Hold "true";
APT::Get { Assume-No "true"; AutomaticRemove "true"; Download-Only "true"; force-yes "true"; Show-Versions "true"; };
DPkg::Options { "--force-confnew"; "--force-confask"; };
"""
HOLD_LOCK = """import fcntl, time
open("/proc/self/comm", "w").write("unattended-upgrade")
fcntl.lockf(lock := open("/var/lib/dpkg/lock-frontend", "w"), fcntl.LOCK_EX)
open("/locked", "w").close()
time.sleep(600)
"""


@pytest.fixture(params=kinds("fake-apt", "real-apt"))
def host(request, tmp_path):
    return open_host(request, tmp_path)


def add_settings(real, text: str) -> None:
    (real.files / "etc/apt/apt.conf.d/90lab").write_text(text)


def hold(host, name: str) -> None:
    if isinstance(host, FakeHost):
        with host.driver.edit() as system:
            system.held.append(name)
    else:
        host.run("apt-mark", "hold", name)


def change_settings(host, name: str) -> None:
    if isinstance(host, FakeHost):
        with host.driver.edit() as system:
            system.changed_settings[SETTINGS[name]] = name
    else:
        (host.files / SETTINGS[name][1:]).write_text("own\n")


def lock(host, wait_s: int) -> None:
    if isinstance(host, FakeHost):
        with host.driver.edit() as system:
            system.locked_by = "unattended-upgrades"
    else:
        add_settings(host, f'DPkg::Lock::Timeout "{wait_s}";')
        host.run("systemd-run", "--unit=other", "python3", "-c", HOLD_LOCK)
        wait_until((host.files / "locked").exists, 30, "the lock")


async def test_new_kernel_waits_as_a_security_update_and_comes_only_with_the_package_that_requires_it(host):
    host.publish(package(META, is_security=True), OPENSSL)
    check = await run(host, "check")
    assert listed(check.packages)[:2] == [(IMAGES[1], "", "6.12.10-1"), (META, "6.12.9-1", "6.12.10-1")]
    assert [each.is_security for each in check.packages] == [True, True, False]
    assert (check.software.manager, check.software.kernel_package) == ("apt", META)
    assert reasons(await run(host, "download", IMAGE, OPENSSL)) == {IMAGES[1]: "no package of this upgrade requires it"}
    excluded = await run(host, "download", KERNEL, OPENSSL, exclude=("linux-image-6*",))
    assert reasons(excluded) == {META: f"it needs {IMAGES[1]} 6.12.10-1, which is excluded"}
    choice = choose(check.packages, UpgradeOptions(security=True), check.software, Choice())
    result = await run(host, "install", *choice.packages)
    software = result.software
    assert (names(result.packages), names(software.check.waiting)) == ([IMAGES[1], META], ["openssl"])
    assert (software.default_kernel, software.newest_kernel, software.reboot_reasons) == (*KERNELS[:2], (META,))


async def test_held_package_removal_and_missing_requirement_are_named_and_the_rest_is_installed(host):
    hold(host, "libc6")
    host.publish(LIBC, LIBVIRT, OPENSSL, *map(package, ("systemd", "htop", "tzdata")))
    waiting = (await run(host, "check")).packages
    assert (len(waiting), [each.name for each in waiting if each.is_held]) == (6, ["libc6"])
    download = await run(host, "download", *waiting)
    assert reasons(download) == {
        "htop": "htop : Depends: libhwloc15 (>= 1.1-1) but it is not installable",
        "libc6": "it is held; to upgrade it, run on the host: apt-mark unhold libc6",
        "libvirt-daemon": "libvirt-daemon : Depends: libc6 (>= 1.1-1) but 1.0-1 is to be installed",
        "systemd": "apt would remove sudo for it, and a run removes no package",
    }
    assert "would remove sudo" in (await run(host, "install", OPENSSL, package("systemd"), expected="failed")).reason
    assert names((await run(host, "install", *download.packages)).packages) == ["openssl", "tzdata"]
    host.publish(package("libhwloc15"))
    assert ("libhwloc15", "", "1.1-1") in listed((await run(host, "check")).packages)


async def test_changed_configuration_files_stay_and_their_new_versions_are_named(host):
    host.publish(*(package(name, generation) for name in SETTINGS for generation in (1, 2)), package("tzdata"))
    assert (await run(host, "install", *map(package, SETTINGS))).unused_settings == ()
    for name in SETTINGS:
        change_settings(host, name)
    unused = (await run(host, "install", *(package(name, 2) for name in SETTINGS))).unused_settings
    assert [file.rpartition(".")[0] for file in unused] == list(SETTINGS.values())
    assert (await run(host, "install", package("tzdata"))).unused_settings == ()
    if not isinstance(host, FakeHost):
        assert host.run("cat", *SETTINGS.values(), *unused).stdout.split() == ["own", "own", "1.2-1", "1.2-1"]


async def test_program_that_keeps_dpkg_locked_is_named(host):
    host.publish(OPENSSL)
    lock(host, wait_s=0)
    for action in ("check", "download", "install"):
        assert (await run(host, action, OPENSSL, expected="failed")).reason.startswith("unattended-upgrades (process ")
    with pytest.raises(HostError, match="apt is installing"):
        await host.driver.reboot((await host.driver.observe()).boot_id)


@pytest.mark.host
async def test_installation_waits_for_a_lock(real_apt):
    real_apt.publish(OPENSSL)
    lock(real_apt, wait_s=100)
    await real_apt.driver.request(PackageJob("waits", "install", (OPENSSL,)))
    log = real_apt.files / "var/lib/girginosvm/packages/jobs/waits.log"
    wait_until(lambda: log.exists() and "Waiting for another program" in log.read_text(), 30, "the wait")
    real_apt.run("systemctl", "stop", "other")
    assert names((await end_of(real_apt, "waits")).packages) == ["openssl"]


@pytest.mark.host
async def test_scripts_restart_libvirtd_but_nothing_that_guests_depend_on(real_apt):
    units = ("libvirtd", "libvirt-guests", "girginosvm", "girginosvm-raft")
    for unit in units:
        text = "[Service]\nExecStart=sleep 600\n[Install]\nWantedBy=multi-user.target\n"
        (real_apt.files / f"etc/systemd/system/{unit}.service").write_text(text)
    real_apt.run("systemctl", "enable", "--now", *units)

    def processes() -> list[str]:
        return real_apt.run("systemctl", "show", "-P", "MainPID", *units).stdout.split()

    before = processes()
    add_settings(real_apt, 'DPkg::Post-Invoke { "echo hooks: $NEEDRESTART_SUSPEND $APT_LISTCHANGES_FRONTEND"; };')
    real_apt.publish(LIBVIRT, LIBC)
    output = (await run(real_apt, "install", LIBVIRT)).output
    assert [unit for unit, old, new in zip(units, before, processes(), strict=True) if old != new] == ["libvirtd"]
    assert (output.count("because guests depend on it"), "hooks: 1 none" in output) == (3, True)


@pytest.mark.host
async def test_settings_of_apt_change_no_result_but_its_priorities_and_marks_stay(real_apt):
    add_settings(real_apt, UNUSUAL_SETTINGS)
    (real_apt.files / "etc/apt/preferences").write_text("Package: tzdata\nPin: version 1.1*\nPin-Priority: -1\n")
    real_apt.run("apt-mark", "auto", "openssl", "sudo")
    change_settings(real_apt, "openssl")
    hold(real_apt, "libc6")
    real_apt.publish(OPENSSL, LIBC, LIBVIRT, package("tzdata"))
    waiting = (await run(real_apt, "check")).packages
    assert names(waiting) == ["libc6", "libvirt-daemon", "openssl"]
    assert names((await run(real_apt, "download", *waiting)).packages) == ["openssl"]
    assert (await run(real_apt, "install", OPENSSL)).unused_settings == (f"{SETTINGS['openssl']}.dpkg-dist",)
    real_apt.publish(package("qemu-system-x86"))
    await run(real_apt, "install", package("qemu-system-x86"))
    assert real_apt.run("apt-mark", "showauto").stdout.split() == ["openssl", "sudo"]
    add_settings(real_apt, 'DPkg::Options { "--no-act"; };')
    real_apt.publish(package("htop", 0), package("sudo"))
    assert "has not installed sudo" in (await run(real_apt, "install", package("sudo"), expected="failed")).reason


@pytest.mark.host
async def test_failed_script_is_damage_also_in_an_installation_by_hand(real_apt):
    real_apt.publish(OPENSSL, package("tzdata"))
    for name in ("openssl", "tzdata"):
        (failure := real_apt.files / f"fail-posttrans-{name}").touch()
        if name == "openssl":
            assert (
                "error processing package openssl"
                in (await run(real_apt, "install", OPENSSL, expected="failed")).reason
            )
        else:
            real_apt.run("apt-get", "install", name, check=False)
        damage = (await real_apt.driver.observe()).damage
        assert f"incomplete: {name}. Run on the host: sh " in damage
        failure.unlink()
        real_apt.repair(damage)
        assert (await real_apt.driver.observe()).damage == ""


@pytest.mark.host
@pytest.mark.parametrize("name", ["openssl", "kernel-core"])
async def test_half_unpacked_package_is_repaired_after_its_version_has_left_the_repository(real_apt, name):
    real_apt.publish(package(name))
    await real_apt.begin_installation(package(name), hold_at=f"pre-{name}")
    real_apt.reset()
    real_apt.release()
    real_apt.withdraw_all()
    real_apt.publish(package(name, 2))
    real_apt.repair((await real_apt.driver.observe()).damage)
    await run(real_apt, "install", *(await run(real_apt, "check")).packages)
    software = await real_apt.driver.observe()
    assert (software.damage, software.check.waiting, software.default_kernel) == ("", (), KERNELS[0])


@pytest.mark.host
async def test_downloaded_packages_are_installed_without_their_server(real_apt):
    real_apt.publish(OPENSSL)
    server = ("python3", "-m", "http.server", "--bind", "127.0.0.1", "--directory", "/srv", "80")
    real_apt.run("systemd-run", "--unit=mirror", *server)
    real_apt.run("curl", "--retry", "20", "--retry-connrefused", "--retry-delay", "1", "http://127.0.0.1")
    add_settings(real_apt, 'Acquire::Retries "0"; Acquire::Connect::AddrConfig "false";')
    sources, place = real_apt.files / "etc/apt/sources.list", "http://user:s3cret@127.0.0.1/repository trixie main\n"
    sources.write_text(f"deb {place}")
    assert "is not signed" in (await run(real_apt, "download", OPENSSL, expected="failed")).reason
    sources.write_text(f"deb [trusted=yes] {place}")
    await run(real_apt, "download", OPENSSL)
    real_apt.run("systemctl", "stop", "mirror")
    assert len((await run(real_apt, "install", OPENSSL)).packages) == 1
    assert list(real_apt.files.glob("var/cache/apt/archives/*.deb")) == []
    result = await run(real_apt, "check", expected="failed")
    assert ("127.0.0.1" in result.reason, "s3cret" in result.reason + result.output) == (True, False)


@pytest.mark.host
@pytest.mark.parametrize("setting", ["GRUB_DISABLE_SUBMENU=true", "GRUB_DEFAULT=saved GRUB_SAVEDEFAULT=true"])
async def test_proven_kernel_stays_the_default_with_other_settings_of_grub_and_after_apt_by_hand(real_apt, setting):
    with (real_apt.files / "etc/default/grub").open("a") as file:
        file.write(setting + "\n")
    real_apt.publish(KERNEL)
    await run(real_apt, "install", KERNEL)
    assert "\tsavedefault" not in (real_apt.files / "boot/grub/grub.cfg").read_text()
    real_apt.publish(package(META, 2))
    real_apt.run("sh", "-c", "apt-get update && apt-get -y dist-upgrade")
    real_apt.reset()
    software = await real_apt.driver.observe()
    assert (real_apt.kernel, software.default_kernel, software.newest_kernel) == (KERNELS[0], KERNELS[0], KERNELS[2])


@pytest.mark.host
async def test_kept_kernel_gives_way_to_one_installed_by_hand_and_to_the_way_back_in_the_manual(real_apt):
    real_apt.publish(KERNEL)
    await real_apt.driver.reboot((await run(real_apt, "install", KERNEL)).software.boot_id, KERNELS[1])
    real_apt.finish_reboot()
    await real_apt.driver.keep_running_kernel()
    real_apt.publish(package(META, 2))
    real_apt.run("sh", "-c", "apt-get update && apt-get -y dist-upgrade")
    assert (await real_apt.driver.observe()).default_kernel == KERNELS[2]
    real_apt.run("sh", "-ec", way_back_to(KERNELS[0]))
    assert (await real_apt.driver.observe()).default_kernel == KERNELS[0]


@pytest.mark.host
async def test_kernel_is_refused_where_grub_cannot_boot_it_once_and_can_be_installed_by_hand(real_apt):
    async def refusal() -> str:
        return (await run(real_apt, "install", KERNEL, expected="failed")).reason

    real_apt.publish(KERNEL, OPENSSL)
    real_apt.run("mv", "/boot/grub/grub.cfg", "/grub.cfg")
    assert "has no menu from update-grub" in (await run(real_apt, "download", KERNEL, expected="failed")).reason
    real_apt.run("mv", "/grub.cfg", "/boot/grub/grub.cfg")
    real_apt.run("truncate", "--size=8T", large := f"/boot/System.map-{KERNELS[0]}")  # it takes no space
    assert "/boot has no room" in await refusal()
    real_apt.run(
        "sh", "-c", f"rm {large}; mkdir -p /etc/default/grub.d; echo GRUB_DEFAULT=0 >/etc/default/grub.d/zzz.cfg"
    )
    assert "a later file overrides" in await refusal()
    (real_apt.files / "boot-abstraction").write_text("diskfilter\nmdraid1x\n")
    assert "cannot write to /boot on RAID" in await refusal()
    real_apt.run("apt-get", "-y", "install", META)
    software = (await run(real_apt, "install", OPENSSL)).software
    assert software.default_kernel == KERNELS[1]
    await real_apt.driver.reboot(software.boot_id, KERNELS[1])
    real_apt.finish_reboot()
    assert real_apt.kernel == KERNELS[1]


@pytest.mark.host
async def test_kernel_without_its_initial_ram_disk_is_not_booted(real_apt):
    real_apt.publish(KERNEL)
    boot_id = (await run(real_apt, "install", KERNEL)).software.boot_id
    real_apt.run("sh", "-c", f"rm /boot/initrd.img-{KERNELS[1]}; update-grub")
    with pytest.raises(HostError, match="Make room in /boot") as raised:
        await real_apt.driver.reboot(boot_id, KERNELS[1])
    real_apt.run("sh", "-c", raised.value.detail.partition("and run: ")[2])
    await real_apt.driver.reboot(boot_id, KERNELS[1])
    real_apt.finish_reboot()
    assert real_apt.kernel == KERNELS[1]
